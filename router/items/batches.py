"""What BatchGetItem and BatchWriteItem have in common: several tables and partitions, one answer.

A batch is no unit: each of its keys is read or written by itself and ends by itself, although those of one
partition travel together. What could not be done for now is given back to the client, who sends it again; only when
nothing at all could be done, or the client asked for something wrong, does the batch as a whole end with the error.

Everything here is callbacks on the loop's thread: a batch has no task.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Generic, Protocol, TypeAlias, TypeVar

from datamodel.errors import DynamoDBError
from proto.wire.messages import Answer, Write, WrongPartition
from router.call import Call
from router.measuring import events
from router.routing.failures import as_repeated, error_of, for_write_in_doubt
from router.routing.partition_map import TableEntry
from runtime.cluster.groups import GroupRequest
from runtime.cluster.pending_request import WrongPartitionInDoubt
from runtime.cluster.timeline import Cause

DUPLICATE_KEYS = "Provided list of item keys contains duplicates"


class Part(Protocol):
    """One item that a batch reads or writes. `key` is its keyspace key, once it was prepared."""

    key: bytes


AnyPart = TypeVar("AnyPart", bound=Part)
Make: TypeAlias = Callable[
    [TableEntry, int, list[AnyPart], GroupRequest | None],
    Iterable[tuple[GroupRequest, list[AnyPart]]],
]


def count_overload(call: Call, entries: Sequence[TableEntry | None]) -> None:
    """Count a batch that succeeds although nodes were too busy for its parts in these tables, if there are any."""
    if entries:
        metrics = call.services.metrics.operation(call.operation)
        events.count_overload(call.services.count_event, metrics, events.involve(entries))


class Share(Generic[AnyPart]):
    """A batch's parts in one table. They are requested in one message per partition.

    Parts whose partition is gone, or split, are asked for again where they belong by then.
    """

    __slots__ = ("_call", "_done", "_leader", "_make", "_prepare")

    def __init__(
        self,
        call: Call,
        prepare: Callable[[TableEntry, AnyPart], None],
        make: Make[AnyPart],
        done: Callable[[TableEntry, list[AnyPart], GroupRequest, Answer | DynamoDBError], None],
        leader: bool = True,
    ) -> None:
        """Create the share of one table.

        Args:
            call: The batch's call.
            prepare: Checks a part against the table and gives it its `key`; called again with a newer entry.
            make: Builds the requests for parts in one partition (its group), each with the parts that it is for;
                what was asked for them before, if another partition was.
            done: Takes each request's parts and answer, or why there is none.
            leader: Whether only the leader may answer.
        """
        self._call = call
        self._prepare = prepare
        self._make = make
        self._done = done
        self._leader = leader

    def send(
        self,
        entry: TableEntry,
        parts: Sequence[AnyPart],
        before: GroupRequest | None = None,
        is_in_doubt: bool = False,
    ) -> None:
        """Ask for parts that are prepared. Answers may come before this returns.

        `before` is what another partition was asked for them, and `is_in_doubt` whether it may have written them.
        """
        call = self._call
        by_group: dict[int, list[AnyPart]] = {}
        for part in parts:
            by_group.setdefault(entry.group_of(part.key), []).append(part)
        is_repeated = isinstance(before, Write)
        for group, found in by_group.items():
            for request, asked in self._make(entry, group, found, before):
                answered = partial(self._answered, entry, asked, request, is_repeated, is_in_doubt)
                sent = as_repeated(request) if is_repeated else request
                call.services.clients[entry.cluster].call(
                    sent, answered, call.deadline, self._leader, call.context.timeline
                )

    def _answered(
        self,
        entry: TableEntry,
        parts: list[AnyPart],
        request: GroupRequest,
        is_repeated: bool,
        is_in_doubt: bool,
        answer: Answer,
    ) -> None:
        if isinstance(answer, WrongPartition):
            is_in_doubt |= isinstance(answer, WrongPartitionInDoubt)
            again = partial(self._ask_again, entry, parts, request, is_in_doubt)
            self._call.services.tables.refresh(entry, self._call.timed(Cause.CATALOG, again))
        else:
            outcome: Answer | DynamoDBError | None
            outcome = self._call.services.throughput.refusal_by_partition(entry, answer, len(parts))
            outcome = outcome or error_of(answer, is_repeated_write=is_repeated) or answer
            self._end(entry, parts, request, outcome)

    def _ask_again(
        self,
        entry: TableEntry,
        parts: list[AnyPart],
        request: GroupRequest,
        is_in_doubt: bool,
        found: TableEntry | DynamoDBError,
    ) -> None:
        if is_in_doubt:
            found = for_write_in_doubt(entry, found)
        if isinstance(found, DynamoDBError):
            self._end(entry, parts, request, found)
            return
        try:
            self._call.authorise_again(entry, found)
            for part in parts:
                self._prepare(found, part)
        except DynamoDBError as error:
            self._end(entry, parts, request, error)
            return
        # The halves of a split partition each get their parts under the id of the whole write. Another cluster may
        # have both halves in one partition, which would take the second for a repeat of the first, and drop it.
        before = request if found.keyspace == entry.keyspace else None
        self.send(found, parts, before, is_in_doubt)

    def _end(
        self,
        entry: TableEntry,
        parts: list[AnyPart],
        request: GroupRequest,
        outcome: Answer | DynamoDBError,
    ) -> None:
        call = self._call
        if not call.is_open:
            return  # another part ended the batch
        try:
            self._done(entry, parts, request, outcome)
        except DynamoDBError as error:
            if call.is_open:
                call.fail(error)
        except Exception:  # noqa: BLE001 - logged there; the client must get its reply
            call.fail_internally()
