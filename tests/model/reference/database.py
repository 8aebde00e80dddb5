"""The items of all tables, and what reads and writes of them result in."""

from dataclasses import dataclass
from typing import Any

from tests.model.reference.expressions import attributes_of, holds, updated
from tests.model.reference.steps import PARTIQL, Read, Write
from tests.model.reference.tables import Table, ranks
from tests.model.reference.values import Invalid, Item, Path, look_up, normal_item, project

INVALID, CONDITION_FAILED, DUPLICATE = "ValidationError", "ConditionalCheckFailed", "DuplicateItem"


@dataclass(frozen=True)
class Effect:
    """What a write would do. An absent item is empty. If `errors` has several, DynamoDB may report any."""

    write: Write
    old: Item
    new: Item
    errors: frozenset[str]

    @property
    def returned(self) -> Item:
        """The attributes that `ReturnValues` asks for."""
        extent, _, version = self.write.returns.partition("_")
        item = {"OLD": self.old, "NEW": self.new, "": {}}[version]
        if extent == "UPDATED":
            return project(item, (action.operands[0] for action in self.write.actions))
        return item


class Database:
    """Items in their normal form, by `Table.identity`."""

    def __init__(self) -> None:
        self._items: dict[tuple[Any, ...], Item] = {}

    def item(self, table: Table, key: Item) -> Item:
        return self._items.get(table.identity(key), {})

    def items(self, table: Table) -> list[Item]:
        return [item for (name, *_), item in self._items.items() if name == table.name and item]

    def effect(self, write: Write, notation: str) -> Effect:
        """Evaluate a write without applying it."""
        old = new = self.item(write.table, write.item)
        errors = {_refusal(write, old, notation)} - {""}
        try:
            new = _written(write, old)
            write.table.check(new)
        except Invalid:
            errors.add(INVALID)
        return Effect(write, old, new, frozenset(errors))

    def apply(self, effect: Effect) -> None:
        self._items[effect.write.identity] = effect.new

    def evaluated(self, read: Read) -> list[Item]:
        """Return the items that a read passes over before its filter, ordered by partition key and `position`."""
        items = [
            item
            for item in self.items(read.table)
            if read.index.has(item) and holds(read.keys, item)
        ]
        items.sort(key=lambda item: position(read, item), reverse=read.is_descending)
        items.sort(key=lambda item: collection(read, item), reverse=read.partition_order == "DESC")
        return items


def _refusal(write: Write, old: Item, notation: str) -> str:
    if notation == PARTIQL:
        match write.kind, bool(old):
            case "Put", True:
                return DUPLICATE
            case "Update", False:
                return CONDITION_FAILED
            case "Delete", False:
                return ""
    return "" if holds(write.condition, old) else CONDITION_FAILED


def _written(write: Write, old: Item) -> Item:
    match write.kind:
        case "Put":
            return normal_item(write.item)
        case "Delete":
            return {}
        case "ConditionCheck":
            return old
    if old:
        return updated(old, write.actions)
    # On an absent item, removals are ignored. An update that has nothing else creates no item.
    others = tuple(action for action in write.actions if action.name not in ("REMOVE", "DELETE"))
    return updated(normal_item(write.item), others) if others or not write.actions else {}


def collection(read: Read, item: Item) -> tuple[Any, ...]:
    """Return an item's partition key in the index that is read."""
    return ranks(item, read.index.partition)


def position(read: Read, item: Item) -> tuple[Any, ...]:
    """Return an item's place in its collection. In a global index, items can share one and come in any order."""
    return ranks(item, read.index.sort + (() if read.index.is_global else read.table.primary.sort))


def is_refused(read: Read) -> bool:
    """Return whether a read is a Query of a global index whose filter names what the index lacks."""
    is_projected = all(read.table.projects(read.index, name) for name in attributes_of(read.filter))
    return read.index.is_global and read.keys is not None and not is_projected


def passes_filter(read: Read, item: Item) -> bool:
    """Apply a read's filter. Only a Query or Scan of a local index fetches attributes from the table for it."""
    sees_entry = read.index.is_global or read.route.notation == PARTIQL
    return holds(read.filter, read.table.entry(read.index, item) if sees_entry else item)


def row(read: Read, item: Item) -> Item:
    """Return what a read shows of an item."""
    if read.projection or read.select == "ALL_ATTRIBUTES":
        return shown(item, read.projection, has_columns=read.route.notation == PARTIQL)
    return read.table.entry(read.index, item)


def shown(item: Item, projection: tuple[Path, ...], *, has_columns: bool) -> Item:
    """Return an item's projection. Outside transactions, PartiQL has a column for each path."""
    if not projection:
        return item
    if not has_columns:
        return project(item, projection)
    return {column_name(path): value for path in projection if (value := look_up(item, path))}


def column_name(path: Path) -> str:
    last = path[-1]
    return last if isinstance(last, str) else f"{column_name(path[:-1])}[{last}]"
