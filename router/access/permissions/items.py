"""The rules of the operations on items: single ones, pages, batches and transactions."""

from typing import Any, Final

from datamodel.errors import ValidationError
from datamodel.limits import BATCH_GET_KEYS_MAX, BATCH_WRITE_ACTIONS_MAX
from router.access.permissions.item_keys import (
    BatchGetKeys,
    BatchWriteKeys,
    GetKeys,
    ItemKeys,
    QueryKeys,
    ReadKeys,
    SearchKeys,
    WriteKeys,
)
from router.access.permissions.resources import check_table, resolve
from router.call import Call

_TRANSACTED_WRITES: Final = {
    "Put": "dynamodb:PutItem",
    "Update": "dynamodb:UpdateItem",
    "Delete": "dynamodb:DeleteItem",
    "ConditionCheck": "dynamodb:ConditionCheckItem",
}


def get_item(call: Call) -> None:
    """Require GetItem on the table."""
    request = call.request
    name, table = resolve(call, request.TableName)
    check_table(call, "dynamodb:GetItem", name, table, GetKeys(table, request, request))


def write_item(call: Call) -> None:
    """Require the operation's own action on the table."""
    request = call.request
    name, table = resolve(call, request.TableName)
    keys = WriteKeys(table, request, request)
    check_write(call, f"dynamodb:{call.operation}", name, keys, request)


def read_page(call: Call) -> None:
    """Require Query or Scan on the table, or on the index alone.

    A filter reveals what it tests. So one that fetches attributes from the table must be allowed to ask for them.
    """
    request = call.request
    name, table = resolve(call, request.TableName)
    keys = (QueryKeys if call.operation == "Query" else ReadKeys)(table, request, request)
    keys.index_name = request.IndexName
    action = f"dynamodb:{call.operation}"
    check_table(call, action, name, table, keys, request.IndexName)
    if keys.filters_beyond_index():
        keys.replace("dynamodb:select", "SPECIFIC_ATTRIBUTES")
        check_table(call, action, name, table, keys, request.IndexName)


def search_vectors(call: Call) -> None:
    """Require SearchVectors on the index."""
    request = call.request
    name, table = resolve(call, request.TableName)
    keys = SearchKeys(table, request, request)
    keys.index_name = request.IndexName
    check_table(call, "dynamodb:SearchVectors", name, table, keys, request.IndexName)


def batch_get_item(call: Call) -> None:
    """Require BatchGetItem on each table, over all keys of that table."""
    count = sum(len(part.Keys) for part in call.request.RequestItems.values())
    _check_batch(call, BatchGetKeys, count, BATCH_GET_KEYS_MAX)


def batch_write_item(call: Call) -> None:
    """Require BatchWriteItem on each table, over all items of that table."""
    count = sum(map(len, call.request.RequestItems.values()))
    _check_batch(call, BatchWriteKeys, count, BATCH_WRITE_ACTIONS_MAX)


def _check_batch(call: Call, kind: type[ItemKeys], count: int, count_max: int) -> None:
    if count > count_max:
        raise ValidationError(f"Too many items requested for the {call.operation} call")
    request = call.request
    for reference, part in request.RequestItems.items():
        name, table = resolve(call, reference)
        keys = kind(table, request, part)
        keys.parts = len(request.RequestItems)
        check_table(call, f"dynamodb:{call.operation}", name, table, keys)


def transact_get_items(call: Call) -> None:
    """Require GetItem for each item."""
    for item in call.request.TransactItems:
        name, keys = _transacted(call, GetKeys, item.Get)
        check_table(call, "dynamodb:GetItem", name, keys.table, keys)


def transact_write_items(call: Call) -> None:
    """Require for each item the action of its kind."""
    for item in call.request.TransactItems:
        for member, action in _TRANSACTED_WRITES.items():
            if (part := getattr(item, member)) is not None:
                name, keys = _transacted(call, WriteKeys, part)
                check_write(call, action, name, keys, part)


def _transacted(call: Call, kind: type[ItemKeys], part: Any) -> tuple[str, ItemKeys]:
    name, table = resolve(call, part.TableName)
    keys = kind(table, call.request, part)
    keys.enclosing_operation = call.operation
    keys.parts = len(call.request.TransactItems)
    return name, keys


def check_write(call: Call, action: str, name: str, keys: ItemKeys, members: Any) -> None:
    """Check a write. If `members` ask for the item when the condition fails, ALL_OLD must be allowed too."""
    check_table(call, action, name, keys.table, keys)
    if members.ReturnValuesOnConditionCheckFailure == "ALL_OLD":
        keys.replace("dynamodb:returnvalues", "ALL_OLD")
        check_table(call, action, name, keys.table, keys)
