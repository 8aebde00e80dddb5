"""The operation and the members of a step's first request."""

from random import Random
from typing import Any

from tests.model.notations import expressions, legacy
from tests.model.notations.partiql import statement_of
from tests.model.notations.syntax import Inexpressible, require
from tests.model.reference.expressions import attributes_of, terms_of
from tests.model.reference.steps import (
    BATCH,
    DAX,
    EXPRESSIONS,
    LEGACY,
    PARTIQL,
    SINGLE,
    TRANSACTION,
    Get,
    Gets,
    Read,
    Route,
    Write,
    Writes,
)
from tests.model.reference.tables import Index, Table

Members = dict[str, Any]
Request = tuple[str, Members]

_KEY_OPERATORS = ("=", "<", "<=", ">", ">=", "BETWEEN", "begins_with")


def request_of(step: Writes | Gets | Read) -> Request:
    """Return the request of a step. Raises `Inexpressible`."""
    require(step.route.transport != DAX or step.route.notation == EXPRESSIONS)
    if isinstance(step, Read):
        return _select(step) if step.route.notation == PARTIQL else _query_or_scan(step)
    if step.route.notation == PARTIQL:
        return _statements(step)
    require(step.grouping != TRANSACTION or step.route.notation != LEGACY)
    return _writes(step) if isinstance(step, Writes) else _gets(step)


def is_expressible(step: Writes | Gets | Read) -> bool:
    try:
        request_of(step)
    except Inexpressible:
        return False
    return True


def _given(**members: Any) -> Members:
    return {name: value for name, value in members.items() if value}


def _trees(route: Route, **trees: Any) -> Members:
    if route.transport == DAX:
        return _given(**trees)  # its protocol carries trees, not text
    notation = legacy if route.notation == LEGACY else expressions
    return notation.members_of(_given(**trees), Random(route.style))


def _on_failure(write: Write) -> Members:
    return _given(ReturnValuesOnConditionCheckFailure=write.returns_old_on_failure and "ALL_OLD")


def _target(write: Write) -> Members:
    return {"Item" if write.kind == "Put" else "Key": write.item}


def _write(write: Write, route: Route) -> Members:
    trees = _trees(route, ConditionExpression=write.condition, UpdateExpression=write.actions)
    return {"TableName": write.table.name} | _target(write) | trees | _on_failure(write)


def _writes(step: Writes) -> Request:
    if step.grouping == SINGLE:
        (write,) = step.parts
        require(step.route.transport != DAX or not write.returns_old_on_failure)
        returns = _given(ReturnValues=write.returns != "NONE" and write.returns)
        return f"{write.kind}Item", _write(write, step.route) | returns
    if step.grouping == TRANSACTION:
        require(all(write.actions for write in step.parts if write.kind == "Update"))
        actions = [{write.kind: _write(write, step.route)} for write in step.parts]
        return "TransactWriteItems", _given(TransactItems=actions, ClientRequestToken=step.token)
    tables: Members = {}
    for write in step.parts:
        require(write.kind != "Update" and not write.condition)
        tables.setdefault(write.table.name, []).append({f"{write.kind}Request": _target(write)})
    return "BatchWriteItem", {"RequestItems": tables}


def _gets(step: Gets) -> Request:
    def projection(get: Get) -> Members:
        return _trees(step.route, ProjectionExpression=get.projection)

    consistency = _given(ConsistentRead=step.is_strong)
    if step.grouping == BATCH:
        tables = {
            get.table.name: {"Keys": []} | projection(get) | consistency for get in step.parts
        }
        require(len({(get.table, get.projection) for get in step.parts}) == len(tables))
        for get in step.parts:
            tables[get.table.name]["Keys"].append(get.key)
        return "BatchGetItem", {"RequestItems": tables}
    gets = [{"TableName": get.table.name, "Key": get.key} | projection(get) for get in step.parts]
    if step.grouping == SINGLE:
        return "GetItem", gets[0] | consistency
    return "TransactGetItems", {"TransactItems": [{"Get": get} for get in gets]}


def _statements(step: Writes | Gets) -> Request:
    def options(part: Write | Get) -> Members:
        if isinstance(part, Write):
            return _on_failure(part)
        return _given(ConsistentRead=step.is_strong and step.grouping != TRANSACTION)

    style = Random(step.route.style)
    statements = [statement_of(part, style) | options(part) for part in step.parts]
    if step.grouping == SINGLE:
        return "ExecuteStatement", statements[0]
    if step.grouping == BATCH:
        require(len(statements) <= 25)
        return "BatchExecuteStatement", {"Statements": statements}
    token = isinstance(step, Writes) and step.token
    return "ExecuteTransaction", _given(TransactStatements=statements, ClientRequestToken=token)


def _select(read: Read) -> Request:
    statement = statement_of(read, Random(read.route.style))
    return "ExecuteStatement", statement | _given(ConsistentRead=read.is_strong)


def _query_or_scan(read: Read) -> Request:
    require(not read.partition_order)
    members = _given(
        TableName=read.table.name,
        IndexName=read.index.name,
        Select=read.select,
        ConsistentRead=read.is_strong,
        TotalSegments=read.segments,
    ) | _trees(
        read.route,
        KeyConditionExpression=read.keys,
        FilterExpression=read.filter,
        ProjectionExpression=read.projection,
    )
    if read.keys is None:
        return "Scan", members
    terms = terms_of("AND", read.keys)
    require(all(term.name in _KEY_OPERATORS for term in terms))
    require(len(attributes_of(read.keys)) == len(terms))
    require(attributes_of(read.filter).isdisjoint(read.index.keys))
    return "Query", members | {"ScanIndexForward": not read.is_descending}


def table_definition(table: Table, units_min: int) -> Members:
    """Return the members of CreateTable. A provisioned table gets at least `units_min` units."""
    units = dict.fromkeys(("ReadCapacityUnits", "WriteCapacityUnits"), max(table.units, units_min))
    throughput = _given(ProvisionedThroughput=table.units and units)
    return throughput | _given(
        TableName=table.name,
        KeySchema=_key_schema(table.primary),
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": kind} for name, kind in table.types.items()
        ],
        LocalSecondaryIndexes=[_index(each) for each in table.secondary if not each.is_global],
        GlobalSecondaryIndexes=[
            _index(each) | throughput for each in table.secondary if each.is_global
        ],
        BillingMode="PROVISIONED" if table.units else "PAY_PER_REQUEST",
        StreamSpecification=table.stream
        and {"StreamEnabled": True, "StreamViewType": table.stream},
        Tags=[{"Key": "quorate:partitions", "Value": str(table.partitions)}],
    )


def _key_schema(index: Index) -> list[Members]:
    return [
        {"AttributeName": name, "KeyType": "RANGE" if name in index.sort else "HASH"}
        for name in index.keys
    ]


def _index(index: Index) -> Members:
    kind = {None: "ALL", (): "KEYS_ONLY"}.get(index.included, "INCLUDE")
    projection = _given(ProjectionType=kind, NonKeyAttributes=index.included)
    return {"IndexName": index.name, "KeySchema": _key_schema(index), "Projection": projection}
