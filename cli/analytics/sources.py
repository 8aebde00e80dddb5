"""The items of a table at one moment, and how they come from the archive through an admin."""

from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from cli.backups.past import Past, PastTable
from cli.connecting.connection import AdminTarget
from datamodel.formatting import iso_time_ms
from datamodel.items.key_encoding import KeySchema


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A table at one moment.

    Attributes:
        name: The table's name.
        at_ms: The moment, in Unix milliseconds.
        origin: What it is read from, for messages.
        keys: The types of its keys by their names; empty for an export, which does not tell them.
        items: Yields the JSON of each item once, in its normal form, and raises unless it has yielded all.
    """

    name: str
    at_ms: int
    origin: str
    keys: Mapping[str, str]
    items: Callable[[], Generator[bytes, None, None]]

    @property
    def time(self) -> str:
        """The moment as `--time` reads it."""
        return iso_time_ms(self.at_ms)


def from_archive(admin: AdminTarget, names: Sequence[str], at_ms: int) -> list[Snapshot]:
    """Return live tables, all at one moment; with 0, one that holds every acknowledged write.

    This function and the items raise `PastUnreadable` or `NotAdmitted`.
    """
    past = Past(admin)
    moment = past.moment(names, at_ms)

    def items(table: PastTable) -> Generator[bytes, None, None]:
        yield from past.items(table, moment.at_ms)

    return [
        Snapshot(name, moment.at_ms, "the archive", _keys(table.schema), partial(items, table))
        for name, table in moment.tables.items()
    ]


def _keys(schema: KeySchema) -> dict[str, str]:
    keys = {schema.partition_name: schema.partition_type, schema.sort_name: schema.sort_type}
    return {name: kind for name, kind in keys.items() if name and kind}
