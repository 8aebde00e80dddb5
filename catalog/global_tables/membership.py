"""How a table's row changes with its members: by an event, a client's request, or another region's news. Pure.

The entries of `members.py` are the truth. `Replication.replicas` and `is_leaving` follow from them. All functions
here leave the table's version as it is; `runtime.cluster.members` makes the writes.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from msgspec import structs

from catalog.global_tables.members import MEMBER, Event, Member, State, members_of, with_member
from catalog.global_tables.repairs import epoch_of, horizon_us
from catalog.global_tables.shared_settings import aligned, merged
from catalog.regions import ReplicaStatus, Replication, SharedSetting, TableReplica
from catalog.tables.table_descriptions import TableDescription

_SHOWN: Final[Mapping[State, ReplicaStatus]] = {
    State.FILLING: "CREATING",
    State.ACTIVE: "ACTIVE",
    State.STALE: "CREATION_FAILED",
    State.DROPPED: "DELETING",
    State.LEAVING: "DELETING",
    State.FAILED: "CREATION_FAILED",
}
"""The status under which clients see another region's replica. One that is GONE is not listed."""

_AWAITS_COPY: Final = {Event.FILLED: False, Event.LOSS_ACCEPTED: False, Event.FOUND_STALE: True}
"""The only events that change whether this region's replica serves clients."""


def replication_of(table: TableDescription) -> Replication:
    """Return the replication of a table that is known to be a replica."""
    assert table.replication is not None, "it is a replica"
    return table.replication


def own_member(replication: Replication) -> Member:
    """Return this region's entry."""
    return members_of(replication)[replication.region]


def other_members(replication: Replication, *states: State) -> list[str]:
    """Return the other regions whose replicas are in one of these states, by name."""
    members = members_of(replication).items()
    return [name for name, each in members if name != replication.region and each.state in states]


def sources(replication: Replication) -> list[str]:
    """Return the other regions from which this one pulls."""
    return other_members(replication, State.ACTIVE, State.DROPPED, State.LEAVING)


def live_members(replication: Replication) -> list[str]:
    """Return the other regions whose replicas have not ended; none if this one's has."""
    listed = {each.region for each in replication.replicas}
    members = members_of(replication).items()
    return [name for name, each in members if name in listed and not each.has_ended]


def is_stranded(replication: Replication) -> bool:
    """Return whether this replica serves nothing, and only an operator can change that."""
    own = members_of(replication).get(replication.region)
    if own is None or not replication.awaits_copy:
        return False
    return own.state != State.FILLING or not sources(replication)


def has_lost_its_heirs(replication: Replication) -> bool:
    """Return whether this replica is whole and being deleted, while all that were to keep the table have failed."""
    own = members_of(replication).get(replication.region)
    if own is None or own.state != State.LEAVING or replication.awaits_copy:
        return False
    heirs = other_members(replication, State.FILLING, State.ACTIVE, State.DROPPED)
    return not heirs and bool(other_members(replication, State.STALE, State.FAILED))


def with_entries(replication: Replication, news: Mapping[str, Member]) -> Replication:
    """Return a replication with its members advanced, and the replicas that clients see of them."""
    for region, member in news.items():
        replication = with_member(replication, region, member)
    members = members_of(replication)
    own = members.pop(replication.region)
    replicas = tuple(
        TableReplica(region, _SHOWN[each.state])
        for region, each in members.items()
        if each.state in _SHOWN and not own.has_ended
    )
    is_leaving = bool(replication.legacy_ms) and own.state == State.DROPPED
    return replace(replication, replicas=replicas, is_leaving=is_leaving)


def with_members(table: TableDescription, news: Mapping[str, Member]) -> TableDescription:
    """Return a table with its members advanced; itself if there is no news."""
    return _with_replication(table, with_entries(replication_of(table), news))


def with_event(table: TableDescription, region: str, event: Event) -> TableDescription:
    """Return a table after an event of a region's replica; itself if that changes nothing."""
    known = replication_of(table)
    before = members_of(known)[region]
    after = before.after(event)
    if region == known.region and after.has_ended and _is_lost_heir(known):
        # It ends as FAILED. The last whole replica would take GONE for the end of the table, and delete its items.
        after = before.after(Event.NAME_TAKEN)
    following = with_entries(known, {region: after})
    if region == known.region and event in _AWAITS_COPY:
        following = replace(following, awaits_copy=_AWAITS_COPY[event])
    return _with_replication(table, following)


def _is_lost_heir(replication: Replication) -> bool:
    """Return whether this replica is stale or has failed, and the only whole ones are being deleted."""
    leaving = other_members(replication, State.LEAVING)
    is_lost = own_member(replication).state in (State.STALE, State.FAILED)
    return is_lost and bool(leaving) and leaving == sources(replication)


def founded(
    table: TableDescription, region: str, now_ms: int, *, is_legacy: bool = False
) -> TableDescription:
    """Return a regional table as the only member of a new global table."""
    # The id is new, also after a restore, so a replica left over from an earlier global table is another table.
    global_id = f"{table.uuid}.{table.rules_version}.{now_ms}"
    replication = Replication(global_id, region, (), legacy_ms=now_ms if is_legacy else 0)
    first = Member(now_ms, State.ACTIVE, incarnation=1)
    return _with_replication(table, with_entries(replication, {region: first}))


def with_new_replica(table: TableDescription, region: str, now_ms: int) -> TableDescription:
    """Return a table with the member that a client has asked for."""
    known = replication_of(table)
    earlier = members_of(known).get(region)
    replica_id = max(now_ms, horizon_us(known) // 1000, earlier.replica_id + 1 if earlier else 0)
    return with_members(table, {region: Member(replica_id, State.FILLING)})


def first_replication(theirs: Replication, region: str) -> Replication:
    """Return the replication with which a region makes its replica: a new one, or one that it has lost."""
    asked = members_of(theirs)[region]
    own = Member(asked.replica_id, State.FILLING, asked.incarnation + 1)
    # In version 2017.11.29 an existing table joins, and goes on serving its clients.
    ours = replace(theirs, region=region, awaits_copy=not theirs.legacy_ms, withheld=())
    return with_entries(ours, {region: own})


def heard(table: TableDescription, region: str, news: Mapping[str, Member]) -> TableDescription:
    """Return a table with what another region knows of the members; itself if that is no news."""
    known = replication_of(table)
    if is_outsider(known, region, news):
        return table
    if known.region in news:
        news = {**news, known.region: _answer(table, own_member(known), news[known.region])}
    return with_members(table, news)


def is_outsider(replication: Replication, region: str, news: Mapping[str, Member]) -> bool:
    """Return whether news come from a replica that is known to have ended. It may have been cut off since."""
    known, speaker = members_of(replication).get(region), news.get(region)
    if speaker is None:
        return True
    return known is not None and known.has_ended and known.replica_id >= speaker.replica_id


def _answer(table: TableDescription, own: Member, said: Member) -> Member:
    """Return this region's entry after another region has said something of it."""
    if said.rank <= own.rank or own.has_ended:
        return own
    was_made_here = said.replica_id > own.replica_id and said.incarnation
    if table.status == "DELETING" and was_made_here and (table.deleted_ms or 0) <= said.replica_id:
        # The deletion is older than the newer replica, so a restore has brought it back. It does not mean that one.
        return own.after(Event.DETACHED)
    if said.state >= State.DROPPED:
        return said
    # This region was restored, or two requests have created its replica. Only it knows what the table holds.
    state = own.state
    if state >= State.DROPPED:
        state = State.FILLING if replication_of(table).awaits_copy else State.ACTIVE
    return structs.replace(
        own, replica_id=said.replica_id, state=state, incarnation=said.incarnation + 1
    )


def with_their_settings(
    table: TableDescription, theirs: Iterable[SharedSetting], now_ms: int
) -> TableDescription:
    """Return a table with another region's newer settings, except its members; itself if there are none."""
    known = replication_of(table)
    settings = merged(known.settings, (s for s in theirs if not s.name.startswith(MEMBER)))
    changed = _with_replication(table, replace(known, settings=settings))
    return table if changed is table else aligned(changed, now_ms)


def replication_rules(replication: Replication | None) -> object:
    """Return the parts whose change needs a `replicate` job, and for the job's id a new version of the rules."""
    if replication is None:
        return None
    entries = [each for each in replication.settings if each.name.startswith(MEMBER)]
    repairs = epoch_of(replication), horizon_us(replication)
    return replace(replication, settings=(), withheld=()), entries, repairs


def _with_replication(table: TableDescription, replication: Replication) -> TableDescription:
    if replication == table.replication:
        return table
    is_new = replication_rules(replication) != replication_rules(table.replication)
    return replace(table, replication=replication, rules_version=table.rules_version + is_new)
