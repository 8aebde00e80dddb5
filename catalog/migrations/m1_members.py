"""Step 1: gives the global tables of releases up to 0.17.6 members. Pure.

An older process changes `Replication.replicas`, and passes the members' entries on unread. So its rows can lack
entries, or have outdated ones. A replica without an entry gets the same id in every region: 1, or just above the
time at which its region was last given up. It counts as unable to repair until its own region says otherwise.

All functions leave the table's version as it is, and return the table itself if they change nothing.
"""

from collections.abc import Collection

from msgspec import structs

from catalog.global_tables.members import Event, Member, State, members_of
from catalog.global_tables.membership import replication_of, with_event, with_members
from catalog.global_tables.repairs import horizon_us
from catalog.migrations.departures import departure_ms, with_departures
from catalog.regions import Replication, TableReplica
from catalog.tables.table_descriptions import TableDescription


def is_due(table: TableDescription) -> bool:
    """Return whether a table's members wait for this step. Nothing else may change them until then."""
    return adopted(table) is not table


def after_departures(
    table: TableDescription, regions: Collection[str], now_ms: int
) -> TableDescription:
    """Return a table that has given these regions up, with a record for members that are not migrated."""
    return adopted(with_departures(table, regions, now_ms))


def adopted(table: TableDescription) -> TableDescription:
    """Return a table with the members that its row implies."""
    if (known := table.replication) is None:
        return table
    members = members_of(known)
    for region, each in members.items():
        if 0 < each.replica_id <= (given_up_ms := departure_ms(known, region)):
            members[region] = Member(given_up_ms, State.GONE, 1, can_repair=False)
    own = members.get(known.region)
    if own is not None and own.has_ended and not known.replicas:
        return table
    own = _own_entry(known, own)
    listed = {e.region: _listed_entry(table, e, members.get(e.region)) for e in known.replicas}
    table = with_members(table, {**members, **listed, known.region: own})
    # An older router opens any replica of which it hears that a copy has ended.
    return with_event(table, known.region, Event.FOUND_STALE) if own.state is State.STALE else table


def _own_entry(known: Replication, own: Member | None) -> Member:
    if own is None or own.has_ended:  # a new table inherits the entry of its region's earlier one
        own = next_replica(known, known.region)
    elif not own.incarnation:
        own = with_ability(own, can_repair=False)
    if known.awaits_copy and own.state is State.ACTIVE:
        return _filling(own)
    if not known.awaits_copy and not (known.legacy_ms and own.can_repair):
        own = own.after(Event.FILLED)
    return own.after(Event.DROP_ORDERED) if known.is_leaving else own


def _listed_entry(table: TableDescription, listed: TableReplica, member: Member | None) -> Member:
    following = next_replica(replication_of(table), listed.region)
    if is_asked_for(table, listed.region) and (member is None or member.has_ended):
        return structs.replace(following, incarnation=0)
    if member is None and listed.status == "CREATION_FAILED":
        # Another region may have succeeded, so every real replica outranks this one.
        return Member(0, State.FAILED, can_repair=False)
    if member is None:
        member = following if listed.status == "CREATING" else following.after(Event.FILLED)
    if listed.status == "DELETING":
        return member.after(Event.DETACHED if listed.is_gone else Event.DROP_ORDERED)
    return member


def is_asked_for(table: TableDescription, region: str) -> bool:
    """Return whether an older row's own region is adding a replica, and has not just heard of one."""
    known = replication_of(table)
    is_creating = known.replica(region) == TableReplica(region, "CREATING")
    return is_creating and (table.status == "UPDATING" or bool(known.legacy_ms))


def next_replica(known: Replication, region: str) -> Member:
    """Return the entry of a replica that an older process has made, after any that is known in that region."""
    earlier = members_of(known).get(region)
    last_id = max(departure_ms(known, region), 0 if earlier is None else earlier.replica_id)
    return Member(max(last_id + 1, horizon_us(known) // 1000), State.FILLING, 1, can_repair=False)


def with_ability(member: Member, *, can_repair: bool) -> Member:
    """Return a member's next incarnation, which is migrated or not."""
    return structs.replace(member, incarnation=member.incarnation + 1, can_repair=can_repair)


def _filling(member: Member) -> Member:
    return structs.replace(member, incarnation=member.incarnation + 1, state=State.FILLING)
