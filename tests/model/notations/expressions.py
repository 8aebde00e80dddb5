"""Expressions with placeholders."""

from random import Random
from typing import Any

from tests.model.notations.syntax import Writer, is_plain
from tests.model.reference.expressions import Node
from tests.model.reference.values import Value


def members_of(trees: dict[str, Any], style: Random) -> dict[str, Any]:
    """Return a request's members for trees, which are given by the names of their members."""
    writer = _ExpressionWriter(style)
    ways = {"UpdateExpression": writer.update, "ProjectionExpression": writer.listed}
    members = {name: ways.get(name, writer.text)(tree) for name, tree in trees.items()}
    if writer.aliases:
        members["ExpressionAttributeNames"] = {
            alias: name for name, alias in writer.aliases.items()
        }
    if writer.values:
        members["ExpressionAttributeValues"] = writer.values
    return members


class _ExpressionWriter(Writer):
    def __init__(self, style: Random) -> None:
        super().__init__(style)
        self.aliases: dict[str, str] = {}
        self.values: dict[str, Value] = {}

    def name(self, name: str) -> str:
        if is_plain(name) and self.style.random() < 0.5:
            return name
        return self.aliases.setdefault(name, f"#n{len(self.aliases)}")

    def value(self, value: Value) -> str:
        # The same text recurs with other names and values, which a cache of parsed expressions must not confuse.
        placeholder = f":v{len(self.values)}"
        self.values[placeholder] = value
        return placeholder

    def update(self, actions: tuple[Node, ...]) -> str:
        sections: dict[str, list[str]] = {}
        for action in actions:
            between = " = " if action.name == "SET" else " "
            sections.setdefault(action.name, []).append(
                between.join(map(self.text, action.operands))
            )
        return " ".join(f"{name} {', '.join(texts)}" for name, texts in sections.items())
