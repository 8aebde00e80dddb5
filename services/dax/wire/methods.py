"""DAX's methods, with their arguments and options."""

from typing import Any, Final, NamedTuple, TypeAlias, get_args

import msgspec

from services.dax.wire.cbor import Malformed, encode

MAGIC: Final = "J7yne5G"
GREETING_VALUES: Final = 5
SERVICE: Final = 1

Options: TypeAlias = dict[int, Any] | None
Column: TypeAlias = list[bytes | None] | None
"""One value for each action of a transaction, or None if no action has one."""


class Method(NamedTuple):
    """A method: its name as in permissions, and the number and the types of its arguments."""

    name: str
    arity: int
    types: Any

    def checked(self, arguments: list[Any]) -> tuple[Any, ...]:
        """Return the arguments if they have their types. Raises `Malformed`."""
        try:
            found: tuple[Any, ...] = msgspec.convert(arguments, self.types, builtin_types=(bytes,))
        except msgspec.ValidationError:
            raise Malformed(f"wrong arguments for {self.name}") from None
        return found


def _method(name: str, types: Any) -> Method:
    return Method(name, len(get_args(types)), types)


METHODS: Final = {
    1489122155: _method("Authorize", tuple[str, str, bytes, str | None, str | None]),
    455855874: _method("Endpoints", tuple[()]),
    -742646399: _method("DefineKeySchema", tuple[bytes]),
    -1230579644: _method("DefineAttributeListId", tuple[tuple[str, ...]]),
    670678385: _method("DefineAttributeList", tuple[int]),
    263244906: _method("GetItem", tuple[bytes, bytes, Options]),
    -2106490455: _method("PutItem", tuple[bytes, bytes, bytes, Options]),
    1425579023: _method("UpdateItem", tuple[bytes, bytes, Options]),
    1013539361: _method("DeleteItem", tuple[bytes, bytes, Options]),
    -931250863: _method("Query", tuple[bytes, bytes | None, Options]),
    -1875390620: _method("Scan", tuple[bytes, Options]),
    -697851100: _method(
        "BatchGetItem", tuple[dict[str, tuple[bool | int, bytes | None, list[bytes]]], Options]
    ),
    116217951: _method("BatchWriteItem", tuple[dict[str, list[bytes | None]], Options]),
    1866287579: _method("TransactGetItems", tuple[list[bytes], list[bytes], Column, Options]),
    -1160037738: _method(
        "TransactWriteItems",
        tuple[
            list[int],
            list[bytes],
            list[bytes],
            Column,
            Any,
            list[int | None] | None,
            Column,
            Column,
            Options,
        ],
    ),
}
HEAD_BYTES: Final = 6
"""The length of a request's beginning in CBOR: one byte for the service's id, and five for the method's."""
METHODS_BY_HEAD: Final = {encode(SERVICE, number): method for number, method in METHODS.items()}
"""The methods by the first bytes of their requests, as clients usually write them."""
TRANSACTION_ACTIONS: Final = {2: "Put", 7: "Delete", 9: "Update", 12: "ConditionCheck"}
RETURNS_OLD_ITEM: Final = 2
_GO_AGENT: Final = "DaxGo"

# Each option's member, and its type or its values by number. Names (1) and values (5) repeat what expressions hold.
_OPTIONS: Final[dict[int, tuple[str, Any]]] = {
    0: ("ProjectionExpression", bytes),
    2: ("ConsistentRead", (False, True)),
    3: ("ReturnConsumedCapacity", ("NONE", "TOTAL", "INDEXES")),
    4: ("ConditionExpression", bytes),
    6: ("ReturnItemCollectionMetrics", ("NONE", "SIZE")),
    7: ("ReturnValues", (None, "NONE", "ALL_OLD", "UPDATED_OLD", "ALL_NEW", "UPDATED_NEW")),
    8: ("UpdateExpression", bytes),
    9: ("ExclusiveStartKey", bytes),
    10: ("FilterExpression", bytes),
    11: ("IndexName", str),
    13: ("Limit", int),
    14: ("ScanIndexForward", (False, True)),
    15: (
        "Select",
        (None, "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES", "COUNT", "SPECIFIC_ATTRIBUTES"),
    ),
    16: ("Segment", int),
    17: ("TotalSegments", int),
    19: ("ClientRequestToken", str),
}


def find_method(values: list[Any]) -> Method:
    """Return the method that a request's first two values name. Raises `Malformed`."""
    service, number = values
    if service != SERVICE or not isinstance(number, int) or number not in METHODS:
        raise Malformed("no such method")
    return METHODS[number]


def read_options(options: Options) -> dict[str, Any]:
    """Return options as members of DynamoDB's request. Expressions and the start key are still encoded."""
    members = {}
    for number, value in (options or {}).items():
        if number not in _OPTIONS or value is None:
            continue
        name, kind = _OPTIONS[number]
        if kind is str and isinstance(value, bytes):
            members[name] = value.decode(errors="replace")
        elif isinstance(kind, tuple) and isinstance(value, int) and 0 <= value < len(kind):
            members[name] = kind[value]
        elif type(value) is kind:
            members[name] = value
        else:
            raise Malformed(f"invalid {name}")
    return members


def without_implied_select(members: dict[str, Any], user_agent: str) -> dict[str, Any]:
    """Return the members of a Query or Scan without a `Select` that the application has not set.

    AWS's client for Go sends `ALL_ATTRIBUTES` in place of none. DynamoDB would refuse that beside a projection, and
    for a global index without all attributes. For a local index it would fetch whole items from the table.
    """
    if members.get("Select") == "ALL_ATTRIBUTES" and user_agent.startswith(_GO_AGENT):
        return {name: value for name, value in members.items() if name != "Select"}
    return members


def rows_of(*columns: list[Any] | None) -> list[tuple[Any, ...]]:
    """Return the actions of a transaction, which arrive column by column. Raises `Malformed`."""
    count = len(columns[0] or ())
    if any(each is not None and len(each) != count for each in columns):
        raise Malformed("lists of unequal length")
    return list(zip(*(each or [None] * count for each in columns), strict=True))
