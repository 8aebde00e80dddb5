"""Decides what a region must write so that its replica row and a stretch row agree. Pure.

Regions never call one another about a strong table. Each one reads what the stretch row wants of it, changes its
own row (`next_replica_row`), and then confirms that in the stretch row (`next_stretch_row`):

    the stretch row has               the region                then its member
    a CREATING member                 makes a replica row       has a row; or CREATION_FAILED, if the name is taken
    the phase STRONG                  serves the table          is ACTIVE
    a DELETING member, or has ENDED   deletes its replica row   is removed, once its streams may end

A member and its region's row both get the newer of their deletion protections (`versions`).

The row of the converting region belongs to the job that converts the table. Nothing is concluded from a stretch row
that is missing, since the region may have been given the address of another stretch cluster.
"""

from dataclasses import replace

from catalog.stretch import Member, StrongTable
from catalog.strong_tables.settings import belong_together, with_shared_settings
from catalog.strong_tables.versions import protected_member, protected_row
from catalog.tables.table_descriptions import TableDescription, TableStatus


def _strong(table: TableDescription) -> StrongTable:
    assert table.strong is not None, "it is a row of a strong table"
    return table.strong


def _is_replica_row(own: TableDescription | None, stretch: TableDescription) -> bool:
    return own is not None and belong_together(own, stretch)


def shall_have_row(stretch: TableDescription, region: str) -> bool:
    """Return whether the stretch row wants a replica row in a region."""
    strong = _strong(stretch)
    member = strong.member(region)
    if member is None or member.is_witness or strong.phase == "ENDED":
        return False
    if member.status == "CREATION_FAILED":
        # A conversion is undone then. A table that is strong already waits until the name is free.
        return strong.phase == "STRONG"
    return member.status != "DELETING" and stretch.status != "DELETING"


def keeps_streams(strong: StrongTable, member: Member) -> bool:
    """Return whether a deleted replica's streams must go on, because the stretch table may still take writes.

    Partitions do not know which region a write comes from. So a router that has not heard of the deletion can
    acknowledge writes until the conversion's last fence, and its region's streams must have them.
    """
    return strong.phase == "LEAVING" and member.status == "DELETING" and bool(member.streams)


def lacks_row(own: TableDescription | None, stretch: TableDescription, region: str) -> bool:
    """Return whether a region must make a replica row. `own` is its table of that name."""
    strong = _strong(stretch)
    is_source = strong.phase == "ENTERING" and strong.home == region
    return own is None and shall_have_row(stretch, region) and not is_source


def next_replica_row(
    own: TableDescription, stretch: TableDescription, *, has_job: bool
) -> TableDescription:
    """Return a region's table as it should be, still with its version; an equal one if nothing is to be done.

    The caller adds the job that a change to the status DELETING needs, or one to the phase LEAVING in the target
    region.

    Args:
        own: The region's table of the stretch row's name.
        stretch: The stretch row, read after `own`. So the copy never goes back to older settings.
        has_job: Whether a job of the region works on the table.
    """
    if not belong_together(own, stretch) or own.status == "DELETING":
        return own
    mine, theirs = _strong(own), _strong(stretch)
    region = mine.region
    if mine.home == region:
        return own
    if theirs.home == region and (theirs.phase != "LEAVING" or has_job):
        # The job that has made the table strong must end before the way back begins. In the other phases a
        # catalog has gone back in time, which only `quorate recover` can judge.
        return own
    if not shall_have_row(stretch, region):
        return replace(own, status="DELETING")
    member = theirs.member(region)
    assert member is not None, "it shall have a row"
    copied = protected_row(with_shared_settings(own, stretch), member)
    strong = replace(_strong(copied), phase=theirs.phase, home=theirs.home)
    return replace(copied, strong=strong, status=_status(own, stretch, has_job=has_job))


def _status(own: TableDescription, stretch: TableDescription, *, has_job: bool) -> TableStatus:
    """Return the status of a replica row that stays."""
    strong = _strong(stretch)
    if not stretch.serves_items:
        # A row that has served keeps doing so, if the stretch cluster is being restored for instance: to its
        # clients the table is then unavailable, and not missing.
        return "UPDATING" if own.serves_items else "CREATING"
    is_changing = (
        stretch.status == "UPDATING"
        or strong.phase != "STRONG"
        or any(each.status == "CREATING" for each in strong.members)
        or (has_job and own.status == "UPDATING")
    )
    return "UPDATING" if is_changing else "ACTIVE"


def next_stretch_row(
    stretch: TableDescription,
    own: TableDescription | None,
    region: str,
    *,
    gives_version: bool = False,
) -> TableDescription:
    """Return the stretch row with what a region can confirm, still with its version; else an equal one.

    The caller adds the job that a change to the status DELETING needs.

    Args:
        stretch: The stretch row.
        own: The region's table of that name, read after `stretch`.
        region: The region's name.
        gives_version: See `versions.newer`.
    """
    strong = _strong(stretch)
    if stretch.status == "DELETING":
        return stretch
    if strong.phase == "ENTERING" and strong.home == region and not _is_replica_row(own, stretch):
        # The source region has given the conversion up, or was founded anew. No client has used the stretch table
        # yet.
        strong = replace(strong, phase="ENDED")
    for member in strong.members:
        if member.is_witness:
            strong = _with_witness_confirmed(strong, member)
        elif member.region == region:
            strong = _with_replica_confirmed(
                replace(stretch, strong=strong), member, own, gives_version=gives_version
            )
    is_over = strong.phase == "ENDED" and all(each.region == strong.home for each in strong.members)
    return replace(stretch, strong=strong, status="DELETING" if is_over else stretch.status)


def _with_witness_confirmed(strong: StrongTable, witness: Member) -> StrongTable:
    """Confirm for the witness, which any region may do: the witness's own region may have no cluster at all."""
    if witness.status == "DELETING" or strong.phase == "ENDED":
        return strong.without_member(witness.region)
    if strong.phase == "STRONG":
        return strong.with_member(replace(witness, status="ACTIVE"))
    return strong


def _with_replica_confirmed(
    stretch: TableDescription, member: Member, own: TableDescription | None, *, gives_version: bool
) -> StrongTable:
    """Confirm what the member's region has done. `own` is its table of that name."""
    strong = _strong(stretch)
    has_row = _is_replica_row(own, stretch)
    if member.status == "DELETING" or strong.phase == "ENDED":
        is_done = not has_row and member.region != strong.home and not keeps_streams(strong, member)
        return strong.without_member(member.region) if is_done else strong
    if own is None or own.status == "DELETING":
        return strong
    if not has_row:
        # The same table without `strong` is the target region's after its commit point, or is left to `quorate
        # recover`.
        is_taken = own.uuid != member.table_uuid and member.region != strong.home
        failed = replace(member, status="CREATION_FAILED", has_row=False)
        failed = replace(failed, is_protected=False, protection_version=0)
        return strong.with_member(failed) if is_taken else strong
    member = protected_member(member, own, gives_version=gives_version)
    member = replace(member, has_row=True, table_uuid=own.uuid)
    if strong.phase == "STRONG" and own.is_remote and own.serves_items:
        member = replace(member, status="ACTIVE")
    return strong.with_member(member)
