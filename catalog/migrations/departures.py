"""The shared settings `let-go:<region>`, which say when a region was given up before the migration. Pure.

A later replica in that region has the record from its start, which tells it from the one that was given up.
"""

from collections.abc import Collection
from typing import Final

from catalog.global_tables.members import members_of
from catalog.global_tables.membership import live_members
from catalog.global_tables.shared_settings import with_settings
from catalog.regions import Replication
from catalog.tables.table_descriptions import TableDescription

_LET_GO: Final = "let-go:"


def unmigrated_peers(replication: Replication) -> list[str]:
    """Return the other members that are not known to be migrated; all of them if this replica is not."""
    migrated = {name for name, each in members_of(replication).items() if each.can_repair}
    others = sorted({*replication.peers, *live_members(replication)})
    return [name for name in others if not {name, replication.region} <= migrated]


def departure_ms(replication: Replication | None, region: str) -> int:
    """Return when a region was last given up, as far as this table knows; 0: never."""
    settings = () if replication is None else replication.settings
    name = _LET_GO + region
    return next((each.changed_ms for each in settings if each.name == name), 0)


def with_departures(
    table: TableDescription, regions: Collection[str], now_ms: int
) -> TableDescription:
    """Return the table with a record that these regions are given up; itself if all members are migrated."""
    if table.replication is None or not regions or not unmigrated_peers(table.replication):
        return table
    return with_settings(table, {_LET_GO + region: "true" for region in regions}, now_ms)


def has_given_up(one: Replication, other: Replication) -> bool:
    """Return whether one replica knows that another's region was given up since that got its table."""
    return departure_ms(one, other.region) > departure_ms(other, other.region)
