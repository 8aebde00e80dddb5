"""Departures: regions that the others removed from a global table without their knowledge. Pure.

A region that is unreachable for too long, or gone for good, loses its replica in all other regions. If it comes
back, its table still has items that the others have deleted and forgotten. So none of that table's changes may
reach them, and it cannot be a replica again: it has to be deleted there first. The others record the time of the
removal in the shared settings. A replica that is made later has that record from the start; the old one does not.

The removed region's last writes may have reached only some of the others. So these copy all their items to one
another (`RegionRule.let_go`).
"""

import json
from dataclasses import replace
from typing import Final

from datamodel.catalog.global_tables.shared_settings import with_settings
from datamodel.catalog.regions import Replication
from datamodel.catalog.tables.table_descriptions import TableDescription

_PREFIX: Final = "let-go:"
_COPIES: Final = f"{_PREFIX}nobody:"


def departure_ms(replication: Replication | None, region: str) -> int:
    """Return when a region was last removed, as far as this table knows; 0: never."""
    settings = () if replication is None else replication.settings
    name = _PREFIX + region
    return next((each.changed_ms for each in settings if each.name == name), 0)


def last_departure_ms(replication: Replication | None) -> int:
    """Return when any region was last removed; 0: never."""
    settings = () if replication is None else replication.settings
    return max((each.changed_ms for each in settings if each.name.startswith(_PREFIX)), default=0)


def last_repair_ms(replication: Replication, region: str) -> int:
    """Return when a region may last have gone on without its unsent writes; 0: never.

    That is its own removal, or any order for new copies, which each restore leaves.
    """
    copies = (each.changed_ms for each in replication.settings if each.name.startswith(_COPIES))
    return max([departure_ms(replication, region), *copies])


def with_departures(table: TableDescription, regions: list[str], now_ms: int) -> TableDescription:
    """Return the table with a record that these regions were removed now. One without replicas needs none."""
    if table.replication is None or not regions:
        return table
    noted = with_settings(table, {_PREFIX + region: "true" for region in regions}, now_ms)
    return replace(noted, rules_version=table.rules_version + 1)


def with_new_copies(table: TableDescription, cause: str, now_ms: int) -> TableDescription:
    """The table with a note that makes all regions copy everything to one another, as after a departure.

    Returns the table itself if this region's last such note has that `cause`.
    """
    replication = table.replication
    if replication is None:
        return table
    # No region has such a name, so none is removed. Older releases copy all the same.
    name = _COPIES + replication.region
    if replication.setting(name) == cause:
        return table
    later_ms = max(now_ms, last_departure_ms(replication) + 1)
    noted = with_settings(table, {name: json.dumps(cause)}, later_ms)
    return replace(noted, rules_version=table.rules_version + 1)


def are_apart(one: Replication, other: Replication) -> bool:
    """Whether either region was removed since it got its replica, according to the other."""
    return any(
        departure_ms(known, replica.region) > departure_ms(replica, replica.region)
        for known, replica in ((one, other), (other, one))
    )
