"""The tables in which a cluster keeps its history and the state of triggers. Clients neither see nor reach them.

Each is marked by a tag that no client can set, so releases that do not know of it take it for an ordinary table.
"""

from collections.abc import Iterable
from typing import Final

from datamodel.catalog.tables.table_descriptions import (
    PARTITIONS_TAG,
    TableDescription,
    TimeToLive,
)
from datamodel.errors import AccessDeniedError
from datamodel.items.key_encoding import KeySchema

HISTORY_TABLE: Final = "quorate-system-history"
TRIGGERS_TABLE: Final = "quorate-system-triggers"
SUBJECTS: Final = {HISTORY_TABLE: "the history", TRIGGERS_TABLE: "the triggers"}
"""What messages call these tables."""
HISTORY_SCHEMA: Final = KeySchema("topic", "S", "key", "S")
EXPIRES: Final = "expires"

_MARK: Final = ("aws:quorate:system", "history")


def history_table(uuid: str, now_ms: int, name: str = HISTORY_TABLE) -> TableDescription:
    """The table as it is created, without its number."""
    return TableDescription(
        name,
        0,
        uuid,
        "CREATING",
        HISTORY_SCHEMA,
        (("topic", "S"), ("key", "S")),
        "PAY_PER_REQUEST",
        now_ms,
        on_demand_since_ms=now_ms,
        tags=(_MARK, (PARTITIONS_TAG, "1")),
        time_to_live=TimeToLive(EXPIRES, is_enabled=True, is_changing=False, changed_ms=now_ms),
    )


def is_system(table: TableDescription) -> bool:
    """Whether a table is one of the cluster's own."""
    return table.name in SUBJECTS and _MARK in table.tags


def users_tables(tables: Iterable[TableDescription]) -> list[TableDescription]:
    """Return the tables that are not the cluster's own."""
    return [table for table in tables if not is_system(table)]


def check_is_users(table: TableDescription | None) -> None:
    """Raise `AccessDeniedError` for the cluster's own table."""
    if table is not None and is_system(table):
        raise AccessDeniedError(f"Table {table.name} belongs to the service")
