"""What a request reads or writes: tables, indexes and items, for PartiQL too."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from datamodel.api.operations import BY_NAME, Access, Service
from datamodel.api.shapes import decode_request
from datamodel.errors import DynamoDBError
from datamodel.expressions import (
    bind_to_index,
    bind_to_key,
    parse_key_expression,
    read_placeholders,
)
from datamodel.items.items import Item, normalise_item
from datamodel.partiql import (
    Insert,
    Select,
    plan_keys,
    prepare_parameters,
    prepare_transacted,
    split_key,
)
from router.context import Services
from router.items.legacy_parameters import key_conditions
from router.paging.index_reads import read_target
from router.routing.partition_map import TableEntry
from runtime.streams.stream_ids import decode_iterator

DATA_OPERATIONS: Final = frozenset(
    name
    for name, operation in BY_NAME.items()
    if operation.service is Service.DYNAMODB and operation.access is not Access.MANAGE
)
"""The operations that read or write items."""
BATCHES: Final = frozenset(("BatchGetItem", "BatchWriteItem", "BatchExecuteStatement"))
TRANSACTIONS: Final = frozenset(("TransactGetItems", "TransactWriteItems", "ExecuteTransaction"))


@dataclass(slots=True)
class Target:
    """One part of a request: an item, a page of items, or a table as a whole.

    Attributes:
        table: The table's name; empty if the request names none.
        index: The index that is read.
        is_write: Whether the part writes, or checks a condition for a write.
        is_consistent: Whether it asks for a strongly consistent read.
        is_scan: Whether it reads without a partition key.
        keys: The key or item that it names, or the partition keys that it queries. Values are normalised.
        position: Its place in a batch or transaction, counted through all tables.
    """

    table: str
    index: str | None = None
    is_write: bool = False
    is_consistent: bool = False
    is_scan: bool = False
    keys: list[Item] = field(default_factory=list)
    position: int = 0


def table_name(reference: str) -> str:
    """The name of a table, from that name or from the ARN of the table, an index or a stream."""
    return reference.split("/", 2)[1] if "/" in reference else reference


def tables_of(operation: str, body: bytes, services: Services) -> list[Target]:
    """Return what `targets_of` does, but without keys and positions where these take work to find."""
    known = BY_NAME.get(operation)
    if known is None or known.service is Service.AUTO_SCALING:
        return []
    try:
        request: Any = decode_request(operation, body)
        if known.access is Access.STATEMENT:
            return list(_statements(operation, request, services))
        if operation == "GetRecords":
            table_id = decode_iterator(request.ShardIterator, now_ms=0).table_id
            streams = services.catalog.view.streams.values()
            return [Target(row.table_name) for row in streams if row.table_id == table_id]
    except DynamoDBError:
        return []
    return [Target(table_name(table), index) for table, index in known.names(request) if table]


def targets_of(operation: str, body: bytes, services: Services) -> list[Target]:
    """The parts of a request, in its order. A request on items must have passed validation."""
    if operation not in DATA_OPERATIONS:
        return tables_of(operation, body, services) or [Target("")]
    request = decode_request(operation, body)
    if BY_NAME[operation].access is Access.STATEMENT:
        return list(_statements(operation, request, services))
    targets = list(_parts(operation, request, services))
    for position, target in enumerate(targets):
        target.position = position
        target.is_write = BY_NAME[operation].access is Access.WRITE
    return targets


def _parts(operation: str, request: Any, services: Services) -> Iterator[Target]:
    match operation:
        case "BatchGetItem":
            for table, wanted in request.RequestItems.items():
                for key in wanted.Keys:
                    yield _target(table, wanted, key)
        case "BatchWriteItem":
            for table, writes in request.RequestItems.items():
                for write in writes:
                    yield _target(table, write.PutRequest or write.DeleteRequest)
        case "TransactGetItems":
            for each in request.TransactItems:
                yield _target(each.Get.TableName, each.Get)
        case "TransactWriteItems":
            for each in request.TransactItems:
                action = each.Put or each.Update or each.Delete or each.ConditionCheck
                yield _target(action.TableName, action)
        case _:
            target = _target(request.TableName, request)
            if operation == "Query" and (entry := services.tables.get(target.table)):
                target.keys = _queried_partition(request, entry)
            yield target


def _target(table: str, part: Any, key: object = None) -> Target:
    key = key or getattr(part, "Key", None) or getattr(part, "Item", None)
    return Target(
        table_name(table),
        getattr(part, "IndexName", None),
        is_consistent=getattr(part, "ConsistentRead", None) is True,
        keys=[normalise_item(key)[0]] if key else [],
    )


def _queried_partition(request: Any, entry: TableEntry) -> list[Item]:
    read = read_target(entry, request.IndexName)
    if read is None:
        return []
    if request.KeyConditionExpression is None:
        terms = key_conditions(request.KeyConditions)
    else:
        names = request.ExpressionAttributeNames
        values = read_placeholders(names, request.ExpressionAttributeValues)
        terms = parse_key_expression(request.KeyConditionExpression, names).terms(values)
    if read.global_index is not None:
        found = bind_to_index(terms, read.global_index).partition_values
    else:
        found = (bind_to_key(terms, read.schema).partition_value,)
    return [{name: value for (name, _), value in zip(read.partition_keys, found, strict=True)}]


def _statements(operation: str, request: Any, services: Services) -> Iterator[Target]:
    match operation:
        case "BatchExecuteStatement":
            members = request.Statements
        case "ExecuteTransaction":
            members = request.TransactStatements
        case _:
            members = [request]
    for position, member in enumerate(members):
        with suppress(DynamoDBError):  # an invalid statement touches nothing
            target = _statement(member, services)
            target.position = position
            # Batches and transactions refuse a statement that would scan.
            target.is_scan &= operation == "ExecuteStatement"
            yield target


def _statement(member: Any, services: Services) -> Target:
    statement = prepare_transacted(member.Statement, lambda: prepare_parameters(member.Parameters))
    target = _target(statement.table, member)
    entry = services.tables.get(target.table)
    if isinstance(statement, Select):
        target.index = statement.index
        if entry is not None and (read := read_target(entry, statement.index)) is not None:
            plan = plan_keys(statement.where, read.schema, read.part, read.number)
            target.is_scan = plan.is_scan
            target.keys = [{read.schema.partition_name: value} for value in plan.partition_values]
            with suppress(DynamoDBError):  # it need not name a whole key
                target.keys = [split_key(statement.where, read.schema)[0]]
        return target
    target.is_write = True
    if isinstance(statement, Insert):
        target.keys = [dict(statement.item)]
    elif entry is not None:
        target.keys = [split_key(statement.where, entry.schema)[0]]
    return target
