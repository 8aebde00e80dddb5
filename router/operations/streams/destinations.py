"""What the four operations on streaming destinations share."""

from dataclasses import replace

from catalog.strong_tables.streams import is_deleted_replica
from catalog.tables.table_descriptions import TableDescription, table_not_found
from catalog.triggers.rows import DestinationRow, Members, TriggerState, is_in_force
from router.call import Call
from router.tables.lookup import fetch_table
from router.tables.management import hold, left_s, named_table, now_ms
from services.triggers.destinations import destination_status


async def fetch_destinations(
    call: Call, *, may_be_deleting: bool = False
) -> tuple[TableDescription, dict[str, DestinationRow]]:
    """Return the request's table, and its destinations by ARN, the least recently changed first.

    With `may_be_deleting`, a strong replica whose deletion waits for its destination is found too.
    """
    name, catalog = named_table(call.request.TableName, call), call.services.catalog
    table = await fetch_table(name, call, left_s(call))
    if table is None or not (table.serves_items or (may_be_deleting and is_deleted_replica(table))):
        raise table_not_found(name)
    await catalog.catch_up()
    rows = sorted(catalog.view.rows(DestinationRow).values(), key=lambda row: row.modified_ms)
    return table, {row.arn: row for row in rows if row.table_id == table.table_id}


def state_of(row: DestinationRow, call: Call) -> TriggerState | None:
    """Return what a destination's admin has last said of it."""
    return call.services.catalog.view.rows(TriggerState).get(row.id)


def status_of(row: DestinationRow, call: Call) -> str:
    """Return a destination's `DestinationStatus`."""
    return destination_status(row, state_of(row, call))


def next_generation(row: DestinationRow, transition: str, call: Call) -> DestinationRow:
    """Return the next version of a destination, which its admin has to follow."""
    return replace(
        row,
        generation=row.generation + 1,
        transition=transition,
        modified_ms=now_ms(call),
        version=row.version + 1,
    )


async def answer(row: DestinationRow, call: Call) -> Members:
    """Wait a moment for a change to be in force, and return the members that all its answers have."""
    await hold(call, lambda: is_in_force(row, state_of(row, call)))
    return {"TableName": row.table_name, "StreamArn": row.arn, "DestinationStatus": row.transition}
