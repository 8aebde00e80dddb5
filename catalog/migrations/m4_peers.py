"""Step 4: what a replica concludes from another region's row while one of the two is not migrated. Pure.

A replica is migrated once its entry has `can_repair`. Until then it sends, pulls and gives nothing, and exchanges
no settings. A replica that releases up to 0.17.6 have deleted has left no record, and an exchange would create it
again. So the rows of the other members are read until all of them are migrated.
"""

from collections.abc import Collection
from typing import Final

from catalog.global_tables.members import Event, Member, State, members_of
from catalog.global_tables.membership import (
    heard,
    own_member,
    replication_of,
    with_event,
    with_members,
)
from catalog.global_tables.watching import WATCHED, Settings
from catalog.migrations import m1_members, m3_stale_copies
from catalog.migrations.departures import has_given_up, unmigrated_peers
from catalog.regions import Replication
from catalog.rows import NodeRow
from catalog.tables.table_descriptions import TableDescription

UPGRADE_ADVICE: Final = (
    "a region of release 0.x cannot share tables with this release: stop all its processes and start the new "
    "release there"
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
        if row and row.serves_items and m3_stale_copies.predates_repairs(m1_members.adopted(row)):
            return with_members(table, {region: m1_members.next_replica(ours, region)})
        return table
    if member.can_repair and own.can_repair:
        return table
    if row is None:
        return table if _is_unmade(member) else with_event(table, region, Event.DETACHED)
    if (changed := with_their_members(table, replication_of(row))) is not table:
        return changed
    # A copy that needs a sweep takes no heartbeat before its replicas are stale.
    has_taken_beat = m3_stale_copies.is_upgraded(settings.get(WATCHED + region))
    are_upgraded = bool(nodes) and all(node.can_repair for node in nodes)
    if not own.can_repair and has_taken_beat and are_upgraded:
        return with_members(table, {ours.region: m1_members.with_ability(own, can_repair=True)})
    return table


def is_replica(row: TableDescription | None, of: Replication) -> bool:
    """Return whether a row belongs to the same global table."""
    return bool(row and row.replication and row.replication.global_id == of.global_id)


def is_shut_out(ours: Replication, theirs: Replication) -> bool:
    """Return whether another region does not count this replica, and must not be made to.

    A replica that was deleted under an older release has left no entry. If a restore brings it back, all that shows
    is that the others do not list it.
    """
    own = own_member(ours)
    is_recent = own.can_repair or own.state is State.FILLING
    return has_given_up(theirs, ours) or not (is_recent or theirs.replica(ours.region))


def with_their_members(table: TableDescription, theirs: Replication) -> TableDescription:
    """Return a table with the entries that a member's row passes on."""
    known = replication_of(table)
    news = {theirs.region: members_of(known)[theirs.region], **members_of(theirs)}
    for region in (known.region, theirs.region):
        if region in news and news[region].has_ended and not news[region].can_repair:
            news[region] = members_of(known)[region]  # both have tables, so it is an earlier one's
    news[theirs.region] = max(
        news[theirs.region], members_of(known)[theirs.region], key=lambda each: each.rank
    )
    return heard(table, theirs.region, news)


def may_exchange(replication: Replication, region: str) -> bool:
    """Return whether settings may be sent to a region. It creates any replica that they name and it lacks."""
    member = members_of(replication).get(region)
    if member is None:
        return False
    return _is_unmade(member) or region not in unmigrated_peers(replication)


def _is_unmade(member: Member) -> bool:
    return member.state is State.FILLING and not member.incarnation
