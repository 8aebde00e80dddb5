"""BatchGetItem: up to 100 items of one or more tables by their keys; one message for each partition.

A partition answers about a megabyte at a time. What it left out is requested again, as far as the answer
budget allows. The client has to request the rest. Only a batch that has no results yet waits for budget.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import msgspec

from datamodel.api.requests.items import BatchGetItemInput, KeysAndAttributes
from datamodel.errors import DynamoDBError, OverloadError, ValidationError
from datamodel.expressions import Projection, check_scalar_keys
from datamodel.items.encoded_items import encode_sorted
from datamodel.items.items import Item, encode_item, normalise_item
from datamodel.items.key_encoding import check_key, encode_key
from datamodel.limits import (
    BATCH_GET_KEYS_MAX,
    BATCH_SIZE_BYTES_MAX,
    ITEM_SIZE_BYTES_MAX,
)
from proto.wire.items import unpack_item
from proto.wire.messages import Answer, GetEach, Values
from router.admission.answer_budget import ASKED_BYTES_MAX
from router.admission.capacity import consumed_capacities, read_units
from router.call import Call
from router.items.batches import DUPLICATE_KEYS, Share, count_overload
from router.items.projections import (
    check_projection_parameters,
    check_projections_together,
    project,
    read_projection,
)
from router.measuring.events import note_read, note_throttled
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_tables
from runtime.cluster.groups import GroupRequest

_ANSWER_BYTES: Final = 1024 * 1024
"""Bytes of items after which a partition ends one answer, so that its node is not held up."""
_BUDGET_MAX: Final = ASKED_BYTES_MAX // 2
"""The budget that one batch may reserve. It keeps it until its end, and a partition may be slow to answer."""

_encode = msgspec.json.encode


class _Wish(msgspec.Struct, gc=False):
    """One key: the normal key, its JSON, its place among those asked for, and its keyspace key."""

    item: Item
    attributes: bytes
    position: int
    key: bytes = b""


@dataclass(slots=True)
class _Wanted:
    """The reads that a batch requests of one table, and their results.

    Attributes:
        reference: The table's name or ARN, as the client gave it.
        asked: That part of the request.
        keys: Its keys, normalised.
        projection: What to keep of each item, None for all of it.
        found: For each key what was found: JSON of the item, None if there is none (or no answer yet).
        unprocessed: Positions of keys that were not read.
        units: Read capacity consumed.
        is_read: Whether any key was read.
    """

    reference: str
    asked: KeysAndAttributes
    keys: list[_Wish]
    projection: Projection | None
    found: list[bytes | None] = field(init=False)
    unprocessed: set[int] = field(default_factory=set)
    units: float = 0.0
    is_read: bool = False

    def __post_init__(self) -> None:
        self.found = [None] * len(self.keys)


@dataclass(frozen=True, slots=True)
class _Rest:
    """The keys that a partition has left out."""

    wanted: _Wanted
    entry: TableEntry
    wishes: list[_Wish]

    @property
    def room(self) -> int:
        """The budget needed for the next answer, including the item that passes its limit."""
        before_last = (len(self.wishes) - 1) * ITEM_SIZE_BYTES_MAX
        return min(_ANSWER_BYTES, before_last) + ITEM_SIZE_BYTES_MAX


def handle(request: BatchGetItemInput, call: Call) -> None:
    """Check everything that needs no table, find the tables, read."""
    if not request.RequestItems:
        raise ValidationError("The requestItems parameter is required for BatchGetItem")
    check_projections_together(list(request.RequestItems.values()))
    count = 0
    tables = []
    for reference, asked in request.RequestItems.items():
        check_projection_parameters(asked)
        projection = read_projection(asked)
        keys: list[_Wish] = []
        seen = set()
        for raw in asked.Keys:
            key, _ = normalise_item(raw)
            # As it is written: of 1000 and 1e3, which are one key, the service gives the item twice.
            encoded = encode_sorted(raw)
            keys.append(_Wish(key, encoded if key is raw else encode_item(key), len(keys)))
            if encoded in seen:
                raise ValidationError(DUPLICATE_KEYS)
            seen.add(encoded)
            count += 1
            if count > BATCH_GET_KEYS_MAX:
                raise ValidationError("Too many items requested for the BatchGetItem call")
        tables.append(_Wanted(reference, asked, keys, projection))
    batch = _Batch(call, request.ReturnConsumedCapacity, tables)
    open_tables(call, list(request.RequestItems), batch.start)


def _prepare(entry: TableEntry, wish: _Wish) -> None:
    check_key(entry.schema, wish.item)
    wish.key = encode_key(entry.table_id, entry.schema, wish.item)


class _Batch:
    """A batch under way."""

    __slots__ = (
        "_busy",
        "_call",
        "_error",
        "_left",
        "_reserved",
        "_rests",
        "_show",
        "_size",
        "_tables",
    )

    def __init__(self, call: Call, show: str | None, tables: list[_Wanted]) -> None:
        self._call = call
        self._show = show
        self._tables = tables
        self._left = 0
        self._size = 0
        self._reserved = 0
        self._rests: list[_Rest] = []
        self._error: DynamoDBError | None = None
        self._busy: list[TableEntry] = []

    def start(self, entries: list[TableEntry]) -> None:
        """Check against the tables, then read."""
        seen_in: dict[str, set[bytes]] = {}  # by table: two clusters may have the same keys
        for wanted, entry in zip(self._tables, entries, strict=True):
            seen = seen_in.setdefault(entry.name, set())
            if wanted.projection is not None:
                check_scalar_keys(wanted.projection.nested_attributes, entry.schema.names)
            for wish in wanted.keys:
                _prepare(entry, wish)
                if wish.key in seen:  # possible if a table is named twice, by name and by ARN
                    raise ValidationError(DUPLICATE_KEYS)
            seen.update([wish.key for wish in wanted.keys])
        admitted = [self._admit(*each) for each in zip(self._tables, entries, strict=True)]
        self._left = sum(map(len, admitted))
        if not self._left:
            self._finish()
            return
        for wanted, entry, keys in zip(self._tables, entries, admitted, strict=True):
            self._read(wanted, entry, keys)

    def _read(
        self,
        wanted: _Wanted,
        entry: TableEntry,
        keys: list[_Wish],
        size_max: int = _ANSWER_BYTES,
    ) -> None:
        strong = wanted.asked.ConsistentRead is True
        make, done = partial(self._reads, strong, size_max), partial(self._answered, wanted)
        Share(self._call, _prepare, make, done, strong).send(entry, keys)

    def _admit(self, wanted: _Wanted, entry: TableEntry) -> list[_Wish]:
        """The keys that the table has throughput for."""
        units = read_units(0, wanted.asked.ConsistentRead is True)
        count, error = self._call.services.throughput.admit_some(
            entry, len(wanted.keys), units, is_write=False
        )
        if error is not None:
            self._error = self._error or error
            note_throttled(entry, error, (wish.item for wish in wanted.keys[count:]))
        wanted.unprocessed.update(wish.position for wish in wanted.keys[count:])
        return wanted.keys[:count]

    def _reads(
        self,
        strong: bool,
        size_max: int,
        entry: TableEntry,
        group: int,
        wishes: list[_Wish],
        before: GroupRequest | None,
    ) -> Iterator[tuple[GetEach, list[_Wish]]]:
        del before
        call, client = self._call, entry.cluster.client
        keys = [wish.key for wish in wishes]
        yield (
            GetEach(
                client.next_id(),
                group,
                keys,
                strong,
                size_max,
                call.timeout_ms,
                answer_max=call.answer_max(client),
                attributes=[wish.attributes for wish in wishes],
            ),
            wishes,
        )

    def _answered(
        self,
        wanted: _Wanted,
        entry: TableEntry,
        wishes: list[_Wish],
        _request: GroupRequest,
        outcome: Answer | DynamoDBError,
    ) -> None:
        """Process the answer of one partition."""
        if isinstance(outcome, DynamoDBError):
            if not outcome.retryable:
                raise outcome
            self._error = outcome
            if isinstance(outcome, OverloadError):
                self._busy.append(entry)
            note_throttled(entry, outcome, (wish.item for wish in wishes))
            wanted.unprocessed.update(wish.position for wish in wishes)
        else:
            assert isinstance(outcome, Values)
            strong, projection, found = (
                wanted.asked.ConsistentRead is True,
                wanted.projection,
                wanted.found,
            )
            units, size, is_watched = 0.0, self._size, entry.usage.is_watched
            for wish, value in zip(wishes, outcome.values, strict=False):
                body, item_size = (None, 0) if value is None else unpack_item(value)
                if size + item_size > BATCH_SIZE_BYTES_MAX:
                    wanted.unprocessed.add(wish.position)
                    continue
                size += item_size
                units += read_units(item_size, strong)
                if is_watched:
                    note_read(entry, wish.item, read_units(item_size, strong))
                wanted.is_read = True
                if body is not None:
                    if projection is not None:
                        body = project(projection, body)
                    found[wish.position] = body
            self._size = size
            entry.usage.reads.used += units
            self._call.context.read_units += units
            wanted.units += units
            if left := wishes[len(outcome.values) :]:
                self._rests.append(_Rest(wanted, entry, left))
        self._left -= len(wishes)
        if self._left:
            return
        if self._rests:
            self._make_room()
        else:
            self._finish()

    def _make_room(self) -> None:
        """Request what was left out, as far as the budget allows.

        Wait for budget only if there are no results yet.
        """
        needed = sum(rest.room for rest in self._rests)
        most = min(needed, BATCH_SIZE_BYTES_MAX - self._size, _BUDGET_MAX - self._reserved)
        has_place = most >= ITEM_SIZE_BYTES_MAX
        room = self._call.take_budget(ITEM_SIZE_BYTES_MAX, most) if has_place else 0
        if room or any(wanted.is_read for wanted in self._tables):
            self._read_rests(room)
        else:
            first = self._rests[0].room
            self._call.wait_for_budget(first, partial(self._read_rests, first))

    def _read_rests(self, room: int) -> None:
        """Request as much as the reserved budget allows. The rest stays unprocessed."""
        self._reserved += room
        rests, self._rests = self._rests, []
        asked = []
        for rest in rests:
            if room < ITEM_SIZE_BYTES_MAX:
                rest.wanted.unprocessed.update(wish.position for wish in rest.wishes)
            else:
                asked.append((rest, min(rest.room, room)))
                room -= rest.room
        self._left = sum(len(rest.wishes) for rest, _ in asked)
        if not asked:
            self._finish()
        for rest, size in asked:
            size_max = max(size - ITEM_SIZE_BYTES_MAX, 1)
            self._read(rest.wanted, rest.entry, rest.wishes, size_max)

    def _finish(self) -> None:
        tables = self._tables
        if self._error is not None and not any(wanted.is_read for wanted in tables):
            self._call.fail(self._error)
            return
        count_overload(self._call, self._busy)
        # (Joined once: there may be much of it.)
        parts = [b'{"Responses":{']
        for number, wanted in enumerate(tables):
            parts += (b"," if number else b"", _encode(wanted.reference), b":[")
            for body in filter(None, wanted.found):
                parts += (body, b",")
            if parts[-1] == b",":
                parts.pop()
            parts.append(b"]")
        unprocessed: dict[str, Any] = {
            wanted.reference: msgspec.structs.replace(
                wanted.asked, Keys=[wanted.asked.Keys[i] for i in sorted(wanted.unprocessed)]
            )
            for wanted in tables
            if wanted.unprocessed
        }
        capacity = consumed_capacities(
            self._show, [(wanted.reference, wanted.units) for wanted in tables if wanted.is_read]
        )
        parts += (
            b'},"UnprocessedKeys":',
            _encode(unprocessed),
            b"," if capacity else b"",
            capacity,
            b"}",
        )
        self._call.succeed(b"".join(parts))
