"""BatchWriteItem: up to 25 puts and deletes in one or more tables, each by itself; one message for each partition.

Not atomic and in no order. An unprocessed write may have been done, or may be done later, since those whose
outcome is unknown are among them. Sending it again is right in either case. The answer then has the member
`QuorateOutcomeUnknown`, which SDKs ignore. DAX and `quorate copy --follow` must tell such writes from throttled
ones.

A batch of more than `WAVE_BYTES_MAX` is sent in waves. Links and logs keep their order, so another client's request
waits behind one wave instead of the whole batch.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeAlias

import msgspec

from datamodel.api.requests.items import BatchWriteItemInput, WriteRequest
from datamodel.errors import DynamoDBError, OverloadError, ValidationError, error_for_code
from datamodel.items.encoded_items import encode_as_sent
from datamodel.items.items import (
    ReadOnlyItem,
    check_item_size,
    encode_item,
    normalise_item,
    normalise_read_only,
)
from datamodel.items.key_encoding import KEY_MISMATCH, KeySchema, check_key, encode_key, key_of
from datamodel.limits import BATCH_WRITE_ACTIONS_MAX
from proto.wire.messages import DELETE, PUT, Action, ActionResult, Answer, Write, Written
from router.admission.answer_budget import WRITE_BYTES_MAX
from router.admission.capacity import IndexName, consumed_capacities, write_units
from router.admission.full_tables import check_adds_nothing
from router.call import Call
from router.items.batches import DUPLICATE_KEYS, Share, count_overload
from router.items.write_path import SIZE, collection_metrics, index_units, note_write
from router.measuring.events import LARGE_UNITS, note_throttled, note_written
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_tables
from runtime.cluster.groups import GroupRequest

PIECE_BYTES_MAX: Final = 1 << 20
"""Maximum bytes of bodies in one message. They must fit one log entry, and not keep others waiting for long."""
WAVE_BYTES_MAX: Final = WRITE_BYTES_MAX
"""Maximum bytes of bodies that a batch sends at a time. A larger item is a wave by itself."""
WAVE_WAIT_SHARE: Final = 0.01
"""A wave waits for earlier ones for at most this share of the time until the deadline (50 ms of 5 s).
Then it is sent anyway, because a partition that is down must not hold up the others."""

_encode = msgspec.json.encode


@dataclass(slots=True)
class _Change:
    """One put or delete.

    Attributes:
        asked: That part of the request.
        item: The normal item to put, or the key to delete.
        body: `item` as JSON.
        size: The item's size in bytes, 0 for a delete.
        is_put: Whether it is a put.
        is_unprocessed: Whether it was refused for now, or its outcome is unknown.
        collection: JSON of its partition key once it is done, if metrics are asked for.
        key: Its keyspace key.
        action: What its partition is asked to do.
    """

    asked: WriteRequest
    item: ReadOnlyItem
    body: bytes
    size: int
    is_put: bool
    is_unprocessed: bool = False
    collection: bytes | None = None
    key: bytes = b""
    action: Action = field(init=False)

    def _item_key(self, schema: KeySchema) -> ReadOnlyItem:
        """Return the key of the item that this change writes.

        Raises:
            ValidationError: It does not fit the schema.
        """
        key = self.item
        if self.is_put:
            try:
                key = key_of(schema, key)
            except KeyError:
                raise ValidationError(KEY_MISMATCH) from None
        check_key(schema, key)
        return key

    def prepare(self, entry: TableEntry) -> None:
        """Check the change against the table, and build its action.

        Raises:
            ValidationError: It does not fit the table.
        """
        check_item_size(self.size)
        self.key = encode_key(entry.table_id, entry.schema, self._item_key(entry.schema))
        if self.is_put:
            entry.check_indexed(self.item)
        self.action = Action(PUT if self.is_put else DELETE, self.key, self.body, self.size)


@dataclass(slots=True)
class _Wanted:
    """The writes that a batch requests of one table, under the name that the client gave, and their results.

    `collections` are the metrics of item collections that changed, by the JSON of their partition keys.
    """

    reference: str
    changes: list[_Change]
    units: float = 0.0
    is_written: bool = False
    index_units: dict[IndexName, float] = field(default_factory=dict)
    collections: dict[bytes, bytes] = field(default_factory=dict)

    def metrics_in_order(self) -> list[bytes]:
        """Metrics of collections, each once, in the order of the request, not of the answers."""
        names = dict.fromkeys(change.collection for change in self.changes)
        return [self.collections[name] for name in names if name is not None]


_Wave: TypeAlias = list[tuple[_Wanted, TableEntry, list[_Change]]]
"""Changes that are sent together, by table."""


def handle(request: BatchWriteItemInput, call: Call) -> None:
    """Check everything that needs no table, find the tables, write."""
    if not request.RequestItems:
        raise ValidationError("The requestItems parameter is required for BatchWriteItem")
    count = 0
    tables = []
    for reference, requests in request.RequestItems.items():
        changes = []
        # The service's text; it means a request with neither or both of a put and a delete.
        if any((asked.PutRequest is None) is (asked.DeleteRequest is None) for asked in requests):
            raise ValidationError(
                "Supplied AttributeValue has more than one datatypes set, "
                "must contain exactly one of the supported datatypes"
            )
        for asked in requests:
            changes.append(_change(asked))
            count += 1
            if count > BATCH_WRITE_ACTIONS_MAX:
                raise ValidationError("Too many items requested for the BatchWriteItem call")
        tables.append(_Wanted(reference, changes))
    batch = _Batch(
        call,
        request.ReturnConsumedCapacity,
        tables,
        shows_collections=request.ReturnItemCollectionMetrics == SIZE,
    )
    open_tables(call, list(request.RequestItems), batch.start)


def _change(asked: WriteRequest) -> _Change:
    if asked.PutRequest is not None:
        item, size = normalise_read_only(asked.PutRequest.Item)
        return _Change(asked, item, encode_item(item), size, is_put=True)
    assert asked.DeleteRequest is not None, "checked before"
    key, _ = normalise_item(asked.DeleteRequest.Key)
    return _Change(asked, key, encode_item(key), 0, is_put=False)


def _prepare(entry: TableEntry, change: _Change) -> None:
    change.prepare(entry)


def _pieces(entry: TableEntry, changes: list[_Change]) -> list[list[_Change]]:
    """Changes of one partition, cut into what goes into one log entry."""
    if entry.local_indexes:  # each changes what the next one finds
        return [[change] for change in changes]
    pieces: list[list[_Change]] = [[]]
    size = 0
    for change in changes:
        size += len(change.body)
        if size > PIECE_BYTES_MAX and pieces[-1]:
            pieces.append([])
            size = len(change.body)
        pieces[-1].append(change)
    return pieces


def _waves(whole: _Wave) -> list[_Wave]:
    """Cut a batch into waves, in the order of the request."""
    waves: list[_Wave] = [[]]
    size = 0
    for wanted, entry, changes in whole:
        for change in changes:
            size += len(change.body)
            if size > WAVE_BYTES_MAX and waves[-1]:
                waves.append([])
                size = len(change.body)
            wave = waves[-1]
            if not wave or wave[-1][0] is not wanted:
                wave.append((wanted, entry, []))
            wave[-1][2].append(change)
    return waves


class _Batch:
    """A batch under way. `_left` counts the changes that were sent and not answered; `_waves` are still to send."""

    __slots__ = (
        "_busy",
        "_call",
        "_error",
        "_left",
        "_show",
        "_shows_collections",
        "_tables",
        "_waves",
    )

    def __init__(
        self, call: Call, show: str | None, tables: list[_Wanted], *, shows_collections: bool
    ) -> None:
        self._call = call
        self._shows_collections = shows_collections
        self._show = show
        self._tables = tables
        self._left = 0
        self._waves: list[_Wave] = []
        self._error: DynamoDBError | None = None
        self._busy: list[TableEntry] = []

    def start(self, entries: Sequence[TableEntry]) -> None:
        """Check against the tables, then write."""
        seen_in: dict[str, set[bytes]] = {}  # by table: two clusters may have the same keys
        for wanted, entry in zip(self._tables, entries, strict=True):
            seen = seen_in.setdefault(entry.name, set())
            for change in wanted.changes:
                change.prepare(entry)
                if change.key in seen:
                    raise ValidationError(DUPLICATE_KEYS)
                seen.add(change.key)
            if entry.why_full:
                for change in wanted.changes:
                    check_adds_nothing(entry, change.action)
        admitted = [self._admit(*each) for each in zip(self._tables, entries, strict=True)]
        if not any(admitted):
            self._finish()
            return
        size = sum(len(change.body) for changes in admitted for change in changes)
        whole = list(zip(self._tables, entries, admitted, strict=True))
        self._waves = _waves(whole) if size > WAVE_BYTES_MAX else [whole]
        self._call.wait_to_write(size, self._send_wave)

    def _send_wave(self) -> None:
        call = self._call
        wave = self._waves.pop(0)
        unsent = len(self._waves)
        for _, _, changes in wave:  # counted first: an answer may come before `send` returns
            self._left += len(changes)
        for wanted, entry, changes in wave:
            done = partial(self._answered, wanted)
            Share(call, _prepare, self._writes, done).send(entry, changes)
        if unsent:
            wait_s = call.timeout_ms / 1000 * WAVE_WAIT_SHARE
            go_on = partial(call.guard(self._stop_waiting), unsent)
            call.services.client.call_later(wait_s, go_on)

    def _stop_waiting(self, unsent: int) -> None:
        """Send the next wave, unless answers have done so since `unsent` waves were left."""
        if self._call.is_open and len(self._waves) == unsent:
            self._send_wave()

    def _admit(self, wanted: _Wanted, entry: TableEntry) -> list[_Change]:
        """The changes that the table, and its indexes, have throughput for."""
        count, error = self._call.services.throughput.admit_some(
            entry, len(wanted.changes), 1.0, is_write=True
        )
        for change in wanted.changes[count:]:
            assert error is not None, "says why"
            self._failed(change, error)
            note_throttled(entry, error, (change.item,))
        return wanted.changes[:count]

    def _writes(
        self, entry: TableEntry, group: int, changes: list[_Change], before: GroupRequest | None
    ) -> Iterator[tuple[Write, list[_Change]]]:
        """The writes that do these changes, all in one partition."""
        client = entry.cluster.client
        pieces = _pieces(entry, changes)
        for piece in pieces:
            # What was asked for before may have been done all the same, and a part of the old partition knows it.
            if isinstance(before, Write) and len(pieces) == 1:
                request_id = before.request_id
            else:
                request_id = client.next_request_id()
            actions = [change.action for change in piece]
            write = Write(
                client.next_id(),
                group,
                request_id,
                actions,
                self._call.timeout_ms,
                entry.local_indexes,
                each=len(actions) > 1,
            )
            yield write, piece

    def _answered(
        self,
        wanted: _Wanted,
        entry: TableEntry,
        changes: list[_Change],
        request: GroupRequest,
        outcome: Answer | DynamoDBError,
    ) -> None:
        """Process one partition's answer to some changes."""
        if isinstance(outcome, DynamoDBError):
            if isinstance(outcome, OverloadError):
                self._busy.append(entry)
            note_throttled(entry, outcome, (change.item for change in changes))
            for change in changes:
                self._failed(change, outcome)
        else:
            assert isinstance(outcome, Written)
            note_write(entry, request.group, outcome)
            reasons = outcome.reasons
            for position, (change, result) in enumerate(zip(changes, outcome.results, strict=True)):
                if reasons and reasons[position].code != "None":
                    reason = reasons[position]
                    self._failed(change, error_for_code(reason.code, reason.message))
                else:
                    self._written(wanted, change, entry, result)
        self._left -= len(changes)
        if self._left:
            return
        if self._waves:
            self._send_wave()
        else:
            self._finish()

    def _failed(self, change: _Change, error: DynamoDBError) -> None:
        if not error.retryable:
            raise error
        # An unknown outcome is worse than a write that was not done, so it decides the error.
        if self._error is None or error.http_status == 500:
            self._error = error
        change.is_unprocessed = True

    def _written(
        self, wanted: _Wanted, change: _Change, entry: TableEntry, result: ActionResult
    ) -> None:
        units = write_units(result.old_size, result.new_size)
        wanted.units += units
        wanted.is_written = True
        if result.index_units or result.global_units:
            self._call.context.write_units += entry.charge_write(units, result)
            for name, consumed in index_units(entry, result):
                wanted.index_units[name] = wanted.index_units.get(name, 0.0) + consumed
        else:
            entry.usage.writes.used += units
            self._call.context.write_units += units
        if entry.usage.is_watched or units > LARGE_UNITS:
            note_written(entry, change.item, units, result)
        if self._shows_collections and result.collection_size is not None:
            partition_name = entry.schema.partition_name
            key = {partition_name: change.item[partition_name]}
            change.collection = _encode(key)
            wanted.collections[change.collection] = collection_metrics(key, result.collection_size)

    def _finish(self) -> None:
        tables = self._tables
        if self._error is not None and not any(wanted.is_written for wanted in tables):
            self._call.fail(self._error)
            return
        count_overload(self._call, self._busy)
        unprocessed = {
            wanted.reference: left
            for wanted in tables
            if (left := [change.asked for change in wanted.changes if change.is_unprocessed])
        }
        capacity = consumed_capacities(
            self._show,
            [(wanted.reference, wanted.units) for wanted in tables if wanted.is_written],
            {wanted.reference: wanted.index_units for wanted in tables},
        )
        members = [b'"UnprocessedItems":' + encode_as_sent(unprocessed)]
        is_unknown = self._error is not None and self._error.http_status == 500
        if (
            is_unknown and self._call.context.transport != "gRPC"
        ):  # whose messages have fixed fields
            members.append(b'"QuorateOutcomeUnknown":true')
        if capacity:
            members.append(capacity)
        collections = b",".join(
            b"%b:[%b]" % (_encode(wanted.reference), b",".join(wanted.metrics_in_order()))
            for wanted in tables
            if wanted.collections
        )
        if self._shows_collections:
            members.append(b'"ItemCollectionMetrics":{%b}' % collections)
        self._call.succeed(b"{%b}" % b",".join(members))
