"""The catalog's row with all quotas. It is one row, so that one version orders all their changes."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from catalog.json_rows import json_row_kind
from datamodel.limits import ACCOUNT_CAPACITY_UNITS_MAX, TABLE_CAPACITY_UNITS_MAX, TABLES_MAX

QUOTAS: Final = "quotas"
"""The row's name."""
CLUSTER: Final = ""
"""The prefix of the cluster's quotas, with which every name begins."""
PREFIXES_MAX: Final = 500
"""Maximum prefixes with quotas; one more is refused. The row must fit into an item."""

TABLES: Final = "tables"
BYTES: Final = "bytes"
UNITS: Final = {"read": "read_units", "write": "write_units"}
"""The quotas of all tables together, by side."""
TABLE_UNITS: Final = {"read": "table_read_units", "write": "table_write_units"}
"""The quotas of each table and each global index, by side."""

HIGHEST: Final = {
    TABLES: 10_000,
    **dict.fromkeys((*UNITS.values(), *TABLE_UNITS.values()), 10**9),
    BYTES: 1 << 60,
}
"""The highest value of each quota, by its stored name. The lowest is 1."""
DEFAULTS: Final = {
    TABLES: TABLES_MAX,
    **dict.fromkeys(UNITS.values(), ACCOUNT_CAPACITY_UNITS_MAX),
    **dict.fromkeys(TABLE_UNITS.values(), TABLE_CAPACITY_UNITS_MAX),
}
"""The cluster's quotas where none is set."""


@dataclass(frozen=True, slots=True)
class Quotas:
    """All quotas that are set. The row is never deleted, and has version 0 before it is first stored.

    Attributes:
        limits: By prefix, the values by name. No prefix is without values.
        full: The prefixes whose tables had all their bytes when they were last measured.
    """

    limits: dict[str, dict[str, int]] = field(default_factory=dict)
    full: tuple[str, ...] = ()
    version: int = 0

    def of(self, prefix: str) -> dict[str, int]:
        """Return the quotas of a prefix; those of the cluster with their defaults."""
        own = self.limits.get(prefix, {})
        return DEFAULTS | own if prefix == CLUSTER else own

    def over(self, table_name: str, name: str) -> Iterator[tuple[str, int]]:
        """Yield the prefix and the value of each quota of this name that counts a table, the longest first."""
        for length in range(len(table_name) if self.limits else 0, -1, -1):
            if (value := self.of(prefix := table_name[:length]).get(name)) is not None:
                yield prefix, value

    def lowest_for(self, table_name: str, side: str) -> tuple[int, str, str]:
        """Return the most units that a table, or an index of it, can get, with that quota's prefix and name."""
        each, together = TABLE_UNITS[side], UNITS[side]
        found = [(value, prefix, each) for prefix, value in self.over(table_name, each)]
        # The cluster's sum is of provisioned units alone, as on AWS.
        found += [(value, at, together) for at, value in self.over(table_name, together) if at]
        return min(found, key=lambda one: one[0])

    def ceilings(self, table_name: str) -> tuple[int, int]:
        """Return the read and write units at which an on-demand table without a maximum is throttled."""
        return self.lowest_for(table_name, "read")[0], self.lowest_for(table_name, "write")[0]

    def changed(self, prefix: str, values: Mapping[str, int]) -> "Quotas":
        """Return the next version, in which a prefix has these values too. The value 0 removes a quota."""
        own = {
            name: value
            for name, value in {**self.limits.get(prefix, {}), **values}.items()
            if value
        }
        limits = {at: each for at, each in sorted((self.limits | {prefix: own}).items()) if each}
        full = tuple(at for at in self.full if BYTES in limits.get(at, ()))
        return Quotas(limits, full, self.version + 1)

    def with_those_of(self, saved: "Quotas") -> "Quotas":
        """Return these quotas with a backup's for every prefix that has none here. The version stays."""
        return replace(self, limits=dict(sorted((saved.limits | self.limits).items())))

    def without_defaults(self) -> "Quotas":
        """Return the quotas for an operator's restore, whose tables may be from a cluster with higher ones."""
        lifted = {name: HIGHEST[name] for name in DEFAULTS} | self.limits.get(CLUSTER, {})
        return replace(self, limits=self.limits | {CLUSTER: lifted})


NO_QUOTAS: Final = Quotas()
"""What a cluster has before any quota is set."""

QUOTA_ROWS: Final = json_row_kind("quotas", Quotas, lambda _: QUOTAS)
