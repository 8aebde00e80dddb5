"""The awkward source's operations on items. Each takes the service and a request, and returns the answer."""

from datamodel.errors import ConditionalCheckFailedError, ValidationError
from datamodel.expressions import (
    check_placeholders,
    parse_condition,
    parse_projection,
    parse_update,
    read_placeholders,
)
from datamodel.items.items import item_size
from tests.support.awkward_source.streams import PAGE_BYTES

BATCH_WRITES = 25
BATCH_KEYS = 100


def get_item(service, request):
    table = service.active_table(request["TableName"])
    table.admit_read()
    item = _read(service, table, request["Key"], request)
    return {} if item is None else {"Item": item}


def put_item(service, request):
    table = service.active_table(request["TableName"])
    item = table.checked(request["Item"])
    return _write(table, table.key_of(item), item, request)


def change_item(service, request):
    """UpdateItem if the request has an UpdateExpression, else DeleteItem."""
    table = service.active_table(request["TableName"])
    return _write(table, table.checked_key(request["Key"]), None, request)


def batch_write_item(service, request):
    writes = []
    for name, members in request["RequestItems"].items():
        table = service.active_table(name)
        for member in members:
            item = table.checked(member["PutRequest"]["Item"]) if "PutRequest" in member else None
            key = table.key_of(item) if item else table.checked_key(member["DeleteRequest"]["Key"])
            writes.append((table, key, item, member))
    _check_batch([(table, key) for table, key, *_ in writes], BATCH_WRITES, "BatchWriteItem")
    done, left = _processed(service, writes)
    for table, key, item, _ in done:
        table.write(key, item)
    unprocessed = {}
    for table, _, _, member in left:
        unprocessed.setdefault(table.name, []).append(member)
    return {"UnprocessedItems": unprocessed}


def batch_get_item(service, request):
    parts = request["RequestItems"]
    tables = [service.active_table(name) for name in parts]
    reads = [(it, it.checked_key(key)) for it in tables for key in parts[it.name]["Keys"]]
    _check_batch(reads, BATCH_KEYS, "BatchGetItem")
    for table in tables:
        table.admit_read()
    done, left = _processed(service, reads)
    found, unprocessed = {name: [] for name in parts}, {}
    for table, key in done:
        if (item := _read(service, table, key, parts[table.name])) is not None:
            found[table.name].append(item)
    for table, key in left:
        unprocessed.setdefault(table.name, parts[table.name] | {"Keys": []})["Keys"].append(key)
    answer = {"Responses": found, "UnprocessedKeys": unprocessed}
    if request.get("ReturnConsumedCapacity", "NONE") != "NONE":
        answer["ConsumedCapacity"] = [
            {"TableName": table.name, "CapacityUnits": sum(n for _, n in table.units_read[-count:])}
            for table in tables
            if (count := sum(each is table for each, _ in done))
        ]
    return answer


def scan(service, request):
    assert not {"IndexName", "FilterExpression"} & set(request), "the awkward source lacks this"
    table = service.active_table(request["TableName"])
    table.admit_read()
    is_consistent = request.get("ConsistentRead", False)
    limit = service.random.randint(1, service.quirks.page_items)
    limit = min(limit, request.get("Limit", limit))
    segment = request.get("Segment", 0), request.get("TotalSegments", 1)
    items, size, answer = [], 0, {}
    for item in table.segment(*segment, request.get("ExclusiveStartKey"), is_consistent):
        items.append(item)
        size += item_size(item)
        if len(items) == limit or size >= PAGE_BYTES:  # also if none follows
            answer["LastEvaluatedKey"] = table.key_of(item)
            break
    units = table.charge_read(size, is_consistent)
    if request.get("ReturnConsumedCapacity", "NONE") != "NONE":
        answer["ConsumedCapacity"] = {"TableName": table.name, "CapacityUnits": units}
    if request.get("Select") != "COUNT":
        answer["Items"] = [service.shown(_projected(item, request)) for item in items]
    return answer | {"Count": len(items), "ScannedCount": len(items)}


def _read(service, table, key, request):
    is_consistent = request.get("ConsistentRead", False)
    item = table.read(table.place_of(table.checked_key(key)), is_consistent)
    table.charge_read(item_size(item or {}), is_consistent)
    return item and service.shown(_projected(item, request))


def _projected(item, request):
    if "ProjectionExpression" not in request:
        return item
    names = request.get("ExpressionAttributeNames")
    return parse_projection(request["ProjectionExpression"], names).apply(item)


def _write(table, key, new, request):
    names, given = request.get("ExpressionAttributeNames"), request.get("ExpressionAttributeValues")
    values = read_placeholders(names, given)
    condition = update = None
    if "ConditionExpression" in request:
        condition = parse_condition(request["ConditionExpression"], names)
    if "UpdateExpression" in request:
        update = parse_update(request["UpdateExpression"], names)
    expressions = [each for each in (condition, update) if each]
    for expression in expressions:
        expression.check_values(values)
    check_placeholders(
        names,
        given,
        {name for each in expressions for name in each.names_used},
        {name for each in expressions for name in each.values_used},
    )
    old = table.get(key)
    if condition and not condition.evaluate(old, values):
        error = ConditionalCheckFailedError()
        if old and request.get("ReturnValuesOnConditionCheckFailure") == "ALL_OLD":
            error.extra["Item"] = old
        raise error
    shown = {"ALL_OLD": old}
    if update:
        result = update.apply(old or key, values, table.key_names, old is not None)
        new = table.checked(result.item)
        shown |= {
            "ALL_NEW": new,
            "UPDATED_NEW": result.updated_new(),
            "UPDATED_OLD": result.updated_old(old),
        }
    table.write(key, new)
    attributes = shown.get(request.get("ReturnValues"))
    return {"Attributes": attributes} if attributes else {}


def _check_batch(keys, limit, operation):
    if not 1 <= len(keys) <= limit:
        raise ValidationError(f"Too many items requested for the {operation} call")
    if len({(table.name, table.place_of(key)) for table, key in keys}) < len(keys):
        raise ValidationError("Provided list of item keys contains duplicates")


def _processed(service, members):
    """The members of a batch that are done, in any order, and those that are left. At least one is done."""
    service.random.shuffle(members)
    count = len(members)
    if service.random.random() < service.quirks.unprocessed_chance:
        count = service.random.randint(1, count)
    return members[:count], members[count:]


OPERATIONS = {
    "GetItem": get_item,
    "PutItem": put_item,
    "UpdateItem": change_item,
    "DeleteItem": change_item,
    "BatchWriteItem": batch_write_item,
    "BatchGetItem": batch_get_item,
    "Scan": scan,
}
