"""The numbers that DAX clients send instead of an item's attribute names.

A client remembers each number for as long as it runs. If a number came to mean other names, as a counter's could
after a restore, items would be corrupted without any error. So a number is a hash of its names. One that the
catalog has lost is then refused, and never misread.
"""

from contextlib import suppress
from hashlib import sha256
from typing import Final

from catalog.dax.rows import AttributeListRow
from datamodel.errors import ServiceUnavailableError, ValidationError
from runtime.cluster.catalog import CatalogClient, WriteConflict, insert
from services.dax.wire.cbor import encode

EMPTY: Final = 1
"""The number that DAX's protocol has for the list without names."""
LISTS_MAX: Final = 20_000
"""The most lists.

None can be dropped while a client may remember it, and every copy of the catalog holds them all. An application
that uses ids as attribute names would otherwise fill the memory.
"""
BYTES_MAX: Final = 16 << 20
"""The memory that all lists may take in each copy of the catalog.

It limits long lists, as `LISTS_MAX` does short ones.
"""
NAME_OVERHEAD_BYTES: Final = 64
"""An estimate of what Python takes for a name beside its characters."""


class AttributeLists:
    """The lists in a catalog."""

    def __init__(self, catalog: CatalogClient, earlier: "AttributeLists | None" = None) -> None:
        """Create it. The lists of `earlier` stay readable: clients outlive a reset of `quorate local`."""
        self._catalog = catalog
        kept = (
            {}
            if earlier is None
            else {**earlier._earlier, **earlier._catalog.view.rows(AttributeListRow)}
        )
        self._earlier: dict[str, AttributeListRow] = dict(list(kept.items())[-LISTS_MAX:])

    async def id_of(self, names: tuple[str, ...]) -> int:
        """Return the number of a list of names. A new list is stored in the catalog first."""
        if not names:
            return EMPTY
        encoded = encode(*names)
        # The hash is cut to 52 bits, because JavaScript's numbers are exact only up to 53.
        number = EMPTY + 1 + (int.from_bytes(sha256(encoded).digest()[:8]) >> 12)
        row = self._catalog.view.rows(AttributeListRow).get(str(number))
        if row is None:
            row = await self._store(
                AttributeListRow(number, names, len(encoded) + NAME_OVERHEAD_BYTES * len(names))
            )
        if row.names != names:
            raise ValidationError(
                "DAX cannot tell this item's attribute names from another's. Rename one of them"
            )
        return number

    async def _store(self, row: AttributeListRow) -> AttributeListRow:
        known = self._catalog.view.rows(AttributeListRow).values()
        if (
            len(known) >= LISTS_MAX
            or row.size_bytes + sum(each.size_bytes for each in known) > BYTES_MAX
        ):
            raise ValidationError(
                "DAX has seen too many different sets of top-level attribute names. Keep names such as ids and "
                "times inside a map. Deleting all DAX clusters frees the sets"
            )
        with suppress(WriteConflict):
            await self._catalog.write([insert(row)])
            return row
        stored = await self._catalog.fetch(AttributeListRow, str(row.id))
        if stored is None:
            raise ServiceUnavailableError
        return stored

    async def names_of(self, number: int) -> tuple[str, ...]:
        """Return the list that has this number."""
        if number == EMPTY:
            return ()
        key, catalog = str(number), self._catalog
        row = catalog.view.rows(AttributeListRow).get(key) or self._earlier.get(key)
        if (row := row or await catalog.fetch(AttributeListRow, key)) is None:
            raise ValidationError(
                "This DAX client remembers attribute names of a cluster that is gone. Restart it"
            )
        return row.names
