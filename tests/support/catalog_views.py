"""A catalog in memory, made of given rows."""

from catalog.stored_rows import row_key
from runtime.cluster.catalog_view import CatalogView


def view_with(rows) -> CatalogView:
    view = CatalogView()
    for key, row in {row_key(row): row for row in rows}.items():
        view.apply(key, row)
    return view
