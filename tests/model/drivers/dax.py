"""A DAX client whose requests and answers have DynamoDB's members, with the model's trees as expressions.

AWS's clients cannot take its place, because `make test` runs without them.
"""

import socket
from functools import cache, reduce
from typing import Any

from cbor2 import CBORTag

from datamodel.items.key_encoding import KeySchema
from services.dax.wire import answers, items
from services.dax.wire.cbor import Malformed, decode, decode_all, encode
from services.dax.wire.methods import MAGIC, METHODS, RETURNS_OLD_ITEM, SERVICE, TRANSACTION_ACTIONS
from tests.model.checking.session import Answer
from tests.model.notations.requests import Members
from tests.model.reference.expressions import Node
from tests.model.reference.values import Item, Path, nest, normal, normal_item, only

TIMEOUT_S = 60

_METHODS = {method.name: number for number, method in METHODS.items()}
_ACTIONS = {name: number for number, name in TRANSACTION_ACTIONS.items()}
_LIST_INDEX_TAG = 3324
# The protocol names each of these by its position.
_NODES = (
    "=", "<>", "<", ">=", ">", "<=", "AND", "OR", "NOT", "BETWEEN", "IN", "attribute_exists",
    "attribute_not_exists", "attribute_type", "begins_with", "contains", "size", "value", "path", "SET", "ADD",
    "DELETE", "REMOVE", "if_not_exists", "list_append", "+", "-",
)  # fmt: skip
_RETURNS = (None, "NONE", "ALL_OLD", "UPDATED_OLD", "ALL_NEW", "UPDATED_NEW")
_SELECTS = (None, "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES", "COUNT", "SPECIFIC_ATTRIBUTES")


def _tree(tree: Any, values: list[Any]) -> list[Any]:
    """Return a tree as the protocol nests it, and append its values to `values`."""
    if isinstance(tree, dict):
        values.append(items.to_cbor(normal(tree)))
        return [_NODES.index("value"), len(values) - 1]
    if isinstance(tree, tuple):
        return [
            _NODES.index("path"),
            *(CBORTag(_LIST_INDEX_TAG, each) if isinstance(each, int) else each for each in tree),
        ]
    code, operands = _NODES.index(tree.name), [_tree(each, values) for each in tree.operands]
    if tree.name in ("AND", "OR"):
        return reduce(lambda left, right: [code, left, right], operands)
    return [code, operands[0], operands[1:]] if tree.name == "IN" else [code, *operands]


def _condition(condition: Node | None) -> bytes | None:
    values: list[Any] = []
    return condition and encode([1, _tree(condition, values), values])


def _update(actions: tuple[Node, ...] | None) -> bytes | None:
    values: list[Any] = []
    return actions and encode([1, [_tree(each, values) for each in actions], values])


def _projection(paths: tuple[Path, ...] | None) -> bytes | None:
    return paths and encode([1, [_tree(each, []) for each in paths]])


_OPTIONS = {
    "ProjectionExpression": (0, _projection),
    "ConsistentRead": (2, int),
    "ConditionExpression": (4, _condition),
    "ReturnValues": (7, _RETURNS.index),
    "UpdateExpression": (8, _update),
    "ExclusiveStartKey": (9, bytes),
    "FilterExpression": (10, _condition),
    "IndexName": (11, str),
    "Limit": (13, int),
    "ScanIndexForward": (14, int),
    "Select": (15, _SELECTS.index),
    "Segment": (16, int),
    "TotalSegments": (17, int),
    "ClientRequestToken": (19, str),
}


def _options(members: Members) -> dict[int, Any]:
    return {
        number: write(members[name])
        for name, (number, write) in _OPTIONS.items()
        if name in members
    }


def _grouped(values: list[Any], count: int) -> list[list[Any]]:
    return [values[at : at + count] for at in range(0, len(values), count)]


def _target(members: Members) -> Item:
    return members.get("Item") or members["Key"]


class _Refusal(Exception):
    """An error's code and message. A cancelled transaction adds a list of three values for each action."""


class DaxClient:
    """One unsigned connection."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self._socket.sendall(encode(MAGIC, 0, None, {}, 0))
        self._buffer = bytearray()
        self._define = cache(self._call)
        self.close = self._socket.close

    def send(self, operation: str, members: Members) -> Answer:
        method = {
            "GetItem": self._get,
            "Query": self._page,
            "Scan": self._page,
            "BatchGetItem": self._batch_get,
            "BatchWriteItem": self._batch_write,
            "TransactGetItems": self._transact_get,
            "TransactWriteItems": self._transact_write,
        }.get(operation, self._write)
        try:
            return Answer(method(operation, members))
        except _Refusal as refusal:
            code, message, *reasons = refusal.args
            return Answer(self._reasons(members, *reasons) if reasons else {}, code, message)

    def _call(self, method: str, *arguments: Any, results: int = 1) -> Any:
        """Return the first of a method's results."""
        listed = (list(each) if isinstance(each, tuple) else each for each in arguments)
        self._socket.sendall(encode(SERVICE, _METHODS[method], *listed))
        if self._read(1) != [[]]:
            message, (_, code, _, *reasons) = self._read(2)
            raise _Refusal(code, message, *reasons)
        return self._read(results)[0]

    def _read(self, count: int) -> list[Any]:
        # A projection's values come unwrapped, and can be more than the product's scanner takes in a request.
        while True:
            try:
                values, end = [], 0
                data = bytes(self._buffer)
                for _ in range(count):
                    value, end = decode(data, end)
                    values.append(value)
            except Malformed:
                if not (piece := self._socket.recv(1 << 22)):
                    raise ConnectionResetError from None
                self._buffer += piece
            else:
                del self._buffer[:end]
                return values

    # --- keys and items ---

    def _schema(self, table: str) -> KeySchema:
        types = self._define("DefineKeySchema", table.encode())
        return KeySchema(*(each for pair in types.items() for each in pair))

    def _encode_key(self, table: str, item: Item) -> bytes:
        schema = self._schema(table)
        return items.encode_key(normal_item(only(item, schema.names)), schema)

    def _decode_key(self, table: str, key: bytes) -> Item:
        return items.decode_key(key, self._schema(table))

    def _address(self, members: Members) -> tuple[bytes, bytes]:
        return members["TableName"].encode(), self._encode_key(
            members["TableName"], _target(members)
        )

    def _encode_item(self, table: str, item: Item | None) -> bytes | None:
        if item is None:
            return None
        names = tuple(sorted(item.keys() - self._schema(table).names))
        return items.encode_values(
            self._define("DefineAttributeListId", names), names, normal_item(item)
        )

    def _decode_item(self, key: Item, data: bytes) -> Item:
        list_id, values = items.decode_values(data)
        return key | dict(zip(self._define("DefineAttributeList", list_id), values, strict=True))

    def _item_of(self, members: Members, found: Any) -> Item:
        """Return the item, or its projection, in the answer to a request that names its key."""
        if paths := members.get("ProjectionExpression"):
            return nest(
                {paths[position]: items.from_cbor(each) for position, each in found.items()}
            )
        key = only(_target(members), self._schema(members["TableName"]).names)
        return self._decode_item(normal_item(key), found)

    def _items_of(self, table: str, members: Members, found: list[Any]) -> list[Item]:
        """Return projections, or items that each come as a key and values."""
        if "ProjectionExpression" in members:
            return [self._item_of(members, each) for each in found]
        return [self._decode_item(self._decode_key(table, key), data) for key, data in found]

    # --- operations ---

    def _get(self, operation: str, members: Members) -> Members:
        result = self._call(operation, *self._address(members), _options(members))
        return {"Item": self._item_of(members, result[answers.ITEM])} if result else {}

    def _write(self, operation: str, members: Members) -> Members:
        values = self._encode_item(members["TableName"], members.get("Item"))
        result = self._call(
            operation, *self._address(members), *filter(None, [values]), _options(members)
        )
        if not result:
            return {}
        if members["ReturnValues"].startswith("ALL"):
            return {"Attributes": self._item_of(members, result[answers.ATTRIBUTES])}
        list_id, found = decode_all(result[answers.ATTRIBUTES])
        names = self._define("DefineAttributeList", list_id)
        return {
            "Attributes": {
                names[position]: items.from_cbor(each) for position, each in found.items()
            }
        }

    def _page(self, operation: str, members: Members) -> Members:
        table, is_index = members["TableName"], "IndexName" in members
        if start := members.get("ExclusiveStartKey"):
            start = items.encode_index_key(start) if is_index else self._encode_key(table, start)
            members = members | {"ExclusiveStartKey": start}
        keys = [_condition(members["KeyConditionExpression"])] if operation == "Query" else []
        result = self._call(operation, table.encode(), *keys, _options(members))
        page = {
            "Items": self._items_of(table, members, result.get(answers.ITEMS, [])),
            "Count": result[answers.COUNT],
            "ScannedCount": result[answers.SCANNED_COUNT],
        }
        if last := result.get(answers.LAST_KEY):
            page["LastEvaluatedKey"] = (
                items.decode_index_key(last) if is_index else self._decode_key(table, last)
            )
        return page

    def _batch_get(self, operation: str, members: Members) -> Members:
        tables = members["RequestItems"]
        asked = {
            table: [
                each.get("ConsistentRead", False),
                _projection(each.get("ProjectionExpression")),
                [self._encode_key(table, key) for key in each["Keys"]],
            ]
            for table, each in tables.items()
        }
        found, left = self._call(operation, asked, None, results=2)
        for table, values in found.items():
            is_projected = "ProjectionExpression" in tables[table]
            found[table] = self._items_of(
                table, tables[table], values if is_projected else _grouped(values, 2)
            )
        for table, keys in left.items():
            left[table] = tables[table] | {"Keys": [self._decode_key(table, key) for key in keys]}
        return {"Responses": found, "UnprocessedKeys": left}

    def _batch_write(self, operation: str, members: Members) -> Members:
        def request(table: str, key: bytes, data: bytes | None) -> Members:
            if data is None:
                return {"DeleteRequest": {"Key": self._decode_key(table, key)}}
            return {"PutRequest": {"Item": self._decode_item(self._decode_key(table, key), data)}}

        asked: dict[str, list[bytes | None]] = {table: [] for table in members["RequestItems"]}
        for table, writes in members["RequestItems"].items():
            for (write,) in map(dict.values, writes):
                asked[table] += (
                    self._encode_key(table, _target(write)),
                    self._encode_item(table, write.get("Item")),
                )
        left = self._call(operation, asked, None, results=3)
        return {
            "UnprocessedItems": {
                table: [request(table, *each) for each in _grouped(left[table], 2)]
                for table in left
            }
        }

    def _transact_get(self, operation: str, members: Members) -> Members:
        gets = [each["Get"] for each in members["TransactItems"]]
        rows = [(*self._address(get), _projection(get.get("ProjectionExpression"))) for get in gets]
        found, _ = self._call(operation, *zip(*rows, strict=True), None)
        return {
            "Responses": [
                {} if item is None else {"Item": self._item_of(get, item)}
                for get, item in zip(gets, found, strict=True)
            ]
        }

    def _transact_write(self, operation: str, members: Members) -> Members:
        rows = [
            (
                _ACTIONS[kind],
                *self._address(write),
                self._encode_item(write["TableName"], write.get("Item")),
                None,
                RETURNS_OLD_ITEM if "ReturnValuesOnConditionCheckFailure" in write else None,
                _condition(write.get("ConditionExpression")),
                _update(write.get("UpdateExpression")),
            )
            for action in members["TransactItems"]
            for kind, write in action.items()
        ]
        self._call(operation, *zip(*rows, strict=True), _options(members))
        return {}

    def _reasons(self, members: Members, values: list[Any]) -> Members:
        actions = zip(map(dict.values, members["TransactItems"]), _grouped(values, 3), strict=True)
        reasons = [
            {"Code": code} | ({"Item": self._item_of(action, old)} if old else {})
            for (action,), (code, _, old) in actions
        ]
        return {"CancellationReasons": reasons}
