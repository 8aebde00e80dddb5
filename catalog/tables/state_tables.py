"""The tables in which commands keep their progress. Clients create them, as they do any other table.

A row holds keys of the table that it is about, whose name is the row's partition key, up to a colon.
"""

from typing import Final

COPY_STATE_TABLE: Final = "quorate-copy-state"
"""The table at a target in which replicators keep their positions and leases."""
ITEMS_STATE_TABLE: Final = "quorate-items-state"
"""The table in which `quorate items` keeps the progress of its jobs."""
STATE_TABLES: Final = frozenset((COPY_STATE_TABLE, ITEMS_STATE_TABLE))


def table_of_row(partition_key: str) -> str:
    """Return the name of the table that a row is about."""
    return partition_key.partition(":")[0]
