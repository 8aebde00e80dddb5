"""UpdateTable that makes a table strong, or ends a strong table: its rules, and the row that results. Pure.

A strong table gets all its members in one request, and loses them in one. The first changes the region's row, and
the second the stretch row; jobs do the rest.

Source: texts and their order as recorded on the service in 2026 by the authors of an AWS controller (DDB-TABLE-202,
257, 258, 260, 261).
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from catalog.global_tables.replica_updates import (
    IN_USE,
    LOCAL_REGION,
    NO_KEYS,
    SEVERAL_TYPES,
    check_keys_stay,
    kind_of_updates,
)
from catalog.rows import JobRow
from catalog.stretch import MEMBERS, Member, StrongTable
from catalog.strong_tables.conversions import can_be_undone, why_unsettled
from catalog.strong_tables.membership import shall_have_row
from catalog.strong_tables.refusals import (
    FOR_STRONG,
    check_is_not_converting,
    no_kms_keys,
    no_overrides,
    not_supported,
    only_one_replica,
)
from catalog.strong_tables.streams import check_no_destinations
from catalog.strong_tables.versions import protected_member
from catalog.tables.table_descriptions import TableDescription
from catalog.tables.table_updates import check_is_there
from datamodel.api.requests.tables import CreateReplicationGroupMemberAction, UpdateTableInput
from datamodel.errors import ResourceInUseError, ValidationError

ONLY_CREATE: Final = (
    "Only Replica Create actions are supported when MultiRegionConsistency parameter is provided."
)
ON_EXISTING: Final = "MultiRegionConsistency parameter is unsupported on existing global table"
WITNESS_WITHOUT_STRONG: Final = (
    "MultiRegionConsistency must be set as STRONG when GlobalTableWitnessUpdates parameter is "
    "present."
)


def is_about_members(request: UpdateTableInput, table: TableDescription | None) -> bool:
    """Return whether the ReplicaUpdates of a request make a table strong, or are meant for a strong one."""
    if request.MultiRegionConsistency == "STRONG" or request.GlobalTableWitnessUpdates:
        return True
    return table is not None and table.strong is not None


def check_member_updates(request: UpdateTableInput) -> None:
    """Check the rules of such a request that do not depend on the table.

    Raises:
        ValidationError: Its actions do not fit one another, or make other than three members.
    """
    kind = kind_of_updates(request.ReplicaUpdates or ())
    witnesses = request.GlobalTableWitnessUpdates or ()
    if any((each.Create is None) == (each.Delete is None) for each in witnesses):
        raise ValidationError("GlobalTableWitnessUpdates must have either Create or Delete.")
    is_strong = request.MultiRegionConsistency == "STRONG"
    if _witnesses(request, "Create") and not is_strong:
        raise ValidationError(WITNESS_WITHOUT_STRONG)
    if request.MultiRegionConsistency is not None and kind != "Create":
        raise ValidationError(ONLY_CREATE)
    if _witnesses(request, "Delete") and kind != "Delete":
        raise ValidationError(SEVERAL_TYPES)
    if is_strong and len(new_replicas(request)) + len(witnesses) != MEMBERS - 1:
        raise ValidationError(f"Unsupported replica count {FOR_STRONG}.")


def _creations(request: UpdateTableInput) -> list[CreateReplicationGroupMemberAction]:
    return [each.Create for each in request.ReplicaUpdates or () if each.Create is not None]


def new_replicas(request: UpdateTableInput) -> list[str]:
    """Return the regions in which a request creates replicas."""
    return [each.RegionName for each in _creations(request)]


def deleted_replicas(request: UpdateTableInput) -> list[str]:
    """Return the regions whose replicas a request deletes."""
    return [each.Delete.RegionName for each in request.ReplicaUpdates or () if each.Delete]


def _witnesses(request: UpdateTableInput, kind: str) -> list[str]:
    actions = (getattr(each, kind) for each in request.GlobalTableWitnessUpdates or ())
    return [each.RegionName for each in actions if each is not None]


# --- becoming strong -------------------------------------------------------------------------------------


def entering(
    request: UpdateTableInput, table: TableDescription, region: str, regions: Collection[str]
) -> TableDescription:
    """Return the next version of a region's table, which begins to become strong.

    Args:
        request: Asks for STRONG, and has passed `check_member_updates`.
        table: The table as it is.
        region: The name of this region.
        regions: The regions of the stretch cluster.

    Raises:
        ValidationError: The members are not in those regions, or the table cannot be strong.
        ResourceInUseError: Work on the table is under way.
    """
    replicas, witnesses = new_replicas(request), _witnesses(request, "Create")
    _check_regions(replicas, witnesses, region, regions)
    check_is_there(table)
    check_is_not_converting(table)
    check_keys_stay(table)
    if table.strong is not None or table.replication is not None:
        raise ValidationError(ON_EXISTING)
    if table.kms_key is not None:
        raise no_kms_keys()
    for action in _creations(request):
        if action.KMSMasterKeyId is not None:
            raise ValidationError(NO_KEYS)
        if action != CreateReplicationGroupMemberAction(RegionName=action.RegionName):
            raise no_overrides()
    check_no_destinations(table, region)
    _check_is_at_rest(table)
    source = Member(region, "ACTIVE", has_row=True, table_uuid=table.uuid)
    members = [replace(source, is_protected=table.deletion_protection)]
    members += [Member(each, "CREATING") for each in replicas]
    members += [Member(each, "CREATING", is_witness=True) for each in witnesses]
    strong = StrongTable(
        # Every attempt has an id of its own, so that rows left over from an earlier one count as another table's.
        global_id=f"{table.uuid}.{table.version}",
        members=tuple(sorted(members, key=lambda each: each.region)),
        phase="ENTERING",
        home=region,
        region=region,
    )
    return replace(table.with_status("UPDATING"), strong=strong)


def _check_regions(
    replicas: Sequence[str], witnesses: Sequence[str], region: str, regions: Collection[str]
) -> None:
    named = [*replicas, *witnesses]
    if foreign := sorted({region, *named} - set(regions)):
        raise ValidationError(
            f"Unsupported Region(s) specified {FOR_STRONG}: [{', '.join(foreign)}]."
        )
    if region in replicas:
        raise ValidationError(LOCAL_REGION)
    if region in witnesses:
        raise ValidationError(
            "Cannot add a witness in the same region as an existing replica when creating a global table with "
            "MultiRegionConsistency set to STRONG."
        )
    if len(set(named)) < len(named):
        raise ValidationError("Cannot target multiple regions with the same action")


def _check_is_at_rest(table: TableDescription) -> None:
    """Refuse a conversion while a job still changes the settings that the conversion copies."""
    if table.erasing:
        raise ResourceInUseError(
            f"{IN_USE} Items of table {table.name} are being erased. See quorate erase --report."
        )
    is_changing_key = table.encryption is not None and table.encryption.is_updating
    if table.status != "ACTIVE" or why_unsettled(table) or is_changing_key:
        raise ResourceInUseError(IN_USE)


# --- becoming regional again -----------------------------------------------------------------------------


def check_only_deletes(request: UpdateTableInput) -> None:
    """Raise `ValidationError` unless a request without STRONG deletes members: nothing else may change them."""
    kind = kind_of_updates(request.ReplicaUpdates or ())
    if request.MultiRegionConsistency is not None:
        raise ValidationError(ON_EXISTING)
    if kind == "Create":
        raise ValidationError(
            "Cannot add replicas to a global table with strong MultiRegionConsistency"
        )
    if kind == "Update":
        raise no_overrides()
    if kind != "Delete":
        raise not_supported(f"{kind} is", "Delete both other members in one UpdateTable.")


def no_such_witness(request: UpdateTableInput) -> ValidationError:
    """Return the error for a request that deletes a witness which the table does not have."""
    return _not_members("witnesses", _witnesses(request, "Delete"))


def _not_members(kind: str, regions: Collection[str]) -> ValidationError:
    return ValidationError(
        f"Update global table operation failed because one or more {kind} were not part of the global table. "
        f"Please retry the request without these {kind}: [{', '.join(sorted(regions))}]."
    )


def leaving(
    request: UpdateTableInput, replica: TableDescription, stretch: TableDescription
) -> TableDescription:
    """Return the next version of a stretch row whose table begins to become a regional table.

    A member that is still CREATING is no obstacle, since its region may be lost.

    Args:
        request: Has passed `check_only_deletes`.
        replica: This region's row. The table stays in this region.
        stretch: Its stretch row.

    Raises:
        ValidationError: The request does not name exactly the other members.
        ResourceInUseError: Work on the table is under way.
    """
    assert replica.strong is not None, "it is a replica row"
    assert stretch.strong is not None, "it is a stretch row"
    region, strong = replica.strong.region, stretch.strong
    check_is_there(replica)
    check_is_not_converting(replica)
    check_is_not_converting(stretch)
    staying = [each for each in strong.members if each.status != "DELETING"]
    if region not in {each.region for each in staying}:
        raise ResourceInUseError(IN_USE)  # this region is being replaced, and its row goes soon
    _check_names_all(request, [each for each in staying if each.region != region], region)
    check_no_destinations(stretch, region)
    _check_is_at_rest(stretch)
    strong = replace(_others_deleting(strong, region), phase="LEAVING", home=region)
    return replace(stretch, strong=strong, version=stretch.version + 1)


def protected_replicas(stretch: TableDescription, regions: Collection[str]) -> list[str]:
    """Return those of some regions whose replicas have deletion protection, as far as a stretch row knows."""
    assert stretch.strong is not None, "it is a stretch row"
    members = stretch.strong.members
    return [each.region for each in members if each.is_protected and each.region in regions]


def with_protection(stretch: TableDescription, replica: TableDescription) -> TableDescription:
    """Return the next version of a stretch row, which knows whether a replica has deletion protection.

    The version is a new one even if the row knew that, so that an admin which has read an older replica row
    cannot write.

    Raises:
        ResourceInUseError: The protection has come too late, since the replica is being deleted.
    """
    assert replica.strong is not None, "it is a replica row"
    assert stretch.strong is not None, "it is a stretch row"
    region, strong = replica.strong.region, stretch.strong
    if (
        replica.deletion_protection
        and region != strong.home
        and not shall_have_row(stretch, region)
    ):
        raise ResourceInUseError(IN_USE)
    if member := strong.member(region):
        strong = strong.with_member(protected_member(member, replica))
    return replace(stretch, strong=strong, version=stretch.version + 1)


def giving_up(
    request: UpdateTableInput,
    source: TableDescription,
    job: JobRow | None,
    *,
    is_orphan: bool = False,
) -> TableDescription:
    """Return the source region's next row of a table that is ENTERING, and shall stay regional after all.

    The service knows no such request. Here it is the way out of a conversion that waits for a lost region.

    Args:
        request: Has passed `check_only_deletes`.
        source: The row.
        job: The job that converts the table. The row may be written only while that is unchanged.
        is_orphan: Whether the stretch cluster does not have the table, so that the job can never commit.

    Raises:
        ValidationError: The request does not name exactly the other members.
        ResourceInUseError: The job has decided to commit.
    """
    strong = source.strong
    assert strong is not None, "it is becoming strong"
    others = [each for each in strong.members if each.region != strong.region]
    _check_names_all(request, others, strong.region)
    if job is None or not (can_be_undone(job) or is_orphan):
        raise ResourceInUseError(IN_USE)
    return replace(
        source, strong=_others_deleting(strong, strong.region), version=source.version + 1
    )


def _others_deleting(strong: StrongTable, region: str) -> StrongTable:
    members = tuple(
        each if each.region == region else replace(each, status="DELETING")
        for each in strong.members
    )
    return replace(strong, members=members)


def _check_names_all(request: UpdateTableInput, others: Sequence[Member], region: str) -> None:
    replicas = {each.region for each in others if not each.is_witness}
    witnesses = {each.region for each in others if each.is_witness}
    named_replicas, named_witnesses = deleted_replicas(request), _witnesses(request, "Delete")
    if region in named_replicas:
        raise ValidationError(LOCAL_REGION)
    if unknown := set(named_replicas) - replicas:
        raise _not_members("replicas", unknown)
    if not witnesses.issuperset(named_witnesses):
        raise no_such_witness(request)
    if not witnesses.issubset(named_witnesses):
        raise ValidationError("Update table delete operation does not include all witnesses.")
    if not replicas.issubset(named_replicas):
        raise only_one_replica()
