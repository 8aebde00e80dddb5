"""Turns the expression trees that DAX clients send back into text with placeholders.

So DynamoDB's own checks and permissions apply. Names and values appear only behind placeholders, never in the text.
"""

from collections.abc import Iterable
from typing import Any, Final

from cbor2 import CBORTag

from datamodel.expressions import parse_projection
from services.dax.wire.cbor import Malformed
from services.dax.wire.items import Path, from_cbor, nested

_AND, _OR, _NOT, _BETWEEN, _IN = range(6, 11)
_VALUE, _PATH = 17, 18
_LIST_INDEX: Final = 3324
_INFIX: Final = {
    0: "=",
    1: "<>",
    2: "<",
    3: ">=",
    4: ">",
    5: "<=",
    _AND: " AND ",
    _OR: " OR ",
    25: "+",
    26: "-",
}
_FUNCTIONS: Final = {
    11: "attribute_exists",
    12: "attribute_not_exists",
    13: "attribute_type",
    14: "begins_with",
    15: "contains",
    16: "size",
    23: "if_not_exists",
    24: "list_append",
}
_SECTIONS: Final = {19: "SET", 20: "ADD", 21: "DELETE", 22: "REMOVE"}
_LOOSER: Final = {_AND: (_OR,), _NOT: (_AND, _OR, _NOT)}  # the operands that need parentheses


def read_paths(projection: bytes) -> list[Path]:
    """Return the checked paths of a projection."""
    match nested(projection):
        case [[1, [*nodes]]]:
            paths, writer = list(map(_path, nodes)), ExpressionWriter({})
            parse_projection(
                ",".join(map(writer.path, paths)), writer.request.get("ExpressionAttributeNames")
            )
            return paths
        case _:
            raise Malformed("no projection")


def _path(node: object) -> Path:
    match node:
        case [code, str(first), *steps] if code == _PATH:
            return first, *map(_step, steps)
    raise Malformed("no document path")


def _step(step: object) -> str | int:
    match step:
        case str():
            return step
        case CBORTag(tag=tag, value=int(index)) if tag == _LIST_INDEX and index >= 0:
            return int(index)
    raise Malformed("no document path")


class ExpressionWriter:
    """Adds expressions, with their names and values, to one request."""

    def __init__(self, request: dict[str, Any]) -> None:
        self.request = request
        self._aliases: dict[str, str] = {}
        self._values: list[Any] = []
        self._placeholders: dict[int, str] = {}

    def add(self, member: str, expression: bytes | None) -> None:
        """Add a condition or an UpdateExpression, if there is one."""
        if expression is None:
            return
        match nested(expression):
            case [[1, list(tree), list(values)]]:
                self._values, self._placeholders = values, {}
                self.request[member] = (
                    self._update(tree) if member == "UpdateExpression" else self._text(tree)
                )
            case _:
                raise Malformed("no expression")

    def add_projection(self, names: Iterable[str]) -> None:
        """Project whole attributes. Of nested paths the answer would not show at which index an element was."""
        self.request["ProjectionExpression"] = ",".join(map(self._alias, sorted(set(names))))

    def path(self, path: Path) -> str:
        """Return the text of a document path."""
        return "".join(
            f"[{step}]" if isinstance(step, int) else f".{self._alias(step)}" for step in path
        )[1:]

    def _alias(self, name: str) -> str:
        alias = self._aliases.setdefault(name, f"#{len(self._aliases)}")
        self.request.setdefault("ExpressionAttributeNames", {})[alias] = name
        return alias

    def _value(self, position: int) -> str:
        if position not in self._placeholders:
            values = self.request.setdefault("ExpressionAttributeValues", {})
            placeholder = self._placeholders[position] = f":{len(values)}"
            values[placeholder] = from_cbor(self._values[position])
        return self._placeholders[position]

    def _update(self, actions: list[Any]) -> str:
        sections: dict[str, list[str]] = {}
        for action in actions:
            match action:
                case [int(code), *operands] if code in _SECTIONS:
                    between = "=" if _SECTIONS[code] == "SET" else " "
                    sections.setdefault(_SECTIONS[code], []).append(
                        between.join(map(self._text, operands))
                    )
                case _:
                    raise Malformed("no update action")
        return " ".join(f"{section} {','.join(texts)}" for section, texts in sections.items())

    def _text(self, node: object, parent: int = -1) -> str:
        match node:
            case [int(code), int(position)] if code == _VALUE and 0 <= position < len(self._values):
                return self._value(position)
            case [int(code), left, right] if code in _INFIX:
                text = self._text(left, code) + _INFIX[code] + self._text(right, code)
            case [int(code), *arguments] if code in _FUNCTIONS:
                text = f"{_FUNCTIONS[code]}({','.join(map(self._text, arguments))})"
            case [int(code), term] if code == _NOT:
                text = f"NOT {self._text(term, code)}"
            case [int(code), operand, low, high] if code == _BETWEEN:
                text = f"{self._text(operand)} BETWEEN {self._text(low)} AND {self._text(high)}"
            case [int(code), operand, list(candidates)] if code == _IN:
                text = f"{self._text(operand)} IN ({','.join(map(self._text, candidates))})"
            case _:
                return self.path(_path(node))
        return f"({text})" if code in _LOOSER.get(parent, ()) else text
