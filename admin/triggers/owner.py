"""Claims one trigger for this admin, runs its delivery, and reports its state in the catalog.

Routers write what users want into the trigger's row, and raise its `generation` with each change. The owner writes
what is in force into the trigger's `TriggerState`. An owner is in one of these states:

    claiming    It writes its worker's id into the `TriggerState`. If a live admin has the trigger, the owner ends.
                Otherwise: starting, or releasing if the trigger is deleted or assigned to another admin, or is
                disabled and has nothing to count (`needs_owner`).
    starting    It opens the target and loads the checkpoints. Then: delivering.
    delivering  The `Delivery` runs, and its progress is reported. If the trigger changes, loses its stream or is
                assigned to another admin: stopping.
    stopping    Calls under way finish, and the checkpoints are stored. A mapping that has sent all of a stream
                which a conversion has ended moves to its successor, and so does a destination after a key
                conversion. A destination that is disabled gives up the rest. One that has sent the last change of
                a deleted strong replica is removed. Then: claiming.
    releasing   It clears the claim, or deletes the state and the checkpoints of a deleted trigger. Then it ends.

After an error in any state, the owner pauses and begins again with claiming.

Invariants:

- An owner runs at most one delivery at a time, and only after its claim has succeeded.
- A claim is taken from another admin only once that admin's `WorkerRow` is gone, and so its lease is over.
- A new owner's checkpoints have higher versions than all earlier ones, so an earlier owner cannot overwrite them.
- Every orderly end of a delivery passes through stopping. So only a fault repeats a change.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import replace
from itertools import count
from math import inf
from typing import Final

from admin.control.jobs import NotYet
from admin.triggers.context import TriggerContext, TriggerError, cancel, find_trigger
from admin.triggers.delivery.delivery import Delivery, final_positions
from admin.triggers.delivery.feeds import ExpiredFeeds, Feeds
from admin.triggers.delivery.sender import Sender, shown
from admin.triggers.delivery.sources import Source, source_of
from admin.triggers.delivery.target import Target
from admin.triggers.functions.functions import Functions
from admin.triggers.targets.destinations import Destination, open_destination
from admin.triggers.targets.mapping import MappingTarget
from admin.triggers.waiting import LONG_WAIT_S, Waiters
from catalog.rows import StreamRow
from catalog.stored_rows import row_key
from catalog.stream_parts import part_after
from catalog.triggers.rows import (
    WAITS,
    DestinationRow,
    MappingRow,
    TriggerRow,
    TriggerState,
    WorkerRow,
    is_in_force,
    needs_owner,
)
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, insert, remove, update
from runtime.history.table import HistoryUnavailable
from services.triggers.mappings import source_arn

log = logging.getLogger(__name__)

REPORT_S: Final = 2.0
"""How often the trigger's state is written if it has changed.

Every router follows the catalog, so this is much rarer than the writes of checkpoints. It is also how far `quorate
triggers` can be behind.
"""
RETRY_S: Final = 1.0
"""The pause after an error, so that a lasting one causes no busy loop. A change of the trigger ends it early."""
DRAIN_S: Final = 10.0
"""How long a streaming destination that is being disabled still gets the changes from before that request.

The limit lets a destination be disabled even if it is slow, or if the table is written all the time.
"""
ABANDON_S: Final = 10.0
"""How long a disabled destination tries to name what it gives up, and again to release its holds.

Without the first, the changes are only counted. Without the second, the partitions keep them for another day.
"""
LAST_CALLS_S: Final = 5.0
"""How long the calls of a deleted trigger may still take.

Nobody will repeat them, so a slow function need not delay the deletion.
"""
STORE_ATTEMPTS: Final = 5
"""How often the last checkpoints are offered to their table before the owner goes on without them.

Going on only repeats some changes, whereas waiting for ever would block the handover.
"""

_UNANSWERED: Final = (CatalogUnavailable, WriteConflict, HistoryUnavailable, NotYet)


async def _attempt(step: Awaitable[None]) -> None:
    """Try a step of a destination's end, which must not hold that end up."""
    with suppress(TimeoutError, TriggerError, HistoryUnavailable):
        async with asyncio.timeout(ABANDON_S):
            await step


class Owner:
    """Runs one trigger for as long as it is assigned to this admin.

    Attributes:
        worker: The id of the `WorkerRow`, and so of the lease, under which the trigger is claimed.
        delivery: The delivery that runs now, if any.
        has_start_failed: Whether the last attempt to start a delivery has failed, and the catalog says so.
    """

    def __init__(
        self,
        context: TriggerContext,
        functions: Functions,
        trigger_id: str,
        worker: str,
        has_lease: Callable[[], bool],
        is_chosen: Callable[[], bool],
    ) -> None:
        self.worker = worker
        self.delivery: Delivery | None = None
        self.has_start_failed = False
        self._context, self._catalog, self._functions = context, context.catalog, functions
        self._id, self._has_lease, self._is_chosen = trigger_id, has_lease, is_chosen
        self._state = self._state_at_start = TriggerState(trigger_id)
        self._versions = count()
        self._waits_since = inf
        self._waiters = Waiters(context.platform.now)
        self._writing = asyncio.Lock()

    def notify(self) -> None:
        """Have the owner and its waiting calls check the catalog and the lease again."""
        self._waiters.notify()
        if self.delivery is not None:
            self.delivery.sender.waiters.notify()

    async def run(self) -> None:
        """Run the trigger, and return when it is deleted, needs no owner, or is another admin's."""
        now = self._context.platform.now
        while True:
            try:
                if not (await self._claim() and await self._follow()):
                    return
                continue
            except _UNANSWERED as error:
                # Such errors are normal during an election, so the user sees them only if they last.
                log.debug(
                    "a trigger cannot start yet and will try again",
                    extra={"trigger": self._id, "reason": str(error)},
                )
                self._waits_since = min(self._waits_since, now())
                if now() - self._waits_since > LONG_WAIT_S:
                    await self._note_error(
                        f"{WAITS}the trigger cannot start, so changes are not delivered. "
                        f"Run `quorate status`: {shown(error)}"
                    )
            except TriggerError as error:
                await self._note_error(shown(error))
            except Exception:
                log.exception(
                    "a trigger has stopped on an internal error and will restart",
                    extra={"trigger": self._id},
                )
                await self._note_error("Internal error; the admin's log has the details")
            await self._pause(self._row(), RETRY_S)

    def _row(self) -> TriggerRow | None:
        return find_trigger(self._context.view, self._id)

    def _known_state(self) -> TriggerState | None:
        """Return the state in this admin's copy of the catalog.

        After `quorate recover` it can be older than `_state`.
        """
        return self._context.view.rows(TriggerState).get(self._id)

    async def _pause(self, row: TriggerRow | None, seconds: float) -> None:
        """Sleep for some seconds, or until the trigger's row differs from `row` or its assignment changes."""
        before = row, self._is_chosen()
        await self._waiters.until(
            lambda: (self._row(), self._is_chosen()) != before,
            self._context.platform.now() + seconds,
        )

    async def _claim(self) -> bool:
        """Make this worker the trigger's owner in the catalog, unless it is already.

        Return False if it may not be.
        """
        state = await self._catalog.fetch(TriggerState, self._id)
        if state is None or state.owner != self.worker:
            if (
                state is not None
                and state.owner
                and await self._catalog.fetch(WorkerRow, state.owner)
            ):
                return False
            if not self._is_chosen() or (state is None and self._row() is None):
                return False
            write = insert if state is None else update
            # A new state does not begin with version 1. `quorate recover` may have lost an earlier state whose
            # checkpoints still exist, and the versions of the new checkpoints must exceed theirs.
            state = state or TriggerState(self._id, version=self._catalog.position)
            state = replace(state, owner=self.worker, version=state.version + 1)
            await self._catalog.write([write(state)])
            # The last owner may have seen changes of the trigger or of its table that our copy still lacks.
            await self._catalog.catch_up()
        self._state = state
        # A checkpoint's version has the claim's version in its upper bits, and counts writes in the lower 32. Every
        # later claim has a higher version, so its writes win over all of ours. At four writes a second, 32 bits
        # last for 34 years.
        self._versions = count(max(state.version << 32, next(self._versions)))
        return True

    async def _follow(self) -> bool:
        """Do what the trigger's row asks for: deliver, or release the trigger.

        Return whether it stays at this admin.
        """
        assert self._state.owner == self.worker, "the trigger is claimed"
        # A missing row leads to deleting the checkpoints, so the catalog itself is asked, and not only our copy.
        row = (
            self._row()
            or await self._catalog.fetch(MappingRow, self._id)
            or await self._catalog.fetch(DestinationRow, self._id)
        )
        if row is None:
            await self._context.store.clear(f"positions#{self._id}")
            await self._catalog.write([remove(self._state)])
            return False
        state = self._state
        if not row.is_enabled:
            state = replace(state, generation=row.generation, problem="")
        if not needs_owner(row, state, self._context.view.streams):
            given_up = state.given_up + state.waiting  # nothing can send them any more
            await self._write(replace(state, owner="", oldest_ms=0, given_up=given_up, waiting=0))
            return False
        if not self._is_chosen():
            await self._write(replace(state, owner=""))
            return False
        if not row.is_enabled and not is_in_force(row, self._state):
            await self._write(state)  # disabling must not wait for the table of checkpoints
        if not state.origin and self._has_expired(row) and self._successor(row):
            await self._move_on(row)  # it has never run, so it has nothing to count
            return True
        with closing(self._target_of(row)) as target:
            await self._deliver(row, target)
        return True

    def _has_expired(self, row: TriggerRow) -> bool:
        """Return whether a trigger is a mapping whose stream's row is gone."""
        streams = self._context.view.streams
        return isinstance(row, MappingRow) and (row.table_id, row.label) not in streams

    def _target_of(self, row: TriggerRow) -> Target:
        if isinstance(row, DestinationRow):
            return open_destination(self._context, row, self._has_lease)
        stream = self._context.view.streams.get((row.table_id, row.label))
        if stream is not None and stream.status == "ENABLING":
            raise NotYet("the stream is being enabled")
        return MappingTarget(self._context, self._functions, row, stream)

    async def _feeds_of(self, row: TriggerRow) -> Feeds:
        """Return a trigger's feeds. Raises `TriggerError` if its stream is gone, and its end is not known."""
        context = self._context
        if isinstance(row, DestinationRow):
            return Feeds(context, await source_of(context, row), row.id)
        if (row.table_id, row.label) in context.view.streams:
            return Feeds(context, await source_of(context, row))
        if self._state.final_label == row.label and (finals := await final_positions(context, row)):
            source = Source(context.admin.client, context.catalog, row.table_id, row.label)
            return ExpiredFeeds(context, source, finals)
        raise TriggerError(f"Stream not found: {source_arn(row, context.account)}")

    async def _deliver(self, row: TriggerRow, target: Target) -> None:
        """Start a delivery for this generation of the trigger, and return when it has stopped."""
        assert self.delivery is None, "an owner runs one delivery at a time"
        # A new destination is checked before its first run.
        is_new = not self._state.origin and not row.conversions
        if is_new and isinstance(target, Destination) and not await target.enable():
            return
        feeds = await self._feeds_of(row)
        delivery = Delivery(
            row, Sender(self._context, row.id, target, feeds, self._has_lease), self._versions
        )
        origin = self._state.origin or await delivery.choose_origin()
        await delivery.load(origin, self._state.final_label)
        # From this write on, clients see the trigger as Enabled or ACTIVE.
        await self._write(replace(self._state, origin=origin, generation=row.generation))
        self.delivery, self._state_at_start, self.has_start_failed = delivery, self._state, False
        self._waits_since = inf
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._supervise(delivery, tasks.create_task(delivery.run())))
        finally:
            self.delivery = None
        if not delivery.is_finished:
            return
        if isinstance(row, MappingRow) or delivery.converted_to():
            await self._move_on(row)
        else:
            await self._catalog.write([remove(row)])  # the deletion of its table waits for this

    def _successor(self, row: TriggerRow) -> StreamRow | None:
        """Return the stream, or the part of its own, that a mapping goes on with, if there is one.

        A conversion gives the table such a row. If the function has another mapping there, this one stays.
        """
        view = self._context.view
        if not isinstance(row, MappingRow):
            return None
        stream = view.streams.get((row.table_id, row.label))
        if stream is None:
            return part_after(row.table_id, row.label, view.streams)
        if stream.status != "DISABLED":
            return None
        place = stream.successor_table_id or row.table_id, stream.successor
        if any(
            (each.table_id, each.label, each.function) == (*place, row.function)
            for each in view.rows(MappingRow).values()
        ):
            return None
        return view.streams.get(place)

    async def _move_on(self, finished: TriggerRow) -> None:
        """Let a trigger that has sent all changes before a conversion go on with the first one after it."""
        row = await self._catalog.fetch_row(row_key(finished))
        if isinstance(row, DestinationRow) and row.generation == finished.generation:
            row = replace(row, former_table_id=0)
        elif isinstance(row, MappingRow) and row.generation == finished.generation:
            if (stream := self._successor(row)) is None:
                return
            row = replace(
                row,
                table_id=stream.table_id,
                label=stream.label,
                generation=row.generation + 1,
                transition="Updating",
            )
        else:
            return
        state = await self._catalog.fetch(TriggerState, self._id)
        if state is None or state.owner != self.worker:
            raise WriteConflict(())
        row = replace(row, conversions=row.conversions + 1, version=row.version + 1)
        state = replace(state, origin="", problem="", final_label="", version=state.version + 1)
        await self._catalog.write([update(row), update(state)])
        log.info(
            "a trigger goes on with its table's new stream",
            extra={"trigger": self._id, "table": row.table_name},
        )

    async def _supervise(self, delivery: Delivery, running: asyncio.Task[None]) -> None:
        """Report the delivery's state for as long as it should run, and then stop it without repeating a change."""
        while self.goes_on(delivery.row):
            await self._pause(self._row(), REPORT_S)
            await self.report()
        await self._finish_calls(delivery)
        await cancel([running])
        for _ in range(STORE_ATTEMPTS):
            with suppress(HistoryUnavailable):
                await delivery.store()
                break
        if isinstance(row := self._row(), DestinationRow):
            if not row.is_enabled:
                # The request and the changes have the times of different clocks.
                await _attempt(delivery.abandon(row.modified_ms / 1000 + DRAIN_S / 2))
            if not row.is_enabled or delivery.is_finished:
                await _attempt(delivery.release())
        await self.report()

    def goes_on(self, row: TriggerRow) -> bool:
        """Return whether a delivery that began with this row should keep running."""
        now, state = self._row(), self._known_state()
        streams = self._context.view.streams
        may_finish = isinstance(row, DestinationRow) or self._successor(row)
        return (
            now is not None
            and now.generation == row.generation
            and self.delivery is not None
            and self.delivery.sender.feeds.has_expired == self._has_expired(row)
            and needs_owner(row, self._state, streams)
            and state is not None
            and state.owner == self.worker
            and self._is_chosen()
            and not (may_finish and self.delivery.is_finished)
        )

    async def _finish_calls(self, delivery: Delivery) -> None:
        """Close the sender, and wait for the calls under way.

        A destination that is being disabled is drained first.
        """
        row = self._row()
        if isinstance(row, DestinationRow) and not row.is_enabled:
            with suppress(TimeoutError, HistoryUnavailable):
                async with asyncio.timeout(DRAIN_S):
                    while not await delivery.is_at_rest():  # noqa: ASYNC110
                        await asyncio.sleep(0.05)
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_CALLS_S if row is None else None):
                await delivery.sender.close()

    async def report(self) -> None:
        """Write the delivery's state to the catalog. If that fails, the next report makes up for it."""
        if (delivery := self.delivery) is not None:
            state = delivery.report(self._state_at_start)
            if state.oldest_ms and delivery.row.is_enabled:
                delivery.sender.target.note_lag(self._context.wall_clock() - state.oldest_ms / 1000)
            with suppress(*_UNANSWERED):
                await self._write(state)

    async def _note_error(self, problem: str) -> None:
        """Record in the catalog, if it answers, why the trigger cannot run."""
        # Until a claim is confirmed, `_state` is only a blank. An unanswered claim may have taken effect all the
        # same, and the blank would then replace the trigger's origin and its counters.
        if self._state.owner != self.worker:
            return
        state, row, now_ms = self._state, self._row(), self._context.now_ms()
        if row is not None and not row.is_enabled:
            if state.last_error != problem:  # a disabled trigger is not held up
                state = replace(state, last_error=problem, last_error_ms=now_ms)
        elif state.problem != problem:
            state = replace(
                state,
                problem=problem,
                last_error=problem,
                last_error_ms=now_ms,
                failures=state.failures + 1,
            )
        # A trigger that has run before leaves states such as Updating, and shows the problem instead.
        if state.origin and row is not None:
            state = replace(state, generation=row.generation)
        with suppress(*_UNANSWERED):
            await self._write(state)
            self.has_start_failed = True

    async def _write(self, state: TriggerState) -> None:
        """Store the trigger's state, unless it is unchanged.

        Raises `WriteConflict` if another admin has the trigger.
        """
        async with self._writing:
            if replace(state, version=self._state.version) == self._state == self._known_state():
                return
            # The version is read anew, because an earlier write that got no answer may have taken effect.
            stored = await self._catalog.fetch(TriggerState, self._id)
            if stored is None or stored.owner != self.worker:
                raise WriteConflict(())
            state = replace(state, version=stored.version + 1)
            await self._catalog.write([update(state)])
            self._state = state
