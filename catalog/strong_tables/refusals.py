"""What a strong table refuses: always, during a conversion, and where it is to keep to AWS's limits. Pure.

Sources: the texts about local indexes, time to live and deletion are the service's, as recorded in 2026 by the
authors of an AWS controller (DDB-TABLE-260) and of a suite that compares emulators with it. The others are ours.
"""

from typing import Final

from catalog.global_tables.replica_updates import IN_USE
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.tables import UpdateTableInput
from datamodel.errors import ResourceInUseError, ValidationError

FOR_STRONG: Final = "for global tables with MultiRegionConsistency set to STRONG"
"""How the service ends its refusals."""


def not_supported(subject: str, advice: str = "") -> ValidationError:
    """Return the error for what a strong table cannot do. `subject` ends with its verb: "Transactions are"."""
    return ValidationError(f"{subject} not supported {FOR_STRONG}. {advice}".rstrip())


def only_one_replica() -> ValidationError:
    """Return the error for a deletion that would leave a strong table with two members."""
    return not_supported("Deletion of only one table replica is")


def no_time_to_live() -> ValidationError:
    """Return AWS's error for a strong table whose items are to expire."""
    return not_supported("Time To Live is")


def no_kms_keys() -> ValidationError:
    """Return the error for a strong table that is to have a KMS key."""
    return not_supported("KMS keys are", "A key belongs to one region.")


def no_replica_scaling() -> ValidationError:
    """Return the error for UpdateTableReplicaAutoScaling."""
    return not_supported(
        "UpdateTableReplicaAutoScaling is", "Use Application Auto Scaling in each region."
    )


def no_overrides() -> ValidationError:
    """Return the error for settings that a request gives to one replica."""
    return not_supported(
        "Settings of a single replica in ReplicaUpdates are",
        "Change the table's own settings, which all replicas share.",
    )


def no_stretch_cluster(region: str) -> ValidationError:
    """Return the error of a router that has no connection to a stretch cluster."""
    return ValidationError(
        f"MultiRegionConsistency STRONG needs a stretch cluster, and region {region} has none. Give its routers "
        "and admins --stretch-catalog, or start quorate up or quorate local with three --regions."
    )


def no_stretch_row(name: str) -> ValidationError:
    """Return the error for a replica whose table the stretch cluster does not have."""
    return ValidationError(
        f"The stretch cluster does not have the strong table {name}. Check --stretch-catalog, or restore the "
        "stretch cluster. Otherwise restore the table under another name, and then remove this replica with "
        "DeleteTable."
    )


def check_is_not_converting(table: TableDescription) -> None:
    """Raise `ResourceInUseError` if a row's table is becoming strong, or regional again."""
    if table.strong is not None and table.strong.phase != "STRONG":
        raise ResourceInUseError(IN_USE)


def check_is_not_strong(table: TableDescription) -> None:
    """Raise `ResourceInUseError` if a table has become strong since its request was taken for a regional one's."""
    if table.strong is not None:
        raise ResourceInUseError(IN_USE)


def check_can_delete_replica(table: TableDescription) -> None:
    """Raise `ValidationError` if DeleteTable names a replica of a strong table."""
    if table.strong is not None:
        raise only_one_replica()


def check_aws_limits(table: TableDescription) -> None:
    """Raise `ValidationError` if a table has something with which AWS would not make it strong."""
    if table.local_indexes:
        raise not_supported("Local secondary indexes are")
    if table.time_to_live is not None and table.time_to_live.is_enabled:
        raise no_time_to_live()


def is_about_one_replica(request: UpdateTableInput) -> bool:
    """Return whether an UpdateTable changes only what each replica of a strong table has for itself."""
    if request.StreamSpecification is not None:
        return request.BillingMode is None
    return request.DeletionProtectionEnabled is not None


def check_replica_can_change(request: UpdateTableInput, table: TableDescription) -> None:
    """Raise `ResourceInUseError` unless an UpdateTable may now be applied to this region's row of a table."""
    if not is_about_one_replica(request):
        check_is_not_strong(table)
    elif request.StreamSpecification is not None:
        check_is_not_converting(table)


def check_can_be_shared(request: UpdateTableInput) -> None:
    """Raise `ValidationError` if an UpdateTable asks for more than settings that all replicas share."""
    if request.SSESpecification is not None:
        raise not_supported("SSESpecification is", "A KMS key belongs to one region.")
    if request.DisassociationProtectionEnabled is not None:
        raise not_supported("DisassociationProtectionEnabled is")
    if request.StreamSpecification is not None:
        raise not_supported(
            "StreamSpecification beside BillingMode is", "Send them in two requests."
        )
