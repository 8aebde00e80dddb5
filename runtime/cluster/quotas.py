"""Holds a new or changed table to the quotas, however many requests ask for more at once.

Every write that gives a table more also writes the counter of table numbers, under the condition that it is
unchanged since before the tables were counted. So of two requests that have counted the same tables, one writes,
and the other counts again.
"""

from dataclasses import replace

from catalog.quotas.checks import check_growth, may_grow
from catalog.quotas.rows import NO_QUOTAS, QUOTAS, Quotas
from catalog.rows import NEXT_TABLE_ID, SettingRow
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import READ_TIMEOUT_S, CatalogClient, RowWrite, update
from runtime.cluster.catalog_view import CatalogView


def quotas_in(view: CatalogView) -> Quotas:
    """Return the quotas as this copy of the catalog has them."""
    return view.rows(Quotas).get(QUOTAS, NO_QUOTAS)


async def fetch_counter(
    catalog: CatalogClient, timeout_s: float = READ_TIMEOUT_S
) -> SettingRow | None:
    """Return the counter of table numbers, once the copy has all tables and quotas from before it was read.

    Raises:
        CatalogUnavailable: No answer in time.
    """
    counter = await catalog.fetch(SettingRow, NEXT_TABLE_ID, timeout_s)
    await catalog.catch_up(timeout_s)
    return counter


def check_new_table(
    view: CatalogView, draft: TableDescription, region: str, quotas: Quotas | None = None
) -> None:
    """Raise `LimitExceededError` if the copy's quotas, or the given ones, do not allow a new table."""
    # A namesake that has just come makes the write fail, and the next attempt names that as the reason.
    others = [table for table in view.tables.values() if table.name != draft.name]
    check_growth(None, draft, others, quotas or quotas_in(view), region)


async def admit_table(
    catalog: CatalogClient, draft: TableDescription, region: str, timeout_s: float
) -> SettingRow | None:
    """Check a new table against the quotas, and return the counter with which `creation` must write it.

    Raises:
        LimitExceededError: A quota does not allow it.
        CatalogUnavailable: No answer in time.
    """
    counter = await fetch_counter(catalog, timeout_s)
    check_new_table(catalog.view, draft, region)
    return counter


async def admit_change(
    catalog: CatalogClient,
    before: TableDescription,
    after: TableDescription,
    region: str,
    timeout_s: float = READ_TIMEOUT_S,
) -> list[RowWrite]:
    """Check a table's change against the quotas, and return what to write with it. Raises as `admit_table`."""
    if not may_grow(before, after):
        return []
    counter, view = await fetch_counter(catalog, timeout_s), catalog.view
    check_growth(before, after, view.tables.values(), quotas_in(view), region)
    return [] if counter is None else [update(replace(counter, version=counter.version + 1))]
