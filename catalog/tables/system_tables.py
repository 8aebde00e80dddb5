"""The tables in which a cluster keeps its history, the state of triggers, and tokens. Clients cannot reach them.

Each is marked by a tag that no client can set, so releases that do not know of it take it for an ordinary table.
The hidden rows of a key conversion (`key_conversions.py`) count as the cluster's own too.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from catalog.tables.key_conversions import is_hidden, visible_name
from catalog.tables.table_descriptions import PARTITIONS_TAG, TableDescription, TimeToLive
from datamodel.errors import AccessDeniedError
from datamodel.items.key_encoding import KeySchema

HISTORY_TABLE: Final = "quorate-system-history"
TRIGGERS_TABLE: Final = "quorate-system-triggers"
TOKENS_TABLE: Final = "quorate-system:tokens"
"""The table of transactions' tokens. No client can take or use a name with a colon."""
SUBJECTS: Final = {
    HISTORY_TABLE: "the history",
    TRIGGERS_TABLE: "the triggers",
    TOKENS_TABLE: "the tokens",
}
"""What messages call these tables."""
HISTORY_SCHEMA: Final = KeySchema("topic", "S", "key", "S")
TOKENS_SCHEMA: Final = KeySchema("token", "S", None, None)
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


def tokens_table(uuid: str, now_ms: int) -> TableDescription:
    """The table of tokens as it is created. It never has items: its partitions keep tokens as primaries do."""
    return replace(
        history_table(uuid, now_ms, TOKENS_TABLE),
        key_schema=TOKENS_SCHEMA,
        attribute_definitions=(("token", "S"),),
        time_to_live=None,
    )


def is_system(table: TableDescription) -> bool:
    """Whether a table is one of the cluster's own."""
    return is_hidden(table.name) or (table.name in SUBJECTS and _MARK in table.tags)


def subject_of(table: TableDescription) -> str:
    """Return what messages call one of the cluster's own tables."""
    if is_hidden(table.name):
        return (
            f"the {'old partitions' if table.converts_to else 'copy'} of {visible_name(table.name)}"
        )
    return SUBJECTS[table.name]


def users_tables(tables: Iterable[TableDescription]) -> list[TableDescription]:
    """Return the tables that are not the cluster's own."""
    return [table for table in tables if not is_system(table)]


def check_is_users(table: TableDescription | None) -> None:
    """Raise `AccessDeniedError` for the cluster's own table."""
    if table is not None and is_system(table):
        raise AccessDeniedError(f"Table {table.name} belongs to the service")
