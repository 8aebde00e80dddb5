"""The interface between a trigger's delivery and what it delivers to."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from typing import Final, NamedTuple

from catalog.triggers.rows import MappingSettings
from proto.wire.feed_messages import FeedRecord
from runtime.triggers.store import GivenUp, Window

BATCH_BYTES_MAX: Final = 4 << 20
"""The most bytes of changes in one batch.

With a window's state of 1 MB, an event then stays below Lambda's limit of 6 MB. A request to Kinesis may have 5 MB.
"""
SNAPSHOT_GROUP: Final = 0
"""Takes the place of a partition's group for the items of a snapshot, which come from no feed."""


class Change(NamedTuple):
    """A record of a feed, encoded for its target.

    Attributes:
        position: The record's number in its partition's feed.
        time_s: When it was written, in Unix seconds.
        key: Identifies the item at a Kinesis stream or a Kafka topic; empty for a function.
        data: The record as the target sends it.
        is_removal: Whether the item was deleted. Only Kafka's target sets and uses this.
    """

    position: int
    time_s: float
    key: bytes
    data: bytes
    is_removal: bool = False


@dataclass(frozen=True, slots=True)
class Batch:
    """Changes of one shard, in order, for one call.

    Attributes:
        recoveries: The shard's, for its sequence numbers.
        changes: Empty in the final call of a tumbling window.
        window: The open tumbling window, with the state that the function has last returned.
        is_early: The window is closed before its time, because its state is too large.
    """

    group: int
    shard_id: str
    recoveries: int
    changes: Sequence[Change]
    window: Window | None = None
    is_early: bool = False


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one call that has reached the target.

    Attributes:
        done: How many changes at the beginning of the batch have arrived.
        error: Why the change after those has not arrived. It is empty if nothing has failed; any changes that
            remain then only need another call.
        further: The places in the batch of later changes that have arrived too, in ascending order.
        is_too_large: The change that has failed is too large ever to arrive.
        is_reported: The function has returned normally, and the failure lies in its answer.
        state: The JSON that the function has returned as its window's state.
        request_id: The id of a function's call; empty for Kinesis and Kafka.
        executed_version: The version of the function that was called.
    """

    done: int
    error: str = ""
    further: Sequence[int] = ()
    is_too_large: bool = False
    is_reported: bool = False
    state: bytes | None = None
    request_id: str = ""
    executed_version: str = ""


class Target(ABC):
    """The receiver of one trigger's changes: a function, a Kinesis stream or a Kafka topic.

    Attributes:
        settings: How batches are formed and retried.
        label: The label of the stream whose shards are read; None to read all shards.
        has_snapshot: Whether a copy of all the table's items is sent before the changes.
    """

    settings: MappingSettings
    label: str | None = None
    has_snapshot = False

    @abstractmethod
    def encode(self, record: FeedRecord, group: int, recoveries: int) -> Change | None:
        """Return a record as it is sent; None if a filter drops it. `recoveries` is its shard's."""

    def turn(self) -> AbstractAsyncContextManager[object]:
        """Return a context to hold during one `send`. Entering it waits until the target has room for a call.

        Raises:
            TriggerError: The target takes no calls at all.
        """
        return nullcontext()

    @abstractmethod
    async def send(self, batch: Batch) -> Outcome:
        """Send a batch once. A failure that counts against `MaximumRetryAttempts` is returned in the outcome.

        Raises:
            TriggerError: The batch was not delivered, and none of its records is to blame.
        """

    @abstractmethod
    async def give_up(self, given_up: GivenUp, batch: Batch, last: Outcome, attempts: int) -> None:
        """Report records that will never arrive. `batch` lacks those that the stream has already dropped.

        Raises:
            TriggerError: The report has not arrived.
        """

    @abstractmethod
    def note_lag(self, seconds: float) -> None:
        """Record for CloudWatch how long a change has waited."""

    @abstractmethod
    def close(self) -> None:
        """Close the target's connections."""
