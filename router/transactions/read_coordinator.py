"""Reads of several items as they are together at one moment, from any partitions.

One round is enough for one partition. Otherwise every partition is asked twice: what was the same in both rounds
was so at the moment between them. An item that a transaction is about to change, and that may be changed
elsewhere already, is in the way, and so is one that changed in between: it is tried again a few times, then the
read is cancelled.

Readers write nothing and are never waited for. Source of the two rounds: "Distributed Transactions at Scale in
Amazon DynamoDB" (USENIX ATC 2023), section 3.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeAlias

from datamodel.errors import (
    DynamoDBError,
    ResourceNotFoundError,
    ServiceUnavailableError,
    error_for_code,
)
from datamodel.items.key_encoding import with_table_id
from proto.wire.items import size_of_item
from proto.wire.messages import Answer, Reason, Refused, WrongPartition
from proto.wire.transaction_messages import CHANGING, GetTogether, Together
from router.context import Services
from router.routing.failures import not_executed
from router.routing.partition_map import TableEntry
from router.transactions.one_cluster import TablesApartError, cluster_of
from router.transactions.write_parts import Cancelled
from runtime.cluster.timeline import Cause, Timeline, timed

PAUSES_S: Final = (0.001, 0.003, 0.006, 0.012, 0.025)
"""The delays before successive retries. A write transaction finishes within some milliseconds."""
INTENT_PAUSES_S: Final = (*PAUSES_S, 0.05, 0.1, 0.15, 0.2)
"""The delays before retries while an item has a transaction's intent.

A transaction is acknowledged before its intents are gone. On a slow disk its own client would otherwise conflict
with it.
"""
CONFLICT: Final = "Transaction is ongoing for the item"


@dataclass(frozen=True, slots=True)
class Read:
    """The items (`proto.wire.items`) as they were together; None where there was no item."""

    records: list[bytes | None]


@dataclass(frozen=True, slots=True)
class TooMuch:
    """The items are larger together than was asked for."""


Ending: TypeAlias = Read | TooMuch | Cancelled | DynamoDBError


@dataclass(slots=True)
class _Member:
    """A partition that is asked."""

    entry: TableEntry
    places: list[int] = field(default_factory=list)
    keys: list[bytes] = field(default_factory=list)
    first: Together | None = None
    second: Together | None = None


class ReadTransaction:
    """Coordinates one transactional read, which ends exactly once."""

    def __init__(
        self,
        services: Services,
        keys: Sequence[tuple[TableEntry, bytes]],
        size_max: int,
        deadline: float,
        timeline: Timeline,
        on_end: Callable[[Ending], None],
    ) -> None:
        """Create the read. Call `start` next.

        Args:
            services: The router's services.
            keys: Table and keyspace key of each item.
            size_max: Bytes that the items may have together; `on_end` gets `TooMuch` past that.
            deadline: On the router's clock.
            timeline: That of the client's request.
            on_end: Called once with the outcome.
        """
        self._services = services
        self._keys = list(keys)
        self._size_max = size_max
        self._deadline = deadline
        self._timeline = timeline
        self._on_end = on_end
        self._tries = 0
        self._members: list[_Member] = []
        self._left = 0
        self._failure: DynamoDBError | None = None
        # Tables whose partitions are not where they were, by name.
        self._moved: dict[str, TableEntry] = {}

    def start(self) -> None:
        """Begin the read, or begin it anew."""
        self._tries += 1
        self._begin()

    def _begin(self) -> None:
        """Ask the partitions that have the items by what is known now."""
        try:
            cluster_of(self._services, (entry for entry, _ in self._keys))
        except DynamoDBError as error:  # a table was converted meanwhile
            self._on_end(error)
            return
        members: dict[int, _Member] = {}
        for place, (entry, key) in enumerate(self._keys):
            group = entry.group_of(key)
            member = members.get(group)
            if member is None:
                member = members[group] = _Member(entry)
            member.places.append(place)
            member.keys.append(key)
        self._members = list(members.values())
        self._ask(only_versions=False)

    def _ask(self, *, only_versions: bool) -> None:
        self._left = len(self._members)
        self._moved = {}
        client = self._services.clients[self._members[0].entry.cluster]
        left_ms = max(int((self._deadline - self._services.now()) * 1000), 1)
        for member in self._members:
            group, next_id = member.entry.group_of(member.keys[0]), client.next_id()
            request = GetTogether(
                next_id, group, member.keys, left_ms, self._size_max, only_versions
            )
            answered = partial(self._answered, member, only_versions)
            client.call(request, answered, self._deadline, True, self._timeline)

    def _answered(self, member: _Member, only_versions: bool, answer: Answer) -> None:
        if isinstance(answer, Together):
            if only_versions:
                member.second = answer
            else:
                member.first = answer
        elif isinstance(answer, WrongPartition):
            self._moved[member.entry.name] = member.entry
        elif isinstance(answer, Refused):
            limit = self._services.throughput.refusal_by_partition(member.entry, answer)
            self._failure = limit or error_for_code(answer.code, answer.message)
        else:
            self._failure = not_executed(answer)
        self._left -= 1
        if self._left:
            return
        if self._failure is not None:
            self._on_end(self._failure)
        elif self._moved:
            self._look_up()
        elif only_versions:
            self._compare()
        else:
            self._look()

    def _look_up(self) -> None:
        """Look up tables whose partitions have moved. One may be two now, so all partitions are asked again."""
        if self._services.now() >= self._deadline:
            self._on_end(ServiceUnavailableError())
            return
        moved, self._moved = self._moved, {}
        self._left = len(moved)
        for entry in moved.values():
            then = partial(self._looked_up, entry)
            self._services.tables.refresh(
                entry, timed(self._timeline, Cause.CATALOG, self._services.now, then)
            )

    def _looked_up(self, known: TableEntry, found: TableEntry | DynamoDBError) -> None:
        if isinstance(found, TableEntry) and found.is_same_table(known):
            if found.schema != known.schema:
                self._failure = (
                    TablesApartError()
                )  # a key conversion: the caller makes the keys anew
            self._keys = [
                (found, with_table_id(key, found.table_id))
                if entry.name == found.name
                else (entry, key)
                for entry, key in self._keys
            ]
        elif isinstance(found, TableEntry | ResourceNotFoundError):
            self._failure = error_for_code("ResourceNotFoundException", "")
        else:
            self._failure = found
        self._left -= 1
        if self._left:
            return
        if self._failure is not None:
            self._on_end(self._failure)
        else:
            self._begin()

    def _look(self) -> None:
        """Process the answers of the first round."""
        found = [member.first for member in self._members if member.first is not None]
        size = sum(size_of_item(r) for each in found for r in each.records if r is not None)
        if size > self._size_max or sum(len(each.records) for each in found) < len(self._keys):
            self._on_end(TooMuch())
            return
        changing = [
            place
            for member in self._members
            if member.first is not None
            for place, version in zip(member.places, member.first.versions, strict=True)
            if version == CHANGING
        ]
        if changing:
            self._try_again(changing, INTENT_PAUSES_S)
        elif len(self._members) == 1:
            self._end()
        else:
            self._ask(only_versions=True)

    def _compare(self) -> None:
        """Compare the answers of the second round with those of the first."""
        changed = [
            place
            for member in self._members
            if member.first is not None and member.second is not None
            for place, before, after in zip(
                member.places, member.first.versions, member.second.versions, strict=True
            )
            if before != after
        ]
        if changed:
            self._try_again(changed, PAUSES_S)
        else:
            self._end()

    def _try_again(self, places: Sequence[int], pauses_s: Sequence[float]) -> None:
        if self._tries <= len(pauses_s):
            # Jitter: without it, transactions that conflicted once would conflict again.
            part = 0.5 + self._services.client.next_id() % 16 / 16
            pause_s = pauses_s[self._tries - 1] * part
            if self._services.now() + pause_s < self._deadline:
                start = timed(self._timeline, Cause.CONFLICT, self._services.now, self.start)
                self._services.client.call_later(pause_s, start)
                return
        reasons = [Reason("None")] * len(self._keys)
        for place in places:
            reasons[place] = Reason("TransactionConflict", CONFLICT)
        self._on_end(Cancelled(reasons))

    def _end(self) -> None:
        records: list[bytes | None] = [None] * len(self._keys)
        for member in self._members:
            assert member.first is not None
            for place, record in zip(member.places, member.first.records, strict=True):
                records[place] = record
        self._on_end(Read(records))
