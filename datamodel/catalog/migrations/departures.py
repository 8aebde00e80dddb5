"""The shared settings by which older releases shut a region out, and order copies. Pure.

    let-go:<region>          when that region was given up. A later replica there has this record from its start
    let-go:nobody:<region>   that region's latest order that all copy their items to one another

A new record of either kind makes partitions copy everything to each peer that does not pull (`RegionRule.let_go`).
"""

import json
from collections.abc import Collection
from dataclasses import replace
from typing import Final

from datamodel.catalog.global_tables.members import members_of
from datamodel.catalog.global_tables.membership import LET_GO
from datamodel.catalog.global_tables.shared_settings import with_settings
from datamodel.catalog.regions import Replication
from datamodel.catalog.tables.table_descriptions import TableDescription

_COPIES: Final = f"{LET_GO}nobody:"


def older_peers(replication: Replication) -> list[str]:
    """Return the peers that get copies in place of repairs, because they or this region cannot repair."""
    able = {name for name, each in members_of(replication).items() if each.can_repair}
    return [name for name in replication.peers if not {name, replication.region} <= able]


def departure_ms(replication: Replication | None, region: str) -> int:
    """Return when a region was last given up, as far as this table knows; 0: never."""
    settings = () if replication is None else replication.settings
    name = LET_GO + region
    return next((each.changed_ms for each in settings if each.name == name), 0)


def last_departure_ms(replication: Replication | None) -> int:
    """Return the time of the latest record of either kind; 0 if there is none."""
    settings = () if replication is None else replication.settings
    return max((each.changed_ms for each in settings if each.name.startswith(LET_GO)), default=0)


def copy_number(replication: Replication) -> int:
    """Return a number that changes whenever this region's copies must begin again.

    Besides an order, that is when a region gets another replica, and when this one has been filled: items that
    arrive from elsewhere are not sent on. Adopting the rows of a whole replica leaves the number as it was.
    """
    members = members_of(replication)
    made = (each.replica_id - departure_ms(replication, name) - 1 for name, each in members.items())
    is_filling = bool(members) and replication.awaits_copy
    return last_departure_ms(replication) + 2 * sum(max(each, 0) for each in made) + is_filling


def with_departures(
    table: TableDescription, regions: Collection[str], now_ms: int
) -> TableDescription:
    """Return the table with a record that these regions are given up; itself if no peer is older."""
    if table.replication is None or not regions or not older_peers(table.replication):
        return table
    noted = with_settings(table, {LET_GO + region: "true" for region in regions}, now_ms)
    return replace(noted, rules_version=table.rules_version + 1)


def with_new_copies(table: TableDescription, cause: str, now_ms: int) -> TableDescription:
    """Return the table with an order to copy; itself if this region's last one had that `cause`."""
    replication = table.replication
    if replication is None or replication.setting(name := _COPIES + replication.region) == cause:
        return table
    later_ms = max(now_ms, last_departure_ms(replication) + 1)
    noted = with_settings(table, {name: json.dumps(cause)}, later_ms)
    return replace(noted, rules_version=table.rules_version + 1)


def has_given_up(one: Replication, other: Replication) -> bool:
    """Return whether one replica knows that another's region was given up since that got its table."""
    return departure_ms(one, other.region) > departure_ms(other, other.region)
