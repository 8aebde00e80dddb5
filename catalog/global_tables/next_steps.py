"""Decides what this region's own replica does next, from its row and from what the members have proved. Pure.

    a new replica           serves once every partition has pulled all items, from each member that can give them
    a dropped one           is deleted once another member says that it is ACTIVE. If none can, it keeps its table
    a deleted one           ends its writes, and goes once a member that serves clients has pulled them all
    one that keeps its      lets its open transactions end, and becomes regional once the others have pulled what
    table                   it had then

A departure begins with a request for a repair, and counts only proofs of the present epoch. So each proof rests on
a repair that began after the last write that matters.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import TypeAlias

from catalog.global_tables.key_secrets import must_convert_first
from catalog.global_tables.locked_replicas import lock_in
from catalog.global_tables.members import Event, State
from catalog.global_tables.membership import (
    has_lost_its_heirs,
    other_members,
    own_member,
    replication_of,
    sources,
)
from catalog.global_tables.repairs import handover_cause, horizon_us
from catalog.regions import Replication
from catalog.tables.table_descriptions import TableDescription


@dataclass(frozen=True, slots=True)
class Order:
    """A request that this region's replica leave its global table.

    Attributes:
        cause: Tells it from every other one, also from those before a restore of the region.
        is_drop: Whether another region has asked for the table's deletion, and no client here.
        is_disassociation: Whether all members must have its writes, and not only one.
    """

    cause: str
    is_drop: bool = False
    is_disassociation: bool = False


@dataclass(frozen=True, slots=True)
class Report:
    """What a member has just said and proved of itself.

    Attributes:
        serves: Whether its table serves clients.
        is_proved: Whether all its partitions have answered.
        is_filled: Whether they have all pulled everything from a whole replica.
        unpulled: The regions from which it has never pulled everything, except those that answer no heartbeat.
        is_stale: Whether one may hold items whose deletion is forgotten.
        current: The regions of which it has pulled everything in the present epoch.
        progress: Of its running repair from this region, from 0 to 1.
    """

    serves: bool = False
    is_proved: bool = False
    is_filled: bool = False
    unpulled: Collection[str] = ()
    is_stale: bool = False
    current: Collection[str] = ()
    progress: float = 0.0


class Action(Enum):
    """A step that is more than an event of the replica."""

    DELETE_TABLE = auto()
    BEGIN_HANDOVER = auto()


NextStep: TypeAlias = Event | Action | str
"""A text says what the replica waits for. It is empty if there is nothing to do."""
Reports: TypeAlias = Mapping[str, Report]


def standing_order(replication: Replication) -> Order | None:
    """Return the order that follows from the replica's own state."""
    own = own_member(replication)
    return Order(str(own.replica_id)) if own.state in (State.DROPPED, State.LEAVING) else None


def needs_own_proof(replication: Replication, order: Order | None) -> bool:
    """Return whether the next step can depend on this region's partitions."""
    state = own_member(replication).state
    can_be_stale = state == State.ACTIVE and horizon_us(replication) > 0
    return order is not None or state == State.FILLING or can_be_stale


def is_alone(table: TableDescription) -> bool:
    """Return whether a replica has lost its last peer, and so becomes a regional table."""
    replication = replication_of(table)
    return not (replication.replicas or replication.legacy_ms or replication.awaits_copy)


def next_step(table: TableDescription, order: Order | None, reports: Reports) -> NextStep:
    """Return the next step of a replica that has not ended.

    Args:
        table: Its row, which has all that the reporting regions know of the members.
        order: What makes it leave, if anything does.
        reports: By region. This region has one if it `needs_own_proof`. A silent region has none.
    """
    replication = replication_of(table)
    own, here = own_member(replication), reports.get(replication.region, Report())
    if is_alone(table):
        return Event.DETACHED
    if here.is_stale and (own.state == State.FILLING or not replication.awaits_copy):
        return Event.FOUND_STALE
    if own.state == State.FILLING:
        if not replication.awaits_copy and (order or not sources(replication)):
            # A table of version 2017.11.29 has served all along, and has writes of its own to hand over.
            return Event.LOSS_ACCEPTED
        if order is None:
            return _filling(replication, here)
    if order is None:
        is_unsure = needs_own_proof(replication, None) and not here.is_proved
        return "its partitions do not answer" if is_unsure else ""
    if must_convert_first(table):
        return "its keys are being converted"
    if table.status == "DELETING":
        return _deleted(table, order, reports)
    if order.is_disassociation:
        return _kept(replication, order, reports, [sources(replication)])
    return _dropped(table, order, reports)


def _filling(replication: Replication, here: Report) -> NextStep:
    """Decide for a new replica. Its fastest source may be restored, and hold items that others have deleted."""
    awaited = [
        region
        for region in other_members(replication, State.ACTIVE)
        if region in here.unpulled and not lock_in(replication, region)
    ]
    if here.is_filled and not awaited:
        return Event.FILLED
    # A stranded replica needs no job: news of another member starts one.
    regions = ", ".join(awaited if here.is_filled else sources(replication))
    return regions and f"it has not pulled all items from {regions} yet"


def _dropped(table: TableDescription, order: Order, reports: Reports) -> NextStep:
    replication = replication_of(table)
    active = other_members(replication, State.ACTIVE)
    if active and not (table.deletion_protection or replication.legacy_ms):
        if any(reports.get(region, Report()).serves for region in active):
            return Action.DELETE_TABLE
        return f"{', '.join(active)} has not confirmed that it keeps the table"
    if replication.awaits_copy:
        return Event.DETACHED
    if active:
        return _kept(replication, order, reports, [[region] for region in active])
    if filling := other_members(replication, State.FILLING):
        return f"{', '.join(filling)} is still being filled"
    # All others are dropped too, so each keeps its table unless it has begun to delete it.
    return _kept(replication, order, reports, [other_members(replication, State.DROPPED)])


def _kept(
    replication: Replication, order: Order, reports: Reports, choices: list[list[str]]
) -> NextStep:
    """Decide for a replica that keeps its table. All regions of any one of the `choices` must have its writes."""
    if not sources(replication):
        return Event.DETACHED
    if handover_cause(replication) != order.cause:
        return Action.BEGIN_HANDOVER
    # A LEAVING member may go on this replica's proof alone, so its writes must not leave with this one.
    leaving = other_members(replication, State.LEAVING)
    owed = {replication.region, *leaving}
    pulled = reports.get(replication.region, Report()).current
    reason = ""
    for regions in choices:
        lacking = [region for region in regions if not _has(reports, region, owed)]
        missed = [region for region in (*regions, *leaving) if region not in pulled]
        if lacking:
            reason = f"{', '.join(lacking)} lacks changes that were made here"
        elif missed and not order.is_disassociation:
            reason = f"it has not pulled the last changes of {', '.join(missed)} yet"
        else:
            return Event.DETACHED
    return reason


def _deleted(table: TableDescription, order: Order, reports: Reports) -> NextStep:
    replication = replication_of(table)
    if replication.awaits_copy:
        return Event.DETACHED  # nobody may pull from it
    if own_member(replication).state != State.LEAVING or handover_cause(replication) != order.cause:
        return Action.BEGIN_HANDOVER
    if order.is_drop and has_lost_its_heirs(replication):
        lost = ", ".join(other_members(replication, State.STALE, State.FAILED))
        return (
            f"it is the last whole replica, because that in {lost} has failed; "
            "create another replica from this region to keep the items"
        )
    keepers = other_members(replication, State.FILLING, State.ACTIVE)
    keepers = keepers or other_members(replication, State.DROPPED)
    if not keepers:
        return Event.DETACHED
    if any(_has(reports, region, {replication.region}) for region in keepers):
        return Event.HANDED_OVER
    # A locked table allows no repair. That its senders have nothing left is no proof: they may have dropped a
    # backlog, and they never send what a third region has written.
    if table.key_refusal or any(lock_in(replication, region) for region in keepers):
        return f"{', '.join(keepers)} may lack changes that were made here, and a KMS key cannot be used"
    return f"{', '.join(keepers)} lacks changes that were made here"


def _has(reports: Reports, region: str, owed: set[str]) -> bool:
    """Return whether a region serves clients, and has proved that it has all that these regions have."""
    report = reports.get(region, Report())
    return report.serves and not report.is_stale and owed.issubset(report.current)
