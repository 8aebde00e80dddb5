"""What a replica concludes from another region's row while one of the two is not migrated. Pure."""

from collections.abc import Collection
from typing import Final

from datamodel.catalog.global_tables.members import Event, Member, State, members_of
from datamodel.catalog.global_tables.membership import (
    own_member,
    replication_of,
    with_event,
    with_members,
)
from datamodel.catalog.global_tables.repairs import can_all_repair
from datamodel.catalog.global_tables.watching import WATCHED, Settings
from datamodel.catalog.migrations import adoption, restores
from datamodel.catalog.migrations.departures import unmigrated_peers
from datamodel.catalog.regions import Replication
from datamodel.catalog.rows import NodeRow
from datamodel.catalog.tables.table_descriptions import TableDescription

UPGRADE_ADVICE: Final = (
    "a region of release 0.x cannot share tables with this release: stop all its processes and start the new "
    "release there, without --no-shared-groups or a --data-format-max below 6"
)


def following(
    table: TableDescription,
    region: str,
    row: TableDescription | None,
    settings: Settings,
    nodes: Collection[NodeRow],
) -> TableDescription:
    """Return an adopted table after one step; itself if there is none.

    Args:
        table: This region's replica.
        region: Another region, which this replica or one of its members lists.
        row: Its replica; None if it has none.
        settings: This region's.
        nodes: Its current storage nodes.
    """
    ours = replication_of(table)
    member, own = members_of(ours).get(region), own_member(ours)
    if member is None or member.has_ended:
        # It was made while this region was away, and has no entry of its own to spread.
        if row and row.serves_items and restores.predates_repairs(adoption.adopted(row)):
            return with_members(table, {region: adoption.next_replica(ours, region)})
        return table
    if member.can_repair and own.can_repair:
        return table
    if row is None:
        return table if _is_unmade(member) else with_event(table, region, Event.DETACHED)
    if (changed := adoption.with_their_members(table, replication_of(row))) is not table:
        return changed
    # A copy that needs a sweep takes no heartbeat before its replicas are stale.
    has_taken_beat = restores.is_upgraded(settings.get(WATCHED + region))
    if not own.can_repair and has_taken_beat and can_all_repair(nodes):
        return with_members(table, {ours.region: adoption.with_ability(own, can_repair=True)})
    return table


def may_exchange(replication: Replication, region: str) -> bool:
    """Return whether settings may be sent to a region. It creates any replica that they name and it lacks."""
    member = members_of(replication).get(region)
    if member is None:
        return False
    return _is_unmade(member) or region not in unmigrated_peers(replication)


def _is_unmade(member: Member) -> bool:
    return member.state is State.FILLING and not member.incarnation
