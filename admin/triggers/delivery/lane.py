"""A lane sends the changes of some of a partition's items in order, one batch at a time, and retries failures.

The settings that are named here are those of a *mapping*: Lambda's event source mapping, which connects a stream to
a function. A Kinesis stream or a Kafka topic has fixed ones. A partition has `ParallelizationFactor` lanes, and an
item always uses the same one.

A batch is a number of changes at the head of the lane. `Lane.run` forms it, and `Lane.deliver` sends it. It passes
through these states:

    collecting   The lane waits for a full batch, or for the end of the batching window. Then: sending.
    sending      One call of the target is under way. Its result decides the next state; see below.
    backing off  The lane sleeps for a second, and twice as long each time, up to a minute. Then: sending, or
                 giving up.
    giving up    The lane reports changes to the mapping's destination for failures, and then drops them. If the
                 report fails, it keeps them, backs off and reports again. With or without such a destination,
                 `quorate triggers` lists what was given up.

The changes that a call has delivered leave the lane at once. What happens to the rest depends on the result:

- The function or the destination has failed, or the function has run past its `Timeout`. This counts as an attempt.
  The rest is sent again after a back-off, until `MaximumRetryAttempts` retries have failed too, and is then given
  up. By default there is no such limit.
- The function has failed, and `BisectBatchOnFunctionError` is set. If its answer names a later record as the first
  that failed (`ReportBatchItemFailures`), the batch is sent again from there. Otherwise each half becomes a batch
  of its own. Both happen at once and count as no attempt, so only the failures of a single change use up retries.
- The target has not got the batch (`TriggerError`): it is unreachable, busy or missing, or does not accept the
  connection in time. No record is to blame, so this counts as no attempt, and the back-off is at most 5 seconds.
- The request was too large (`RequestTooLarge`). Each half becomes a batch of its own. For a single change, this
  counts as a failed attempt.
- The target says that one change is too large ever to arrive. That change alone is given up.

Before each call, the changes that are older than `MaximumRecordAgeInSeconds` are given up, whatever has held them
up. A mapping without that setting uses the stream's retention. Changes for Kinesis and Kafka are never given up
for their age or their number of attempts.

Invariants:

- A change leaves its lane only when it has arrived or was reported as given up. So the head of a lane says how far
  the lane is, and a checkpoint never passes a change that may still be needed.
- No later batch is sent before the current one is finished. A failing batch holds up its own lane. It holds up the
  partition's other lanes only once the reader has no room to read further.
- The count of attempts is kept only in memory. After a change of the trigger or of its admin, it begins anew.
"""

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import islice, takewhile
from math import inf
from typing import Final

from admin.triggers.context import TriggerError
from admin.triggers.delivery.errors import RequestTooLarge
from admin.triggers.delivery.sender import RETRIES_EXHAUSTED, TOO_LARGE, TOO_OLD, Sender
from admin.triggers.delivery.target import BATCH_BYTES_MAX, Batch, Change, Outcome
from admin.triggers.waiting import Waiters
from runtime.triggers.store import Window
from services.triggers.mappings import CALL_FAILED

BACKOFF_S: Final = 1.0
"""The pause before the first retry. Most faults are brief, so it is short; each further pause is twice as long."""
BACKOFF_S_MAX: Final = 60.0
"""The longest pause between retries of a failed batch, so that a repaired function is called within a minute."""
ERROR_BACKOFF_S_MAX: Final = 5.0
"""The longest pause while the target does not get the batch at all.

Such a try runs none of the user's code and uses up no retry, so it can be frequent, and delivery resumes soon after
an outage.
"""
REPLAYED_S_MAX: Final = 600.0
"""The most seconds of missed retries that are replayed after the wall clock has jumped forward.

Tests move the clock of `quorate local`, and expect the retries that were due meanwhile. Without this limit, a jump
of a day would cause over a thousand calls. With it, a failing function is called about fifteen times.
"""
STATE_BYTES_MAX: Final = 1 << 20
"""Lambda's limit for the state of a tumbling window. A window with a larger state is closed early."""


@dataclass(slots=True)
class Progress:
    """The state that the lanes of one partition share with its reader.

    A position is the number of a record in the partition's feed.

    Attributes:
        group: The partition's replication group, which identifies it.
        waiters: Where the reader and the lanes wait for one another.
        on_change: Called when changes have left a lane, or a window has closed.
        shard_id: The shard from which the changes in the lanes come.
        read: Every record up to this position is in a lane, or needs no more work.
        further: The positions of changes that have arrived before earlier ones of their lane. Kinesis can accept
            any part of a request.
        is_full: The reader waits for room in the lanes, so no batch can grow.
        has_ended: The shard has been read to its end, so no batch can grow.
        window: The open tumbling window, if there is one.
        delivered: How many changes have arrived.
        given_up: How many changes were given up.
        recoveries: The shard's, for its sequence numbers.
        filtered: How many changes a filter has dropped, of those that their lanes have passed.
    """

    group: int
    waiters: Waiters
    on_change: Callable[[], None]
    shard_id: str = ""
    read: int = 0
    further: set[int] = field(default_factory=set)
    is_full: bool = False
    has_ended: bool = False
    window: Window | None = None
    delivered: int = 0
    given_up: int = 0
    recoveries: int = 0
    filtered: int = 0


class Lane:
    """A queue of changes, and the task that sends them.

    Attributes:
        changes: The changes that have not arrived yet, oldest first. They include the batch that is being sent.
        size: The total bytes of `changes`.
        problem: Why the last attempt has failed; empty if it has not.
    """

    def __init__(self, sender: Sender, progress: Progress) -> None:
        self.changes: deque[Change] = deque()
        self.size = 0
        self.problem = ""
        self._sender, self._progress = sender, progress
        self._settings, self._waiters = sender.target.settings, progress.waiters
        self._wall_clock, self._now = sender.context.wall_clock, sender.context.platform.now
        self._closed_until_s = 0
        self._filtered_after: Counter[int] = Counter()

    @property
    def position(self) -> int:
        """The position up to which all changes of this lane's items have arrived or were given up."""
        return self.changes[0].position - 1 if self.changes else self._progress.read

    def add(self, change: Change) -> None:
        """Append a change."""
        self.changes.append(change)
        self.size += len(change.data)

    def skip(self) -> None:
        """Count a change that a filter has dropped, once the lane has passed it.

        Until then another reader would meet it again, perhaps with other filters.
        """
        if self.changes:
            self._filtered_after[self.changes[-1].position] += 1
        else:
            self._progress.filtered += 1

    @property
    def pending(self) -> int:
        """How many changes the lane has taken that are in none of the counts of `Progress`."""
        return len(self.changes) + self._filtered_after.total()

    async def run(self) -> None:
        """Send batches until cancelled."""
        while True:
            if self._settings.TumblingWindowInSeconds:
                await self._enter_window()
            await self._waiters.until(lambda: self.changes)
            now_s = self._wall_clock()
            # The batching window begins when the oldest change was written. That time comes from a storage node's
            # clock, which may be ahead of ours.
            due_s = max(
                min(self.changes[0].time_s, now_s) + self._settings.MaximumBatchingWindowInSeconds,
                now_s,
            )
            await self._waiters.until(self._cannot_grow, due_s)
            await self.deliver(self._batch_length(), due_s)

    def _cannot_grow(self) -> bool:
        """Return whether waiting longer would add nothing to the next batch."""
        return (
            len(self.changes) >= self._settings.BatchSize
            or self._progress.is_full
            or self._progress.has_ended
        )

    def _batch_length(self) -> int:
        """Return how many changes fit into the next batch, by count, bytes and tumbling window.

        It is at least one.
        """
        window, size, length = self._progress.window, 0, 0
        for change in islice(self.changes, self._settings.BatchSize):
            size += len(change.data)
            if length and (
                size > BATCH_BYTES_MAX or (window is not None and change.time_s >= window.end_s)
            ):
                break
            length += 1
        return length

    # --- attempts ---

    async def deliver(self, length: int, due_s: float = inf) -> None:
        """Send a batch, and return once each of its changes has arrived or was given up.

        The module's docstring has the rules for retries.

        Args:
            length: How many changes at the head of the lane form the batch. With 0, this makes the final call of
                the open tumbling window, which has no records and is retried like a batch.
            due_s: When the first attempt was due, in Unix seconds; by default now. The age of a change is measured
                at the time when an attempt was due. So if the clock jumps forward, a change is still tried before
                it is given up as too old.
        """
        settings, is_final = self._settings, not length
        assert length or self._progress.window is not None, "only a window's final call is empty"
        attempts = 0  # the failed calls that count against MaximumRetryAttempts
        last = Outcome(0)  # of the last call that reached the target; a report quotes its error
        backoff_s, due_s = BACKOFF_S, min(due_s, self._wall_clock())
        while length or is_final:
            assert 0 <= length <= len(self.changes), "the rest of a batch stays in its lane"
            began = self._now()
            try:
                # Giving up sends a report, which can fail too. So it happens here, where a failure leads to a
                # back-off and to another turn of the loop.
                if self._is_exhausted(attempts):
                    await self._give_up(length, RETRIES_EXHAUSTED, last, attempts)
                    return
                # Changes that can never arrive are given up from the head, and the rest of the batch goes on.
                dropped = 1 if last.is_too_large else self._too_old(length, due_s)
                if dropped:
                    condition = TOO_LARGE if last.is_too_large else TOO_OLD
                    await self._give_up(dropped, condition, last, attempts)
                    length, last = length - dropped, Outcome(0)
                    continue
                last = await self._attempt(length)
            except RequestTooLarge:
                await self._deliver_halves(length)
                return
            except TriggerError as error:
                # The batch or the report has not reached its receiver. `attempts` stays as it is.
                self.problem = self._sender.note_failure(error)
                backoff_s = min(backoff_s, ERROR_BACKOFF_S_MAX)
            else:
                # What has arrived has left the lane: `done` changes at the head, and any `further` ones.
                length -= last.done + len(last.further)
                if not (length or last.error):
                    return
                # The rest needs no pause: either nothing has failed and the target takes it in a further call, or
                # the function has itself divided the batch by naming the record that failed.
                if not last.error or (settings.BisectBatchOnFunctionError and last.done):
                    continue
                if settings.BisectBatchOnFunctionError and length > 1:
                    await self._deliver_halves(length)
                    return
                attempts += 1
                # The next turn gives up, and need not wait for that.
                if last.is_too_large or self._is_exhausted(attempts):
                    continue
                # The call has made progress, so the back-off begins anew.
                if last.done:
                    backoff_s = BACKOFF_S
            due_s = self._end_of_attempt(due_s, self._now() - began) + backoff_s
            backoff_s = min(2 * backoff_s, BACKOFF_S_MAX)
            await self._waiters.until(at_s=due_s)

    def _end_of_attempt(self, due_s: float, elapsed_s: float) -> float:
        """Return the time from which the back-off after an attempt counts. Normally that is now.

        If the wall clock has jumped forward, it is the time at which the attempt would have ended without the
        jump. The next retries are then overdue, and follow one another without a pause.
        """
        now_s = self._wall_clock()
        return min(max(due_s + elapsed_s, now_s - REPLAYED_S_MAX), now_s)

    async def _deliver_halves(self, length: int) -> None:
        """Deliver each half of a batch as a batch of its own, with a new count of attempts and a new back-off."""
        await self.deliver(length // 2)
        await self.deliver(length - length // 2)

    def _is_exhausted(self, attempts: int) -> bool:
        """Return whether the first attempt and all allowed retries have failed. A limit of -1 means none."""
        return attempts > self._settings.MaximumRetryAttempts >= 0

    def _too_old(self, length: int, at_s: float) -> int:
        """Return how many changes at the head of a batch are past `MaximumRecordAgeInSeconds` at a given time."""
        if self._settings.MaximumRecordAgeInSeconds < 0:
            return 0
        at_s = min(at_s, self._sender.context.platform.deletion_clock())
        oldest_s = at_s - self._settings.MaximumRecordAgeInSeconds
        return len(
            list(takewhile(lambda change: change.time_s < oldest_s, islice(self.changes, length)))
        )

    def _batch(self, length: int) -> Batch:
        progress, changes = self._progress, list(islice(self.changes, length))
        return Batch(
            progress.group,
            progress.shard_id,
            progress.recoveries,
            changes,
            progress.window,
            not length and self._is_state_too_large(),
        )

    async def _attempt(self, length: int) -> Outcome:
        """Send the first `length` changes once, and remove those that have arrived from the lane.

        Raises:
            RequestTooLarge: The batch is too large, and has more than one change, so it can be split.
            TriggerError: The target has not got the batch.
        """
        progress, batch = self._progress, self._batch(length)
        try:
            outcome = await self._sender.send(batch)
        except RequestTooLarge as refusal:
            if length > 1:
                raise
            outcome = Outcome(0, str(refusal))
        self.problem = ""
        if outcome.error:
            error = self._sender.note_failure(outcome.error)
            # Only a function's call has a request id. Lambda's API has a fixed text for its failure.
            self.problem = CALL_FAILED if outcome.request_id else error
        if outcome.done:
            self._sender.target.note_lag(
                max(self._wall_clock() - batch.changes[outcome.done - 1].time_s, 0)
            )
            if progress.window is not None and outcome.state is not None:
                progress.window = Window(
                    progress.window.start_s, progress.window.end_s, outcome.state
                )
        progress.delivered += outcome.done + len(outcome.further)
        # These have arrived out of turn. The checkpoint names them, so that the next admin does not repeat them.
        # They are removed from the back, which keeps the other places valid.
        for place in reversed(outcome.further):
            progress.further.add(self.changes[place].position)
            self.size -= len(self.changes[place].data)
            del self.changes[place]
        self._remove(outcome.done)
        return outcome

    async def _give_up(self, length: int, condition: str, last: Outcome, attempts: int) -> None:
        """Report the first `length` changes as given up, and then remove them.

        Raises `TriggerError` if the report fails.
        """
        batch = self._batch(length)
        # The final call of a window has no records, so the report names the lane's position instead.
        positions = [each.position for each in batch.changes] or [self.position]
        await self._sender.give_up(batch, positions, condition, last, attempts)
        self.problem = ""
        self._progress.given_up += len(positions)
        self._remove(length)

    def _remove(self, length: int) -> None:
        for _ in range(length):
            change = self.changes.popleft()
            self.size -= len(change.data)
            self._progress.filtered += self._filtered_after.pop(change.position, 0)
        assert self.changes or not self.size, "`size` counts exactly the changes in the lane"
        self._progress.on_change()

    # --- tumbling windows ---

    async def _enter_window(self) -> None:
        """Return once the lane has a change, and the tumbling window for that change is open.

        Before that, the open window is closed with a final call if its time is over, its shard has ended, or its
        state is too large.
        """
        progress, length_s = self._progress, self._settings.TumblingWindowInSeconds
        if (window := progress.window) is not None:
            await self._waiters.until(
                lambda: self.changes or progress.has_ended or self._is_state_too_large(),
                window.end_s,
            )
            await self._await_written()
            if (
                self.changes
                and self.changes[0].time_s < window.end_s
                and not self._is_state_too_large()
            ):
                return
            # A window that has closed on time is never opened again: a late change goes into the next one. After a
            # window has closed early, another may cover the same period.
            if not (progress.has_ended or self._is_state_too_large()):
                self._closed_until_s = window.end_s
            await self.deliver(0)
            progress.window = None
            progress.on_change()
        await self._waiters.until(lambda: self.changes)
        start_s = max(int(self.changes[0].time_s // length_s) * length_s, self._closed_until_s)
        progress.window = Window(start_s, start_s + length_s)

    async def _await_written(self) -> None:
        """Wait until the reader has read what the partition has written by now, or has added a change to the lane.

        Otherwise a window could close by the clock while some of its changes are still unread.
        """
        progress, written = self._progress, None
        while not (self.changes or progress.has_ended) and written is None:
            try:
                written = (await self._sender.feeds.describe(progress.group)).position
            except TriggerError:  # the reader meets and reports it too
                await self._waiters.until(at_s=self._wall_clock() + BACKOFF_S)
        await self._waiters.until(
            lambda: self.changes or progress.has_ended or progress.read >= (written or 0)
        )

    def _is_state_too_large(self) -> bool:
        """Return whether the open window's state has outgrown `STATE_BYTES_MAX`."""
        return (
            self._progress.window is not None and len(self._progress.window.state) > STATE_BYTES_MAX
        )
