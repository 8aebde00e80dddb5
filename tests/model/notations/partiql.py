"""PartiQL statements, with values as literals or as parameters."""

from collections.abc import Callable
from random import Random
from typing import Any

from tests.model.notations.syntax import Writer, is_plain, require
from tests.model.reference.database import column_name
from tests.model.reference.expressions import Node, attributes_of, joined, node
from tests.model.reference.steps import Get, Read, Write
from tests.model.reference.values import SET_TYPES, Item, Path, Value, members, size, type_of

LITERAL_BYTES_MAX = 40
"""Larger values are always parameters, because a statement has at most 8,192 characters."""
_TYPE_NAMES = {"NULL": "NULL", "BOOL": "BOOL", "S": "STRING"}


def statement_of(asked: Write | Get | Read, style: Random) -> dict[str, Any]:
    """Return the members `Statement` and `Parameters`."""
    writer = _StatementWriter(style)
    text = {Write: writer.write, Get: writer.get, Read: writer.read}[type(asked)](asked)
    return {"Statement": text} | ({"Parameters": writer.parameters} if writer.parameters else {})


def _quoted(text: str, quote: str) -> str:
    return quote + text.replace(quote, quote * 2) + quote


def _map(content: Item, write: Callable[[Value], str]) -> str:
    pairs = (_quoted(name, "'") + ": " + write(value) for name, value in content.items())
    return "{" + ", ".join(pairs) + "}"


def _has_binary(value: Value) -> bool:
    """Return whether a value holds a binary, for which there is no literal."""
    children = value.get("L") or value.get("M", {}).values()
    return type_of(value) in ("B", "BS") or any(map(_has_binary, children))


class _StatementWriter(Writer):
    def __init__(self, style: Random) -> None:
        super().__init__(style)
        self.parameters: list[Value] = []

    def name(self, name: str) -> str:
        return name if is_plain(name) and self.style.random() < 0.5 else _quoted(name, '"')

    def value(self, value: Value) -> str:
        if self.style.random() < 0.5 or size(value) > LITERAL_BYTES_MAX or _has_binary(value):
            return self._parameter(value)
        return self._literal(value)

    def _parameter(self, value: Value) -> str:
        self.parameters.append(value)
        return "?"

    def _literal(self, value: Value) -> str:
        ((kind, content),) = value.items()
        match kind:
            case "S":
                return _quoted(content, "'")
            case "N" | "BOOL":
                return str(content).lower()
            case "NULL":
                return "NULL"
            case "L":
                return f"[{', '.join(map(self._literal, content))}]"
            case "M":
                return _map(content, self._literal)
        return f"<<{', '.join(map(self._literal, members(value)))}>>"

    def text(self, tree: Any) -> str:
        varies = self.style.random() < 0.6
        match tree:
            case Node("IN", [left, *candidates]) if varies:
                return f"{self.text(left)} IN {self._parameter({'L': candidates})}"
            case Node("IN", [left, *candidates]):
                return f"{self.text(left)} IN [{self.listed(candidates)}]"
            case Node("attribute_exists", [path]) if varies:
                return f"{self.path(path)} IS NOT MISSING"
            case Node("attribute_not_exists", [path]) if varies:
                return f"{self.path(path)} IS MISSING"
            case Node("attribute_type", [path, {"S": kind}]) if varies and kind in _TYPE_NAMES:
                return f"{self.path(path)} IS {_TYPE_NAMES[kind]}"
            case Node(name, _):
                require(name != "if_not_exists")
        return super().text(tree)

    def _where(self, *conditions: Node | None) -> str:
        """Return a WHERE clause of all the conditions, in any order and grouping."""
        terms = list(filter(None, conditions))
        while len(terms) > 1:
            self.style.shuffle(terms)
            terms[:2] = [joined("AND", *terms[:2])]
        return f" WHERE {self.text(terms[0])}" if terms else ""

    def _where_key(self, key: Item, condition: Node | None = None) -> str:
        return self._where(*(node("=", (name,), value) for name, value in key.items()), condition)

    def _action(self, action: Node) -> str:
        path, operand = self.path(action.operands[0]), action.operands[-1]
        if action.name == "REMOVE":
            return f"REMOVE {path}"
        if action.name == "SET":
            return f"SET {path} = {self.text(operand)}"
        require(type_of(operand) in SET_TYPES)
        return f"SET {path} = set_{action.name.lower()}({path}, {self.text(operand)})"

    def write(self, write: Write) -> str:
        table, condition = f'"{write.table.name}"', write.condition
        require(attributes_of(condition).isdisjoint(write.table.primary.keys))
        match write.kind:
            case "Put":
                require(not condition and write.returns == "NONE")
                return f"INSERT INTO {table} VALUE {_map(write.item, self.value)}"
            case "ConditionCheck":
                require(not write.returns_old_on_failure)  # EXISTS never returns the item
                return f"EXISTS(SELECT * FROM {table}{self._where_key(write.item, condition)})"
            case "Update":
                require(write.actions)
                text = f"UPDATE {table} {' '.join(map(self._action, write.actions))}"
            case _:
                text = f"DELETE FROM {table}"
        text += self._where_key(write.item, condition)
        if write.returns != "NONE":
            text += f" RETURNING {write.returns.replace('UPDATED', 'MODIFIED').replace('_', ' ')} *"
        return text

    def _select(self, projection: tuple[Path, ...], *source: str) -> str:
        require(len(set(map(column_name, projection))) == len(projection))
        return f"SELECT {self.listed(projection) or '*'} FROM " + ".".join(
            f'"{each}"' for each in source if each
        )

    def get(self, get: Get) -> str:
        return self._select(get.projection, get.table.name) + self._where_key(get.key)

    def read(self, read: Read) -> str:
        table, index, filtered = read.table, read.index, attributes_of(read.filter)
        require(len(index.partition) == 1 and len(index.sort) <= 1)
        require(not read.select and not read.segments)
        if not all(table.projects(index, name) for name in filtered):
            # Only a scan that fetches nothing from the table is known to take such attributes for absent.
            require(not read.keys and filtered.isdisjoint(index.partition))
            require(all(table.projects(index, path[0]) for path in read.projection))
        text = self._select(read.projection, table.name, index.name)
        text += self._where(read.keys, read.filter)
        order = []
        if read.partition_order:
            order.append(f"{self.path(index.partition)} {read.partition_order}")
        if index.sort and (order or read.is_descending):
            order.append(f"{self.path(index.sort)} {'DESC' if read.is_descending else 'ASC'}")
        return f"{text} ORDER BY {', '.join(order)}" if order else text
