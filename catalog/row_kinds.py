"""How a kind of catalog row describes itself.

To add a kind, write one module with a frozen dataclass that has a `version`, and pass that to
`json_rows.json_row_kind` (`dax/rows.py` is an example). Use an `item_layouts.Layout` only if a write must put a
condition on another attribute than `version`. Then list the kind in `stored_rows.ROW_KINDS`, and say in `fates.py`
what becomes of it in a backup, a restore, a recovery and a rotation.
`CatalogView.rows` and `CatalogClient.fetch`, `fetch_all` and `watch` take the dataclass.

A process never replaces a row in its copy by one with a lower version. If a name can be deleted and used again,
start the new row above every version of the old one, for example at `CatalogClient.first_version`.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from catalog.item_layouts import Item, StoredItem


class Row(Protocol):
    """An immutable row of a kind in `stored_rows.ROW_KINDS`."""

    @property
    def version(self) -> int:
        """Grows by one with every write of the row."""


RowT = TypeVar("RowT", bound=Row)


@dataclass(frozen=True, slots=True)
class RowKind(Generic[RowT]):
    """How the rows of one class are stored.

    Attributes:
        name: The partition key of the rows. It is stored, so it never changes.
        row_type: The class of the rows.
        sort_key: Returns a row's sort key, which must be unique among all rows of the kind.
        attributes: Returns a row's attributes, except `pk`, `sk` and `version`.
        parse: Builds a row from its whole item and ignores unknown attributes. It raises `KeyError`, `TypeError` or
            `ValueError` for a damaged item.
        scope: If given, a row's partition key is `<name>#<scope of the row>`.
        grants_access: If true, a process forgets a row when it cannot read the row's next version, which may be a
            revocation. Otherwise it keeps the last version that it could read.
        stand_in: For a kind whose absence would grant access. It takes the sort key and the version of a row that
            is damaged or for newer releases, and returns the strictest row, which counts in its place.
    """

    name: str
    row_type: type[RowT]
    sort_key: Callable[[RowT], str]
    attributes: Callable[[RowT], Item]
    parse: Callable[[StoredItem], RowT]
    scope: Callable[[RowT], str] | None = None
    grants_access: bool = False
    stand_in: Callable[[str, int], RowT] | None = None

    def partition_key(self, row: RowT) -> str:
        """Return the value of the row's attribute `pk`."""
        return self.name if self.scope is None else f"{self.name}#{self.scope(row)}"
