"""The names of the templates' tables.

A new table has the name that `quorate seed` gives it, which is a longer one if another table would have the same.
If another stack's table has that name, a table without TableName gets its stack's name in front.
A table that was applied keeps its name, whichever stacks come or go beside it.
"""

from collections.abc import Callable, Collection

from cli.applying.record import Record
from cli.seeding.seed import Seed
from cli.templates.contents import Resource
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs


def name_tables(
    seed: Seed, inputs: Inputs, record_of: Callable[[str], Record | None], adopts: Collection[str]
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
        in_stack = _name_in_stack(resource)
        possible = dict.fromkeys(
            filter(None, (name, table.name, table.long_name, table.earlier_name, in_stack))
        )
        if len(possible) > 1:
            name = _chosen({it: record_of(it) for it in possible}, resource, in_stack, adopts)
        # `Seed` accepts two that agree on CreateTable, but their settings may differ.
        if (first := found.setdefault(name, resource)) is not resource:
            raise SeedError(
                table.place,
                f"the table {name!r} is defined at {first.value.place} too: give {first.name} and"
                f" {resource.name} each a TableName of its own",
            )
        inputs.names[table.identity] = name
    return found


def _name_in_stack(resource: Resource) -> str | None:
    """Return the name that no other stack gives a table; None if it has a TableName, or its stack has no name."""
    if resource.value["Properties"]["TableName"].get() is not None or not resource.stack():
        return None
    return f"{resource.stack()}-{resource.name.replace('/', '-')}"


def _chosen(
    records: dict[str, Record | None],
    resource: Resource,
    in_stack: str | None,
    adopts: Collection[str],
) -> str:
    """Return one of a table's possible names, of which the usual one comes first."""
    stack = resource.stack()
    # A table that was applied without a stack may be anybody's, so it comes second.
    for owner in (stack, ""):
        for name, record in records.items():
            if record and record.stack == owner and record.is_of(stack, resource.name):
                return name
    usual, record = next(iter(records.items()))
    is_taken = record is not None and record.stack not in ("", stack) and usual not in adopts
    return in_stack if in_stack and is_taken else usual
