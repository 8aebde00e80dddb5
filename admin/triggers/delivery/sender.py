"""The gate through which all calls of one trigger reach its target.

The sender makes single calls. Retries are decided in `lane.py`. A sender is in one of three states:

    open    Calls begin at once.
    paused  The admin's lease has run out, so another admin may have taken the trigger. New calls wait, and go on if
            the lease is renewed.
    closed  The delivery is ending. Calls under way finish, and new ones wait until their tasks are cancelled. A
            closed sender never opens again.

Invariants:

- A call begins only while the admin holds its lease, and while the table's KMS key can be used. A call that has
  begun cannot be recalled, so it may overlap with its repeat by the next admin.
- Once `close` has returned, no call is under way. The checkpoints that are stored after that are exact, which is
  why an orderly handover repeats nothing.
"""

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Final

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.errors import RequestTooLarge
from admin.triggers.delivery.feeds import Feeds
from admin.triggers.delivery.target import Batch, Outcome, Target
from admin.triggers.waiting import Waiters
from runtime.history.table import HistoryUnavailable, time_key
from runtime.streams.stream_ids import sequence_number
from runtime.triggers.store import GivenUp

log = logging.getLogger(__name__)

ERROR_LENGTH_MAX: Final = 500
"""The most characters of an error that are kept.

A function chooses the text, and it goes into the catalog, which every router and admin holds in memory.
"""
# Why records were given up. A failure report has this as its `condition`.
RETRIES_EXHAUSTED: Final = "RetryAttemptsExhausted"
TOO_OLD: Final = "RecordAgeExceeded"
TOO_LARGE: Final = "MaximumPayloadSizeExceeded"
DISABLED: Final = "DestinationDisabled"
_UNREAD: Final = Outcome(0, "The records were past the stream's retention before they were read")


def shown(error: object) -> str:
    """Return an error's text as one short line that is safe on a terminal."""
    return "".join(
        each if each.isprintable() else " " for each in str(error)[:ERROR_LENGTH_MAX]
    ).strip()


class Sender:
    """Makes the calls of one trigger, and remembers its failures.

    Attributes:
        waiters: Where calls wait for the lease. The owner notifies it when the lease is renewed.
        calls: Grows when a call begins and again when it ends, so an unchanged value means that nothing happened.
        failures: How many calls, reports and reads have failed.
        last_error: The text of the newest failure, which happened at `last_error_ms`.
    """

    def __init__(
        self,
        context: TriggerContext,
        trigger_id: str,
        target: Target,
        feeds: Feeds,
        has_lease: Callable[[], bool],
    ) -> None:
        self.context, self.target, self.feeds = context, target, feeds
        self.waiters = Waiters(context.wall_clock)
        self.calls = self.failures = self.last_error_ms = 0
        self.last_error = ""
        self._trigger_id, self._has_lease = trigger_id, has_lease
        self._in_flight = 0
        self._is_closed = False

    async def send(self, batch: Batch) -> Outcome:
        """Send a batch once, as soon as the target has room for a call and the sender is open.

        Raises:
            TriggerError: The target has not got the batch, so the call does not count as an attempt.
        """
        async with self.target.turn(), self._call():
            return await self.target.send(batch)

    async def give_up(
        self,
        batch: Batch,
        positions: Sequence[int],
        condition: str,
        last: Outcome,
        attempts: int = 0,
    ) -> None:
        """Do what `report` does, as soon as the sender is open."""
        async with self._call():
            await self.report(batch, positions, len(positions), condition, last, attempts)

    async def give_up_unread(self, batch: Batch, positions: range, records: int) -> None:
        """Report records that the stream has dropped before they were read, as soon as the sender is open."""
        async with self._call():
            await self.report(batch, positions, records, TOO_OLD, _UNREAD)
        self.note_failure(_UNREAD.error)

    async def report(
        self,
        batch: Batch,
        positions: Sequence[int],
        records: int,
        condition: str,
        last: Outcome,
        attempts: int = 0,
    ) -> None:
        """Report records that will never arrive: first to the target, then in the list of `quorate triggers`.

        Args:
            batch: The changes, as far as they could be read.
            positions: In ascending order, from the first record to the last.
            records: How many they are.
            condition: Why they are given up, such as `RETRIES_EXHAUSTED`.
            last: The outcome of the last call, whose error is quoted.
            attempts: How many calls have failed.

        Raises:
            TriggerError: One of the two steps has failed. The caller must keep the records and try again, so a
                destination can get the same report twice.
        """
        first, final = (
            sequence_number(batch.group, each, batch.recoveries)
            for each in (positions[0], positions[-1])
        )
        named = GivenUp(
            self.context.now_ms(),
            batch.shard_id,
            first,
            final,
            records,
            condition,
            shown(last.error),
        )
        try:
            await self.target.give_up(named, batch, last, attempts)
            key = f"{time_key(named.time_ms / 1000)}#{first}"
            await self.context.store.put(f"given-up#{self._trigger_id}", {key: named}, expires=True)
        except (HistoryUnavailable, RequestTooLarge) as error:  # a report cannot be split
            raise TriggerError(str(error)) from None
        log.warning(
            "a trigger has given up records, which will never reach its target",
            extra={
                "trigger": self._trigger_id,
                "table": self.feeds.table_name,
                "first": first,
                "last": final,
                "condition": condition,
            },
        )

    def note_failure(self, error: object) -> str:
        """Count a failure, and return its text for display.

        The text is not logged, because it may quote an item.
        """
        self.failures += 1
        self.last_error, self.last_error_ms = shown(error), self.context.now_ms()
        return self.last_error

    async def close(self) -> None:
        """Let no further call begin, and wait until those under way have ended."""
        self._is_closed = True
        await self.waiters.until(lambda: not self._in_flight)
        assert self.calls % 2 == 0, "every call that has begun has ended"

    @asynccontextmanager
    async def _call(self) -> AsyncIterator[None]:
        """Wait until the sender is open, and count the block as a call under way. Raises `TriggerError`."""
        await self.waiters.until(lambda: self._has_lease() and not self._is_closed)
        # The changes were read earlier, and the table's key may have been disabled since.
        self.feeds.check_key()
        assert not self._is_closed, "a closed sender begins no call"
        self.calls += 1
        self._in_flight += 1
        try:
            yield
        finally:
            self.calls += 1
            self._in_flight -= 1
            self.waiters.notify()
