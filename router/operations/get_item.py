"""GetItem: one item by its key."""

import msgspec

from datamodel.api.requests.items import GetItemInput
from datamodel.expressions import Projection, check_scalar_keys
from datamodel.items.items import Item, encode_item, normalise_item
from datamodel.items.key_encoding import check_key, encode_key
from proto.wire.items import view_item
from proto.wire.messages import Answer, Get, Value
from router.admission.capacity import consumed_capacity, read_units
from router.call import Call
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
        key, projection = normalise_item(request.Key)[0], None
    else:
        check_projection_parameters(request)
        key, projection = normalise_item(request.Key)[0], read_projection(request)
    read = _ItemRead(call, request, key, projection, request.ConsistentRead is True)
    open_table(call, request.TableName, read.send)


class _ItemRead(msgspec.Struct):
    """A read of one item until its answer."""

    call: Call
    request: GetItemInput
    key: Item
    projection: Projection | None
    strong: bool

    def send(self, entry: TableEntry) -> None:
        """Send the read to the partition that owns its key."""
        self.call.ask(entry, self._make, self._done, self.strong)

    def _make(self, entry: TableEntry) -> Get:
        call, key, schema = self.call, self.key, entry.schema
        check_key(schema, key)
        if self.projection is not None:
            check_scalar_keys(self.projection.nested_attributes, entry.schema.names)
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
            self.strong,
            call.timeout_ms,
            answer_max=call.answer_max(client),
            attributes=encode_item(key),
        )

    def _done(self, entry: TableEntry, answer: Answer) -> None:
        assert isinstance(answer, Value)
        body, size = (None, 0) if answer.value is None else view_item(answer.value)
        units = read_units(size, self.strong)
        entry.usage.reads.used += units
        call = self.call
        call.context.read_units += units
        if call.watched is not None:
            tally = entry.usage.tally  # `events.note_read`, without a call
            if tally is not None and tally.accessed is not None:
                tally.accessed[units].append(call.watched[1])
        show = self.request.ReturnConsumedCapacity
        capacity = b"" if show is None else consumed_capacity(show, self.request.TableName, units)
        if body is None:
            call.succeed(b"{%b}" % capacity)
            return
        item = body if self.projection is None else project(self.projection, bytes(body))
        call.succeed(b"".join((b'{"Item":', item, capacity and b"," + capacity, b"}")))
