"""The parameters from before expressions. They name only top-level attributes, each once."""

from random import Random
from typing import Any

from tests.model.notations.syntax import Inexpressible, require
from tests.model.reference.expressions import Node, terms_of
from tests.model.reference.values import KEY_TYPES, type_of

_OPERATORS = {
    "=": "EQ", "<>": "NE", "<": "LT", "<=": "LE", ">": "GT", ">=": "GE", "IN": "IN", "BETWEEN": "BETWEEN",
    "attribute_exists": "NOT_NULL", "attribute_not_exists": "NULL", "contains": "CONTAINS",
    "begins_with": "BEGINS_WITH",
}  # fmt: skip
_ACTIONS = {"SET": "PUT", "REMOVE": "DELETE", "ADD": "ADD", "DELETE": "DELETE"}


def members_of(trees: dict[str, Any], style: Random) -> dict[str, Any]:
    """Return the legacy members for trees, which are given by the names of their expressions."""
    members: dict[str, Any] = {}
    for name, tree in trees.items():
        match name:
            case "ProjectionExpression":
                members["AttributesToGet"] = list(map(_attribute, tree))
            case "UpdateExpression":
                members["AttributeUpdates"] = dict(map(_update, tree))
            case "KeyConditionExpression":
                members["KeyConditions"] = dict(map(_comparison, terms_of("AND", tree)))
            case "FilterExpression":
                is_query = "KeyConditionExpression" in trees
                members |= _conditions("QueryFilter" if is_query else "ScanFilter", tree, style)
            case "ConditionExpression":
                members |= _conditions("Expected", tree, style)
    return members


def _attribute(path: Any) -> str:
    require(isinstance(path, tuple) and len(path) == 1)
    return path[0]


def _conditions(member: str, condition: Node, style: Random) -> dict[str, Any]:
    operator = "OR" if condition.name == "OR" else "AND"
    terms = terms_of(operator, condition)
    is_short = member == "Expected" and style.random() < 0.5
    members = {member: dict(map(_expectation if is_short else _comparison, terms))}
    require(len(members[member]) == len(terms))
    if operator == "OR" or (len(terms) > 1 and style.random() < 0.5):
        members["ConditionalOperator"] = operator
    return members


def _expectation(term: Node) -> tuple[str, dict[str, Any]]:
    match term:
        case Node("=", [path, dict(value)]):
            return _attribute(path), {"Value": value}
        case Node("attribute_not_exists", [path]):
            return _attribute(path), {"Exists": False}
    return _comparison(term)


def _comparison(term: Node) -> tuple[str, dict[str, Any]]:
    match term:
        case Node(
            "AND",
            [Node("attribute_exists", [present]), Node("NOT", [Node("contains", [path, *values])])],
        ):
            require(present == path)
            operator = "NOT_CONTAINS"
        case Node(name, [path, *values]) if name in _OPERATORS:
            operator = _OPERATORS[name]
        case _:
            raise Inexpressible
    require(all(isinstance(each, dict) for each in values))
    types = set(map(type_of, values))
    require(operator in ("EQ", "NE") or (len(types) <= 1 and types <= set(KEY_TYPES)))
    return _attribute(path), {"ComparisonOperator": operator} | (
        {"AttributeValueList": values} if values else {}
    )


def _update(action: Node) -> tuple[str, dict[str, Any]]:
    match action.operands:
        case [path]:
            return _attribute(path), {"Action": _ACTIONS[action.name]}
        case [path, dict(value)]:
            return _attribute(path), {"Action": _ACTIONS[action.name], "Value": value}
        case [
            path,
            Node("list_append", [Node("if_not_exists", [source, {"L": []}]), dict(value)]),
        ] if source == path:
            return _attribute(path), {"Action": "ADD", "Value": value}
    raise Inexpressible
