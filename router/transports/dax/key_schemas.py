"""Notices clients that remember the key schema of an earlier table of the same name.

A client asks once for a table's key schema, and then sends keys as bare values. If the table is created anew with
another key, those values would be taken for the new key's attributes, and name the wrong item. No request says
which schema its client has. So the catalog keeps the schema that was last given out under each name.

A connection that has asked for the present schema is always served. Others are refused while nobody has asked since
the key changed, and in any case until clients have forgotten the old schema.
"""

from typing import Final

from catalog.dax.rows import KeySchemaRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ServiceUnavailableError, ValidationError
from datamodel.items.key_encoding import KeySchema
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    RowWrite,
    WritePlan,
    insert,
    remove,
    update,
)

REMEMBERED_MS: Final = 70_000
"""AWS's clients for Python and JavaScript keep a schema for a minute. The rest is for routers that lag."""
ROWS_MAX: Final = 10_000
"""The number of rows beyond which each new one replaces the oldest whose table is gone.

Rows outlive their tables, and every copy of the catalog holds them all.
"""
ATTEMPTS_MAX: Final = 5
"""How often a row's write is tried after conflicts. Routers that race write the same schema, so few are needed."""


def client_schema(table: TableDescription) -> KeySchema:
    """Return what a client knows of a table's key schema. The secret is no part of that."""
    keys = table.key_schema
    return KeySchema(keys.partition_name, keys.partition_type, keys.sort_name, keys.sort_type)


def stale_schema(name: str) -> ValidationError:
    """Return the error for a client that may have encoded its keys for another table."""
    return ValidationError(
        f"The provided key element does not match the schema. Table {name} was created anew with another key, and "
        "this DAX client may remember the old one. Try again in a minute, or restart the client"
    )


class KeySchemas:
    """The schemas that were given to clients."""

    def __init__(self, catalog: CatalogClient, earlier: "KeySchemas | None" = None) -> None:
        """Create it. The rows of `earlier` still count: clients outlive a reset of `quorate local`."""
        self._catalog, self._rows = catalog, catalog.view.rows(KeySchemaRow)
        kept = {} if earlier is None else {**earlier._earlier, **earlier._rows}
        self._earlier: dict[str, KeySchemaRow] = dict(list(kept.items())[-ROWS_MAX:])

    async def note(self, table: TableDescription) -> None:
        """Record that a client is about to get a table's schema. Raises `CatalogUnavailable`."""
        known = self._rows.get(table.name)
        if known is not None and known.schema == client_schema(table):
            return

        async def plan() -> WritePlan[None]:
            stored = await self._catalog.fetch(KeySchemaRow, table.name)
            return self._writes(table, stored), None

        try:
            await self._catalog.change(plan, ATTEMPTS_MAX)
        except CatalogUnavailable:
            # A table that has no row yet is served while the catalog is away. The next client adds the row.
            if known is not None:
                raise

    def _writes(self, table: TableDescription, stored: KeySchemaRow | None) -> list[RowWrite]:
        if stored is not None and stored.schema == client_schema(table):
            return []
        if stored is not None and stored.table_id > table.table_id:
            raise ServiceUnavailableError  # this router has not heard of the newer table yet
        before = stored or self._earlier.get(table.name)
        has_changed = before is not None and before.schema != client_schema(table)
        row = KeySchemaRow(
            table.name,
            table.table_id,
            client_schema(table),
            table.created_ms + REMEMBERED_MS if has_changed else 0,
            1 if stored is None else stored.version + 1,
        )
        if stored is not None:
            return [update(row)]
        if len(self._rows) < ROWS_MAX:
            return [insert(row)]
        tables = self._catalog.view.tables
        unused = (each for name, each in self._rows.items() if name not in tables)
        oldest = min(unused, key=lambda each: each.table_id, default=None)
        return [insert(row)] if oldest is None else [insert(row), remove(oldest)]

    def may_be_stale(self, name: str, schema: KeySchema, now_ms: float) -> bool:
        """Whether a client that has not asked on its present connection may have another schema for a table."""
        if (row := self._rows.get(name)) is not None:
            return row.schema != schema or now_ms < row.mixed_until_ms
        return (row := self._earlier.get(name)) is not None and row.schema != schema
