"""Evaluates each metric alarm when another window has ended and been written, and sets its state."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeAlias

from admin.control.alarms.context import ActionFailed, AlarmContext
from admin.control.reconcilers import Reconciler
from catalog.alarms.rows import AlarmRow, Settings, State
from runtime.cluster.catalog import CatalogUnavailable
from runtime.history.table import HistoryUnavailable
from services.alarms.contributors import look_at
from services.alarms.tracking import scaled_resource
from services.alarms.verdicts import (
    WRITTEN_S,
    Reading,
    is_new_evidence,
    step_of,
    window_end,
    window_start,
)

log = logging.getLogger(__name__)

TICK_S: Final = 10
"""The evaluation tick. Every evaluation is due at a multiple of it."""
READERS: Final = 4
"""Number of alarms that are evaluated concurrently."""
CAUGHT_UP_MAX: Final = 3
"""Maximum number of earlier windows that are evaluated too if this admin has not seen them: perhaps no admin has.
"""

Read: TypeAlias = Callable[[Settings, int, int], Awaitable[Reading]]
"""An alarm's datapoints from one Unix second to another. Raises `HistoryUnavailable`."""
Trigger: TypeAlias = Callable[[str, str, State], Awaitable[None]]
"""Triggers the scaling policy with an ARN, for the name and the state of an alarm. Raises `ActionFailed`."""


class MetricEvaluator(Reconciler):
    """The reconciler for metric alarms."""

    name = "alarms"

    def __init__(self, context: AlarmContext, read: Read, trigger: Trigger) -> None:
        self.schedule = context.new_schedule()
        self._context = context
        self._read = read
        self._trigger = trigger
        self._alarms = context.catalog.view.rows(AlarmRow)
        self._evaluated: dict[str, int] = {}  # the end of each alarm's last window
        self._is_recovering = False
        context.catalog.watch(AlarmRow, self._handle_change)

    def _handle_change(self, old: AlarmRow | None, new: AlarmRow | None) -> None:
        if old is not None and new is None:
            self._evaluated.pop(old.name, None)
        elif old is None and not self._evaluated:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether there is an alarm."""
        return bool(self._alarms)

    async def reconcile(self) -> None:
        """Evaluate the alarms that are due: those of clients first, and those that have waited longest."""
        now_s = self._context.wall_clock()
        next_s = window_end(TICK_S, now_s) + TICK_S + WRITTEN_S
        self.schedule.run_at(next_s)
        due = [
            alarm
            for alarm in self._alarms.values()
            if not alarm.is_composite
            and self._evaluated.get(alarm.name) != window_end(step_of(alarm), now_s)
        ]
        due.sort(key=lambda alarm: (bool(alarm.target), self._evaluated.get(alarm.name, 0)))
        if due and await self._is_history_whole(due[0], now_s):
            names = (alarm.name for alarm in due)
            readers = min(READERS, len(due))
            await asyncio.gather(*(self._judge_some(names, next_s) for _ in range(readers)))

    async def _is_history_whole(self, alarm: AlarmRow, now_s: float) -> bool:
        """Whether the history is complete. After an outage, other processes get time to write their backlog."""
        if self._is_recovering:
            with suppress(HistoryUnavailable):
                end_s = window_end(step_of(alarm), now_s)
                await self._read(alarm.settings, window_start(alarm.settings, end_s), end_s)
                self._is_recovering = False
            return False
        return True

    async def _judge_some(self, names: Iterator[str], until_s: float) -> None:
        """Evaluate alarms until the tick ends, so that alarms with short periods wait for no others."""
        for name in names:
            try:
                await self._judge(name)
            except HistoryUnavailable as error:
                if not self._is_recovering:
                    log.warning("alarms wait for the history", extra={"reason": str(error)})
                self._is_recovering = True
            except CatalogUnavailable:
                self.schedule.run_again()
                return
            except Exception:
                log.exception("cannot evaluate an alarm", extra={"alarm": name})
                if (alarm := self._alarms.get(name)) is not None:
                    self._evaluated[name] = window_end(step_of(alarm), self._context.wall_clock())
            if self._is_recovering or self._context.wall_clock() >= until_s:
                return

    async def _judge(self, name: str) -> None:
        context, alarm = self._context, self._alarms.get(name)
        if alarm is None or alarm.is_composite:
            return
        step_s = step_of(alarm)
        last_s = window_end(step_s, context.wall_clock())
        unseen_s = self._evaluated.get(name, 0) // step_s * step_s + step_s
        first_s = last_s if alarm.target else max(unseen_s, last_s - CAUGHT_UP_MAX * step_s)
        for end_s in range(min(first_s, last_s), last_s + 1, step_s):
            if not is_new_evidence(alarm, end_s, context.now_ms()):
                continue
            reading = await self._read(alarm.settings, window_start(alarm.settings, end_s), end_s)
            verdict, change = look_at(alarm, reading, end_s, context.account, context.now_ms())
            if not await context.write(change):
                self.schedule.run_again()
                return
            if end_s == last_s and verdict is not None and verdict.value == alarm.state.value:
                await self._trigger_again(alarm, verdict.data)
            if change:
                break
        if name in self._alarms:
            self._evaluated[name] = last_s

    async def _trigger_again(self, alarm: AlarmRow, data: str) -> None:
        """Trigger scaling policies again while a state lasts. The history does not record these triggers."""
        for arn in alarm.actions:
            if scaled_resource(arn) is not None:
                with suppress(ActionFailed):
                    await self._trigger(arn, alarm.name, replace(alarm.state, data=data))
