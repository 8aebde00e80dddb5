"""The rows that a cluster backup keeps exactly as the catalog stores them (`fates.InBackup.ROWS`)."""

from collections.abc import Iterable
from dataclasses import dataclass

import msgspec

from catalog.cluster_backups.omissions import Omission
from catalog.erasures.rows import ErasureRow
from catalog.fates import FATES, InBackup
from catalog.identities.directory import Rows
from catalog.row_kinds import Row, RowT
from catalog.rows import BadRow
from catalog.stored_rows import parse_row, row_item


def saved_rows(catalog: Rows) -> tuple[bytes, ...]:
    """Return the JSON of the stored item of every such row."""
    return tuple(
        msgspec.json.encode(row_item(row))
        for row_type, fate in FATES.items()
        if fate.backup is InBackup.ROWS
        for _, row in sorted(catalog.rows(row_type).items())
    )


@dataclass(frozen=True, slots=True)
class ParsedRows:
    """The saved rows that this release can restore, and an omission for each other."""

    rows: tuple[Row, ...]
    omissions: tuple[Omission, ...]

    def of(self, row_type: type[RowT]) -> list[RowT]:
        """Return the rows of one kind."""
        return [row for row in self.rows if isinstance(row, row_type)]


def parsed_rows(saved: Iterable[bytes]) -> ParsedRows:
    """Read what `saved_rows` has returned, perhaps in a newer release."""
    rows, omissions = [], []
    for item in map(msgspec.json.decode, saved):
        try:
            row = parse_row(item)
        except BadRow:
            row = None
        if row is not None and FATES[type(row)].backup is InBackup.ROWS:
            rows.append(row)
        elif not isinstance(
            row, ErasureRow
        ):  # 1.0.0rc2 saved those. Restores read them in the store.
            reason = "only a newer release can restore it"
            omissions.append(Omission(item["pk"]["S"], item["sk"]["S"], reason))
    return ParsedRows(tuple(rows), tuple(omissions))
