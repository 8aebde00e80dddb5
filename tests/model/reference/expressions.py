"""Conditions and updates as trees, and what they mean for an item."""

import operator
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.model.reference.values import (
    EXACT,
    KEY_TYPES,
    SET_TYPES,
    Invalid,
    Item,
    Path,
    Value,
    container_of,
    look_up,
    members,
    normal,
    rank,
    type_of,
)

ORDERINGS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
COMPARISONS = ("=", "<>", *ORDERINGS)


@dataclass(frozen=True)
class Node:
    """An operator, a function or an update's action, named as in expressions.

    Each operand is a path (a tuple), a value (a dictionary) or another node.
    """

    name: str
    operands: tuple[Any, ...]


def node(name: str, *operands: Any) -> Node:
    return Node(name, operands)


def joined(name: str, *terms: Node | None) -> Node | None:
    """Return AND or OR of the terms that are not None."""
    given = tuple(filter(None, terms))
    return Node(name, given) if len(given) > 1 else next(iter(given), None)


def terms_of(name: str, condition: Node) -> tuple[Node, ...]:
    """Return the terms that `joined` made a condition of."""
    return condition.operands if condition.name == name else (condition,)


def parts_of(tree: Any) -> Iterator[Any]:
    """Yield a tree's nodes, paths and values."""
    yield tree
    if isinstance(tree, Node):
        for operand in tree.operands:
            yield from parts_of(operand)


def attributes_of(tree: Node | None) -> set[str]:
    return {part[0] for part in parts_of(tree) if isinstance(part, tuple)}


def holds(condition: Node | None, item: Item) -> bool:
    """Return whether an item meets a condition. Every item meets None."""
    match condition:
        case None:
            return True
        case Node("AND", terms):
            return all(holds(term, item) for term in terms)
        case Node("OR", terms):
            return any(holds(term, item) for term in terms)
        case Node("NOT", [term]):
            return not holds(term, item)
    return _test(condition.name, *(_evaluate(each, item) for each in condition.operands))


def _test(name: str, left: Value | None, *rest: Value | None) -> bool:
    if left is None:
        return name in ("attribute_not_exists", "<>")
    kind = type_of(left)
    match name, rest:
        case _, []:
            return name == "attribute_exists"
        case "attribute_type", [wanted]:
            return wanted == {"S": kind}
        case "=" | "IN", _:
            return left in rest
        case "<>", [right]:
            return left != right
        case "BETWEEN", [low, high]:
            return _test(">=", left, low) and _test("<=", left, high)
        case "contains", [right] if kind in ("L", *SET_TYPES):
            return right in members(left)
        case _, [right] if kind != type_of(right) or kind not in KEY_TYPES:
            return False
        case "contains", [right]:
            return kind != "N" and rank(right) in rank(left)
        case "begins_with", [right]:
            return kind != "N" and rank(left).startswith(rank(right))
    return ORDERINGS[name](rank(left), rank(*rest))


def _evaluate(operand: Any, item: Item) -> Value | None:
    if isinstance(operand, tuple):
        return look_up(item, operand)
    if isinstance(operand, dict):
        return normal(operand)
    return _call(operand.name, *(_evaluate(each, item) for each in operand.operands))


def _call(name: str, *arguments: Value | None) -> Value | None:
    match name, arguments:
        case "size", [{"S": text}]:
            return {"N": str(len(text.encode("utf-16-le")) // 2)}
        case "size", [{"B": _} as value]:
            return {"N": str(len(rank(value)))}
        case "size", [value]:
            kind = type_of(value)
            return {"N": str(len(value[kind]))} if kind in ("L", "M", *SET_TYPES) else None
        case "if_not_exists", [found, default]:
            return found or default
        case "list_append", [{"L": first}, {"L": second}]:
            return {"L": first + second}
        case "+" | "-", [{"N": _} as left, {"N": _} as right]:
            calculate = EXACT.add if name == "+" else EXACT.subtract
            return normal({"N": str(calculate(rank(left), rank(right)))})
    raise Invalid


def updated(item: Item, actions: tuple[Node, ...]) -> Item:
    """Return an item after an update, whose paths and operands all refer to the item before. Raises `Invalid`."""
    changes = {action.operands[0]: _new_value(action, item) for action in actions}
    return _changed({"M": item}, changes)["M"]


def _new_value(action: Node, item: Item) -> Value | None:
    match action.name, [_evaluate(each, item) for each in action.operands]:
        case ("REMOVE", _) | ("DELETE", [None, _]):
            return None
        case ("SET", [_, dict(given)]) | ("ADD", [None, given]):
            return given
        case "ADD", [{"N": _} as old, given]:
            return _call("+", old, given)
        case "ADD" | "DELETE", [old, given] if (kind := type_of(old)) == type_of(given):
            combine = set.union if action.name == "ADD" else set.difference
            left = combine(set(old[kind]), given[kind])
            return normal({kind: list(left)}) if left else None
    raise Invalid


def _changed(value: Value | None, changes: dict[Path, Value | None]) -> Value | None:
    """Return a copy of a value with new values at paths below it. None removes one."""
    if () in changes:
        return changes[()]
    kind = type_of(value)
    if any(container_of(path[0]) != kind for path in changes):
        raise Invalid
    children = dict(enumerate(value["L"]) if kind == "L" else value["M"])
    for first in sorted({path[0] for path in changes}):
        below = {path[1:]: new for path, new in changes.items() if path[0] == first}
        children[first] = _changed(children.get(first), below)
    kept = {name: child for name, child in children.items() if child}
    return {"L": [*kept.values()]} if kind == "L" else {"M": kept}
