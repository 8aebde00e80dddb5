"""The syntax that expressions and PartiQL share."""

from collections.abc import Iterable
from random import Random
from typing import Any

from tests.model.reference.expressions import COMPARISONS, Node
from tests.model.reference.values import Path, Value

_PRECEDENCE = {"OR": 1, "AND": 2, "NOT": 3}
_MIRRORED = {"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


class Inexpressible(Exception):
    """A notation cannot say a step, or DynamoDB's answer to it is not on record."""


def require(condition: object) -> None:
    if not condition:
        raise Inexpressible


def is_plain(name: str) -> bool:
    """Return whether an attribute's name needs no quoting. No short name that is drawn is a reserved word."""
    return len(name) <= 2 and name.isascii() and name.isidentifier()


class Writer:
    """Writes trees as text, from left to right. Subclasses write names and values."""

    def __init__(self, style: Random) -> None:
        self.style = style

    def name(self, name: str) -> str:
        raise NotImplementedError

    def value(self, value: Value) -> str:
        raise NotImplementedError

    def path(self, path: Path) -> str:
        return "".join(
            f"[{each}]" if isinstance(each, int) else f".{self.name(each)}" for each in path
        )[1:]

    def listed(self, trees: Iterable[Any]) -> str:
        return ", ".join(map(self.text, trees))

    def text(self, tree: Any) -> str:
        match tree:
            case tuple():
                return self.path(tree)
            case dict():
                return self.value(tree)
            case Node("AND" | "OR" as name, terms):
                keyword = self.style.choice((name, name.lower()))
                return f" {keyword} ".join(self._term(each, name) for each in terms)
            case Node("NOT", [term]):
                return f"NOT {self._term(term, 'NOT')}"
            case Node("BETWEEN", operands):
                return "{} BETWEEN {} AND {}".format(*map(self.text, operands))
            case Node("IN", [left, *candidates]):
                return f"{self.text(left)} IN ({self.listed(candidates)})"
            case Node(name, [left, right]) if name in COMPARISONS and self.style.random() < 0.2:
                return f"{self.text(right)} {_MIRRORED[name]} {self.text(left)}"
            case Node(name, [left, right]) if name in (*COMPARISONS, "+", "-"):
                return f"{self.text(left)} {name} {self.text(right)}"
        return f"{tree.name}({self.listed(tree.operands)})"

    def _term(self, term: Node, parent: str) -> str:
        must = _PRECEDENCE.get(term.name, 4) < _PRECEDENCE[parent] or term.name == parent == "NOT"
        return f"({self.text(term)})" if must or self.style.random() < 0.3 else self.text(term)
