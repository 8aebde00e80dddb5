"""Carries out the actions that wait in the catalog, as `services.alarms.attempts` specifies.

Each attempt is a task of its own, so a receiver that hangs holds up neither the reconciler nor other receivers.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeAlias

from prometheus_client import CollectorRegistry, Counter

from admin.control.alarms.context import RETRY_S, ActionFailed, AlarmContext
from admin.control.reconcilers import Reconciler
from catalog.alarms.rows import ActionRow
from runtime.cluster.catalog import CatalogUnavailable
from services.alarms import attempts
from services.alarms.changes import Change

log = logging.getLogger(__name__)

UNDER_WAY_MAX: Final = 64
"""Maximum concurrent attempts in all. Other actions wait in the catalog."""
UNDER_WAY_TO_ONE_MAX: Final = 8
"""Maximum concurrent attempts for one ARN. Other actions wait in the catalog."""
OUTCOME_WRITES: Final = 5
"""Maximum attempts to store an outcome."""

Attempt: TypeAlias = Callable[[ActionRow], Awaitable[None]]
"""Makes the open attempt of an action. Raises `ActionFailed`."""


class ActionSender(Reconciler):
    """The reconciler that starts and tracks attempts of alarm actions."""

    name = "alarm actions"

    def __init__(
        self,
        context: AlarmContext,
        way_to: Callable[[str], Attempt | None],
        registry: CollectorRegistry,
    ) -> None:
        """Create; `way_to` says how the action with an ARN is carried out, if it can be."""
        self.schedule = context.new_schedule()
        self._context = context
        self._way_to = way_to
        self._actions = context.catalog.view.rows(ActionRow)
        self._under_way: dict[tuple[str, str], asyncio.Task[None]] = {}  # by alarm and ARN
        self._outcomes = Counter(
            "quorate_admin_alarm_actions",
            "Outcomes of alarms' actions: succeeded, failed (it is tried again), given_up.",
            ["outcome"],
            registry=registry,
        )
        context.catalog.watch(ActionRow, self.schedule.wake)

    @property
    def has_work(self) -> bool:
        """Whether an action waits."""
        return bool(self._actions)

    async def stop(self) -> None:
        """Cancel the attempts in progress. The next admin repeats them."""
        tasks = list(self._under_way.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def reconcile(self) -> None:
        """Take the next step for the first action of each queue."""
        for action, *later in attempts.queues(self._actions.values()):
            now_ms, attempt = self._context.now_ms(), self._way_to(action.arn)
            if (action.alarm, action.arn) in self._under_way:
                continue
            if attempt is None:
                error = attempts.NO_WAY
                await self._end(action, attempts.give_up(action, error, now_ms), error)
            elif attempts.is_crowded_out(later) and not action.is_open:
                error = attempts.CROWDED_OUT
                await self._end(action, attempts.give_up(action, error, now_ms), error)
            elif not attempts.is_due(action, now_ms):
                self.schedule.run_at(action.due_ms / 1000)
            elif action.is_open:
                error = attempts.UNKNOWN
                await self._end(action, attempts.fail(action, error, now_ms), error)
            elif self._has_room(action.arn):
                task = asyncio.create_task(self._run(action, attempt))
                self._under_way[action.alarm, action.arn] = task

    def _has_room(self, arn: str) -> bool:
        to_it = sum(each == arn for _, each in self._under_way)
        return len(self._under_way) < UNDER_WAY_MAX and to_it < UNDER_WAY_TO_ONE_MAX

    async def _run(self, action: ActionRow, attempt: Attempt) -> None:
        try:
            action = attempts.begun(action, self._context.now_ms())
            if await self._context.write(Change(updated=(action,))):
                await self._make(action, attempt)
            else:
                await asyncio.sleep(RETRY_S)  # the copy is behind
        except CatalogUnavailable:
            await asyncio.sleep(RETRY_S)
        finally:
            del self._under_way[action.alarm, action.arn]
            self.schedule.wake()

    async def _make(self, action: ActionRow, attempt: Attempt) -> None:
        error = None
        try:
            async with asyncio.timeout(attempts.TIMEOUT_S):
                await attempt(action)
        except TimeoutError:
            error = f"No answer within {attempts.TIMEOUT_S:g} seconds. It may have arrived."
        except ActionFailed as failure:
            error = str(failure)
        except Exception:
            log.exception(
                "an alarm's action has stopped on an internal error", extra={"alarm": action.alarm}
            )
            error = "An internal error; see the log of the admin process."
        now_ms = self._context.now_ms()
        outcome = (
            attempts.succeed(action, now_ms)
            if error is None
            else attempts.fail(action, error, now_ms)
        )
        for _ in range(OUTCOME_WRITES):
            with suppress(CatalogUnavailable):
                await self._end(action, outcome, error)
                return
            await asyncio.sleep(RETRY_S)

    async def _end(self, action: ActionRow, outcome: Change, error: str | None) -> None:
        if not await self._context.write(outcome):
            self.schedule.run_again()
        elif error is None:
            self._outcomes.labels("succeeded").inc()
        else:
            self._outcomes.labels("given_up" if outcome.removed else "failed").inc()
            if outcome.removed or action.attempts == 1:
                log.warning(
                    "action of an alarm is given up"
                    if outcome.removed
                    else "action of an alarm failed",
                    extra={"alarm": action.alarm, "action": action.arn, "reason": error},
                )
