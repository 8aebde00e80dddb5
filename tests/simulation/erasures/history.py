"""What the tables and their backups must hold, by what clients have asked and been told, and nothing else.

Each write has a number, and an item is the numbers of the writes that it is built of. The manual gives the rules:

- An erasure takes the items under its keys from its table, and from that table's past up to then.
- A region that is away loses its own when it hears of the erasure, also those that it has written meanwhile.
- A named ancestor's past loses them up to the fork. Nothing else loses anything, and no key is banned.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import count

Item = frozenset[int]
Items = dict[str, Item]


@dataclass(eq=False)
class Table:
    """A table, which may be deleted.

    Attributes:
        name: Its name, which other tables may have had before, and may have later.
        table_id: Its TableId in its first region.
        items: By the letter of each region that has it.
        forks: For each ancestor, the number of the moment from which this table descends.
        unheard: By region, the keys of the erasures that it has yet to hear of.
    """

    name: str
    table_id: str
    items: dict[str, Items]
    forks: dict["Table", int] = field(default_factory=dict)
    unheard: dict[str, set[str]] = field(default_factory=dict)
    is_deleted: bool = False


@dataclass(eq=False)
class Moment:
    """A backup, or a point in time.

    Attributes:
        source: A backup's ARN, or Unix seconds.
        items: What its restore must have.
        alternatives: While regions meet, what each key may have instead; None stands for no item.
    """

    table: Table
    region: str
    number: int
    source: str | float
    items: Items
    alternatives: Items | None = None


class History:
    """All tables and moments of a run."""

    def __init__(self) -> None:
        self.tables: list[Table] = []
        self.moments: list[Moment] = []
        self.is_apart = False
        self.next_number = count(1).__next__

    def add(self, name: str, table_id: str, regions: str, source: Moment | Items) -> Table:
        """Note a new table, which is restored from a moment or filled with items."""
        items = source.items if isinstance(source, Moment) else source
        table = Table(name, table_id, {each: dict(items) for each in regions})
        if isinstance(source, Moment):
            table.forks = {source.table: source.number, **source.table.forks}
        self.tables.append(table)
        return table

    def _reached(self, table: Table, region: str) -> list[str]:
        return [region] if self.is_apart else list(table.items)

    def write(self, table: Table, region: str, key: str, item: Item | None) -> None:
        for each in self._reached(table, region):
            table.items[each].pop(key, None)
            table.items[each].update({} if item is None else {key: item})

    def remember(self, table: Table, region: str, source: str | float) -> Moment:
        moment = Moment(table, region, self.next_number(), source, dict(table.items[region]))
        self.moments.append(moment)
        return moment

    def erase(
        self, table: Table, region: str, keys: Collection[str], ancestors: Collection[Table] = ()
    ) -> None:
        reached = self._reached(table, region)
        for each in table.items:
            if each in reached:
                self._take(table, each, keys)
            else:
                table.unheard.setdefault(each, set()).update(keys)
        for moment in self.moments:
            if moment.table in ancestors and moment.number <= table.forks[moment.table]:
                _drop(moment.items, keys)

    def _take(self, table: Table, region: str, keys: Collection[str]) -> None:
        _drop(table.items[region], keys)
        for moment in self.moments:
            if (moment.table, moment.region) == (table, region):
                _drop(moment.items, keys)
                _drop(moment.alternatives or {}, keys)

    def meet(self, table: Table) -> None:
        """The regions hear of each other's erasures. Of the writes that are left, the last one wins."""
        self.is_apart = False
        while table.unheard:
            self._take(table, *table.unheard.popitem())
        newest: Items = {}
        for items in table.items.values():
            for key, item in items.items():
                newest[key] = max(item, newest.get(key, item), key=max)
        table.items = {each: dict(newest) for each in table.items}


def _drop(items: Items, keys: Collection[str]) -> None:
    for key in keys:
        items.pop(key, None)


def fault(
    found: Items, expected: Items, alternatives: Items | None = None
) -> tuple[str, object] | None:
    """Return the kind and the details of a violation; None if each key has what is expected, or its alternative."""
    for key in sorted({*found, *expected}):
        item, right = found.get(key), expected.get(key)
        if item != right and (alternatives is None or item != alternatives.get(key)):
            is_more = item is not None and not item <= (right or frozenset())
            return "erased-item-back" if is_more else "item-missing", (key, item, right)
    return None
