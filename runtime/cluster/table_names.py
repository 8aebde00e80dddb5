"""Adds the table's name to log lines about a partition, because a group's number means little to a reader.

The names come from the process's copy of the catalog. A line never waits for a name: an unknown one is omitted.
"""

import logging
from collections.abc import Callable
from typing import Final, TypeAlias

from catalog.rows import CATALOG_GROUP
from runtime.cluster.catalog_view import CatalogView

LookUp: TypeAlias = Callable[[int, int | None], str | None]
"""A function that returns the name of a group's table. It also gets the table id, if the log line has one."""
CATALOG: Final = "(catalog)"
"""The table name in log lines about the catalog's own group."""


class TableNamer(logging.Filter):
    """Adds `table` to records that have a `group`."""

    def __init__(self, look_up: LookUp) -> None:
        super().__init__()
        self._look_up = look_up

    def filter(self, record: logging.LogRecord) -> bool:
        """Add the table's name if it is known. No record is dropped."""
        fields = vars(record)
        if "group" in fields and "table" not in fields:
            group = fields["group"]
            name = (
                self._look_up(group, fields.get("table_id")) if group != CATALOG_GROUP else CATALOG
            )
            if name is not None:
                fields.pop("table_id", None)
                fields["table"] = name
        return True


def name_tables(look_up: LookUp) -> None:
    """Add the names of tables to lines about their partitions, in all logs of this process from now on."""
    for handler in logging.getLogger().handlers:
        handler.addFilter(TableNamer(look_up))


def names_of(view: CatalogView) -> LookUp:
    """The tables' names, from a copy of the catalog."""

    def look_up(group: int, table_id: int | None) -> str | None:
        if table_id is None:
            partition = view.group(group)
            table_id = None if partition is None else partition.table_id
        table = None if table_id is None else view.tables_by_id.get(table_id)
        return None if table is None else table.name

    return look_up
