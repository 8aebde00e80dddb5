"""What the work of a row needs of a system, and how answers are checked."""

import itertools
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar

from tests.bench.features.items import PROJECTED, WANTED, Has, Item, Items, Table, View
from tests.bench.features.meters import Meter, Reading

T = TypeVar("T")
IN_FLIGHT = 16
IN_FLIGHT_MAX = 64


def in_groups(numbers: Sequence[T], size: int) -> list[Sequence[T]]:
    return [numbers[first : first + size] for first in range(0, len(numbers), size)]


@dataclass
class Tables:
    """The tables of one running system, which all its interfaces share."""

    kept: dict[object, Table] = field(default_factory=dict)
    _numbers: Iterator[int] = field(default_factory=itertools.count)

    def new_name(self) -> str:
        return f"items{next(self._numbers)}"


class Store(ABC):
    """One interface of a system.

    Beside these methods it has one for each operation of `calls`, which returns a request for `ask`.

    Attributes:
        is_typed: Whether it returns items in DynamoDB's JSON, and not as plain JSON.
    """

    is_typed: bool
    tables: Tables

    @abstractmethod
    def read_cpu(self) -> Reading: ...

    @abstractmethod
    def create(self, name: str, has: Has) -> None:
        """Return once an empty table can be used."""

    @abstractmethod
    def ask(self, requests: Sequence[Any], in_flight: int = IN_FLIGHT) -> list[Any]:
        """Return the answers, unread if the interface allows that. All requests must succeed."""

    @abstractmethod
    def items_in(self, answer: Any) -> list[Item]: ...

    @abstractmethod
    def count_in(self, answer: Any) -> int: ...

    @abstractmethod
    def batch_write(self, table: Table, numbers: Sequence[int]) -> Any: ...

    @abstractmethod
    def everything(self, table: Table, index: str = "") -> Iterator[Item]:
        """Yield all items of a table, or of one of its indexes."""

    def catch_up(self, table: Table, has: Has, newest: Sequence[int]) -> None:  # noqa: B027
        """Return when indexes and archive have these items. Most systems write them before they answer."""

    @property
    def plain(self) -> "Store":
        """The interface through which tables are filled and checked."""
        return self

    def new_table(self, items: Items, count: int, has: Has = Has.NOTHING) -> Table:
        table = Table(self.tables.new_name(), items, count)
        self.plain.create(table.name, has | items.keys)
        batches = in_groups(range(count), max(1, min(25, 400_000 // items.size)))
        for some in in_groups(batches, 200):
            self.plain.ask([self.plain.batch_write(table, each) for each in some], 8)
        self.plain.catch_up(table, has & Has.INDEXES, range(count))
        return table

    def table(self, items: Items, count: int, has: Has = Has.NOTHING, use: str = "read") -> Table:
        """Return a filled table, which rows with the same `use` share."""
        if (key := (items, count, has, use)) not in self.tables.kept:
            self.tables.kept[key] = self.new_table(items, count, has)
        return self.tables.kept[key]

    def check(
        self, table: Table, found: Iterable[Item], numbers: Iterable[int], view: View = View.WHOLE
    ) -> None:
        """Assert that `found` is what a view shows of these items, each once."""
        if view is View.FILTER:
            numbers = (each for each in numbers if table.items.head(each)["kind"] == WANTED)
        missing = set(numbers)
        for item in found:
            number = table.items.number_of(item, is_typed=self.is_typed)
            assert number in missing, f"item {number} of {table.name} is not due, or comes twice"
            missing.remove(number)
            due = table.item(number, is_typed=self.is_typed)
            if view is View.PROJECTION:
                due = {name: due[name] for name in PROJECTED}
            assert item == due, f"item {number} of {table.name} is wrong: {str(item)[:300]}"
        assert not missing, f"{len(missing)} items of {table.name} are missing"

    def check_table(self, table: Table, index: str = "") -> None:
        self.plain.check(table, self.plain.everything(table, index), table.numbers())


class Run(NamedTuple):
    """One system's part in a row.

    Attributes:
        store: None for a floor.
        count: The items in the row's table.
        amount: The items of one turn.
    """

    store: Any
    meter: Meter
    items: Items
    count: int
    amount: int
    turns: int


Work = Callable[[Run], Iterator[None]]
"""Prepares, takes the turns and checks. It yields after preparing and after each turn, and the others go on."""
