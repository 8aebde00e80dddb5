"""GetItem: one item by its key."""

from datamodel.api.requests.items import GetItemInput
from datamodel.expressions import Projection
from datamodel.items.items import Item, encode_item, normalise_item
from datamodel.items.key_encoding import check_key, encode_key
from proto.wire.items import unpack_item
from proto.wire.messages import Answer, Get, Value
from router.admission.capacity import consumed_capacity, read_units
from router.context import Call
from router.items.projections import check_projection_parameters, project, read_projection
from router.measuring.events import contributor
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_table


def handle(request: GetItemInput, call: Call) -> None:
    """Read the item; strongly from the leader, else from the nearest replica.

    Without a projection the stored bytes go into the answer as they are.
    """
    if (
        request.ProjectionExpression is None
        and request.AttributesToGet is None
        and request.ExpressionAttributeNames is None
    ):
        read = _ItemRead(call, request, normalise_item(request.Key)[0], None)
    else:
        check_projection_parameters(request)
        key, _ = normalise_item(request.Key)
        read = _ItemRead(call, request, key, read_projection(request))
    open_table(call, request.TableName, read.send)


class _ItemRead:
    """A read of one item until its answer."""

    __slots__ = ("_call", "_key", "_projection", "_request", "_strong")

    def __init__(
        self, call: Call, request: GetItemInput, key: Item, projection: Projection | None
    ) -> None:
        self._call = call
        self._request = request
        self._key = key
        self._projection = projection
        self._strong = request.ConsistentRead is True

    def send(self, entry: TableEntry) -> None:
        """Send the read to the partition that owns its key."""
        self._call.ask(entry, self._make, self._done, self._strong)

    def _make(self, entry: TableEntry) -> Get:
        call, key, schema = self._call, self._key, entry.schema
        check_key(schema, key)
        if self._projection is not None:
            entry.check_scalar_keys(self._projection.nested_attributes)
        encoded = encode_key(entry.table_id, schema, key)
        usage = entry.usage
        if usage.is_watched:
            call.watched = entry, contributor(schema, key), 0
        reads = usage.reads
        if reads.used >= reads.stop:
            call.services.throughput.check(entry, reads)
        client = entry.cluster.client
        return Get(
            client.next_id(),
            entry.group_of(encoded),
            encoded,
            self._strong,
            call.timeout_ms,
            answer_max=call.answer_max(client),
            attributes=encode_item(key),
        )

    def _done(self, entry: TableEntry, answer: Answer) -> None:
        assert isinstance(answer, Value)
        body, size = (None, 0) if answer.value is None else unpack_item(answer.value)
        units = read_units(size, self._strong)
        entry.usage.reads.used += units
        call = self._call
        call.context.read_units += units
        if call.watched is not None:
            tally = entry.usage.tally  # `events.note_read`, without a call
            if tally is not None and tally.accessed is not None:
                tally.accessed[units].append(call.watched[1])
        if body is None:
            item = b""
        elif self._projection is None:
            item = b'"Item":' + body
        else:
            item = b'"Item":' + project(self._projection, body)
        show = self._request.ReturnConsumedCapacity
        if show is not None:
            capacity = consumed_capacity(show, self._request.TableName, units)
            if capacity:
                item = capacity if not item else item + b"," + capacity
        call.succeed(b"{%b}" % item)
