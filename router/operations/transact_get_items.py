"""TransactGetItems: up to 100 items of any tables as they were together at one moment."""

from datamodel.api.requests.transactions import Get, TransactGetItemsInput
from datamodel.expressions import check_scalar_keys
from datamodel.items.items import Item, normalise_item
from datamodel.items.key_encoding import check_key, check_partition_value
from router.call import Call
from router.items.projections import project, read_projection_expression
from router.routing.partition_map import TableEntry
from router.transactions.reads import TransactedRead, read_transacted


def handle(request: TransactGetItemsInput, call: Call) -> None:
    """Check what needs no table, get by get: the first fault counts. Then read."""
    reads = [_read(each.Get) for each in request.TransactItems]
    read_transacted(call, reads, request.ReturnConsumedCapacity)


def _read(asked: Get) -> TransactedRead:
    projection = read_projection_expression(
        asked.ProjectionExpression, asked.ExpressionAttributeNames
    )
    key, _ = normalise_item(asked.Key)

    def find_key(entry: TableEntry) -> Item:
        schema = entry.schema
        partition = key.get(schema.partition_name, {})
        if len(key) == len(schema.names) and schema.partition_type in partition:
            check_partition_value(schema.partition_name, partition)  # before the sort key's type
        check_key(schema, key)
        if projection is not None:
            check_scalar_keys(projection.nested_attributes, entry.schema.names)
        return key

    def show(body: bytes) -> bytes | None:
        if projection is None:
            return body
        shown = project(projection, body)
        return None if shown == b"{}" else shown  # (GetItem gives an empty item)

    return TransactedRead(asked.TableName, find_key, show)
