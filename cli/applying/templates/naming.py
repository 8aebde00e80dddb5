"""The names of the templates' tables.

A new table has the name that `quorate seed` gives it, which is a longer one if another table would have the same.
A table that was applied keeps its name, whichever stacks come or go beside it.
"""

from collections.abc import Callable

from cli.applying.record import Record
from cli.seeding.errors import SeedError
from cli.seeding.seed import Resource, Seed
from cli.seeding.templates.inputs import Inputs


def name_tables(
    seed: Seed, inputs: Inputs, record_of: Callable[[str], Record | None]
) -> dict[str, Resource]:
    """Return the tables by their final names, and tell `inputs` these names. Raises `SeedError`."""
    found: dict[str, Resource] = {}
    for table in (table for part in seed.parts for table in part.tables):
        if (resource := table.resource) is None:
            raise SeedError(table.place, "this is no template; `quorate seed` creates its table")
        if table.identity in inputs.names:
            continue  # its file is named twice
        name = table.name
        if (long := seed.definitions.get(table.long_name or "")) and long.long_name == long.name:
            name = long.name
        possible = dict.fromkeys(
            filter(None, (name, table.name, table.long_name, table.earlier_name))
        )
        if len(possible) > 1:
            name = next((it for it in possible if _is_own(record_of(it), resource)), name)
        # `Seed` accepts two that agree on CreateTable, but their settings may differ.
        if (first := found.setdefault(name, resource)) is not resource:
            raise SeedError(
                table.place,
                f"the table {name!r} is defined at {first.value.place} too: give {first.name} and"
                f" {resource.name} each a TableName of its own",
            )
        inputs.names[table.identity] = name
    return found


def _is_own(record: Record | None, resource: Resource) -> bool:
    return record is not None and record.is_of(resource.stack(), resource.name)
