"""Kinds of rows that are stored as one JSON text, for rows on which no condition but `version` is ever put.

The names of a row's fields are stored, so they never change. A new field needs a default.
"""

from collections.abc import Callable

import msgspec

from catalog.item_layouts import as_json, number
from catalog.row_kinds import RowKind, RowT
from catalog.table_items import TABLE
from catalog.tables.table_descriptions import TableDescription


def json_row_kind(
    name: str, row_type: type[RowT], sort_key: Callable[[RowT], str]
) -> RowKind[RowT]:
    """Return the kind of row for a frozen dataclass. The arguments are those of `RowKind`."""
    body = as_json(row_type)
    return RowKind(
        name,
        row_type,
        sort_key,
        lambda row: {"body": body.write(row)},
        lambda item: body.read(item["body"]),
    )


def table_text(table: TableDescription) -> str:
    """A table's description as a text that other rows and archives can keep: the JSON of its row's item."""
    return msgspec.json.encode(
        {**TABLE.attributes(table), "version": number(table.version)}
    ).decode()


def table_of_text(stored: str) -> TableDescription:
    """The description in a text of `table_text`."""
    return TABLE.parse(msgspec.json.decode(stored))
