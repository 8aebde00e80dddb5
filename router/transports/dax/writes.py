"""DAX's writing operations.

The table is written first, and the item cache is updated before the client is answered.
"""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final

from datamodel.errors import (
    DynamoDBError,
    InternalServerError,
    OverloadError,
    ServiceUnavailableError,
)
from datamodel.items.items import encode_item
from router.access.authorisation import is_checked
from router.transports.dax.cache import Entry, Flight
from router.transports.dax.call import DaxCall, Members, Refused, Table
from router.transports.dax.key_schemas import stale_schema
from runtime.cluster.catalog import CatalogUnavailable
from services.dax.wire import answers
from services.dax.wire.cbor import Malformed, encode
from services.dax.wire.expressions import ExpressionWriter
from services.dax.wire.items import Item, decode_key, to_cbor
from services.dax.wire.methods import (
    RETURNS_OLD_ITEM,
    TRANSACTION_ACTIONS,
    Column,
    Options,
    read_options,
    rows_of,
)

_CUT_OFF: Final = "This DAX node cannot reach the catalog, so it takes no writes"


@asynccontextmanager
async def _written(
    call: DaxCall, keys: Collection[bytes], request: Members
) -> AsyncIterator[tuple[Members, Flight]]:
    """Execute a write, and have all routers forget its items. The block may cache them again.

    A refused write drops its items too: a failed condition is the sign that its client has read an old one.
    """
    node = call.node
    if not node.peers.takes_writes:
        raise ServiceUnavailableError(_CUT_OFF)
    with node.cache.flight(keys) as flight:
        is_in_doubt = True  # also if the request is cancelled
        try:
            answer = await call.execute(request)
            is_in_doubt = False
        except Refused as refusal:
            is_in_doubt = refusal.status == InternalServerError.http_status
            if refusal.code == "AccessDeniedException":
                keys = ()
            raise
        except OverloadError:
            is_in_doubt = False
            raise
        finally:
            node.cache.invalidate(keys, flight)
            node.peers.publish(keys)
            if is_in_doubt:
                node.peers.suspect(keys)
        yield answer, flight


async def _cache(
    call: DaxCall, flight: Flight, table: Table, key: bytes, item: Item | None
) -> None:
    """Cache an item that was just written; None for a deleted one."""
    # The write has succeeded, so it must not fail because the item's attribute names cannot be stored.
    with suppress(DynamoDBError, CatalogUnavailable):
        values = None if item is None else await call.values_of(table, item)
        call.node.cache.put(flight, key, Entry(values, call.services.wall_clock()))


async def _action(
    call: DaxCall, table: Table, key: bytes, values: bytes | None, members: Members
) -> Members:
    """Return DynamoDB's request for the write of one item. `members` may have encoded expressions."""
    request, found = members | {"TableName": table.reference}, decode_key(key, table.schema)
    writer = ExpressionWriter(request)
    for member in ("ConditionExpression", "UpdateExpression"):
        expression = members.get(member)
        await call.translate(partial(writer.add, member, expression), key, expression)
    if values is None:
        return request | {"Key": found}
    attributes = await call.item_of({}, values)
    # A client leaves out of the values what it takes for the key. So this one has another key schema.
    if not attributes.keys().isdisjoint(found):
        raise stale_schema(table.name)
    return request | {"Item": attributes | found}


def _key_of(call: DaxCall, table: Table, action: Members) -> bytes:
    return call.item_key(table, action.get("Item") or action["Key"])


async def change_item(call: DaxCall, name: bytes, key: bytes, options: Options) -> bytes:
    """Update or delete an item."""
    return await write_item(call, name, key, None, options)


async def write_item(
    call: DaxCall, name: bytes, key: bytes, values: bytes | None, options: Options
) -> bytes:
    """Put, update or delete an item."""
    call.require(call.name)
    table = await call.table(name)
    request = await _action(call, table, key, values, read_options(options))
    cache_key, returns = _key_of(call, table, request), request.get("ReturnValues") or "NONE"
    # The new item is requested so that it can be cached, except where a policy might forbid the caller to read it.
    if call.name == "UpdateItem" and returns == "NONE" and not is_checked(call):
        request["ReturnValues"] = "ALL_NEW"
    async with _written(call, [cache_key], request) as (answer, flight):
        if call.name != "UpdateItem":
            await _cache(call, flight, table, cache_key, request.get("Item"))
        elif request.get("ReturnValues") == "ALL_NEW":
            await _cache(call, flight, table, cache_key, answer.get("Attributes"))
    result = {}
    if returns != "NONE" and "Attributes" in answer:
        result[answers.ATTRIBUTES] = await _returned(call, table, answer["Attributes"], returns)
    if "ConsumedCapacity" in answer:
        result[answers.CONSUMED_CAPACITY] = answers.capacity(answer["ConsumedCapacity"])
    if "ItemCollectionMetrics" in answer:
        result[answers.COLLECTION_METRICS] = answers.collection_metrics(
            answer["ItemCollectionMetrics"]
        )
    return encode(result or None)


async def _returned(call: DaxCall, table: Table, attributes: Item, returns: str) -> bytes:
    try:
        if returns.startswith("ALL"):
            return await call.values_of(table, attributes)
        names = tuple(sorted(attributes))
        list_id = await call.node.lists.id_of(names)
        return await call.translate(
            lambda: encode(list_id, dict(enumerate(to_cbor(attributes[each]) for each in names))),
            encode_item(attributes),
        )
    except (DynamoDBError, CatalogUnavailable) as error:
        # Under a code that clients know, they would repeat the write.
        message = f"The write succeeded, but its ReturnValues cannot be sent. {error}"
        raise Refused(400, {"__type": "ReturnValuesUnavailable", "message": message}) from error


async def batch_write_item(
    call: DaxCall, asked: dict[str, list[bytes | None]], options: Options
) -> bytes:
    """Put and delete items."""
    call.require("BatchWriteItem")
    tables = {name: await call.table(name) for name in asked}
    requests: dict[str, list[Members]] = {name: [] for name in asked}
    items: dict[bytes, tuple[Table, Item | None]] = {}
    sent: dict[bytes, list[bytes | None]] = {}
    for name, table in tables.items():
        for key, values in rows_of(asked[name][::2], asked[name][1::2]):
            action = await _action(call, table, key or b"", values, {})
            requests[name].append({"DeleteRequest" if values is None else "PutRequest": action})
            cache_key = _key_of(call, table, action)
            items[cache_key], sent[cache_key] = (table, action.get("Item")), [key, values]
    left: dict[str, list[bytes | None]] = {}
    async with _written(call, list(items), read_options(options) | {"RequestItems": requests}) as (
        answer,
        flight,
    ):
        for name, unprocessed in answer["UnprocessedItems"].items():
            for (action,) in map(dict.values, unprocessed):
                del items[cache_key := _key_of(call, tables[name], action)]
                left.setdefault(name, []).extend(sent[cache_key])
        if answer.get("QuorateOutcomeUnknown"):
            call.node.peers.suspect(sent.keys() - items.keys())
        for cache_key, (table, item) in items.items():
            await _cache(call, flight, table, cache_key, item)
    capacities = list(map(answers.capacity, answer.get("ConsumedCapacity", ())))
    return encode(left, capacities, answers.collection_metrics_by_table(answer))


async def transact_write_items(
    call: DaxCall,
    kinds: list[int],
    names: list[bytes],
    keys: list[bytes],
    items: Column,
    _returns: object,
    on_failure: list[Any] | None,
    conditions: Column,
    updates: Column,
    options: Options,
) -> bytes:
    """Write items atomically. Their next reads fill the cache."""
    actions, tables, written = [], [], []
    for number, name, key, values, returns, condition, update in rows_of(
        kinds, names, keys, items, on_failure, conditions, updates
    ):
        if (kind := TRANSACTION_ACTIONS.get(number)) is None:
            raise Malformed("no such action")
        call.require(f"{kind}Item")
        members = {"ConditionExpression": condition, "UpdateExpression": update}
        if returns == RETURNS_OLD_ITEM:
            members["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
        tables.append(table := await call.table(name))
        action = await _action(call, table, key, values if kind == "Put" else None, members)
        actions.append({kind: action})
        if kind != "ConditionCheck":
            written.append(_key_of(call, table, action))
    try:
        async with _written(call, written, read_options(options) | {"TransactItems": actions}) as (
            answer,
            _,
        ):
            capacities = list(map(answers.transaction_capacity, answer.get("ConsumedCapacity", ())))
            return encode([[], capacities, answers.collection_metrics_by_table(answer)])
    except Refused as refusal:
        for place, reason in enumerate(refusal.members.get("CancellationReasons", ())):
            if "Item" in reason:  # the last of an action's three values
                refusal.reasons[3 * place + 2] = await call.values_of(tables[place], reason["Item"])
        raise
