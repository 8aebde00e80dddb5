"""Which calls need `kms:Decrypt` on a table's key. `runtime.encryption.key_permissions` says who has it."""

from typing import Final

from catalog.tables.encryption import KeyName
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.operations import BY_NAME, Access
from router.access.authorisation import PermissionDenied, circumstances, is_checked
from router.context import Caller

_REACHING_ITEMS: Final = frozenset(
    (
        *(name for name, each in BY_NAME.items() if each.access is not Access.MANAGE),
        "ExportTableToPointInTime",
        "StartBulkPutItems",
        "EnableKinesisStreamingDestination",
        "CreateGlobalTable",
        "UpdateGlobalTable",
    )
)
"""The operations that read or write a table's items, or have them sent elsewhere."""


def require_for_table(caller: Caller, table: TableDescription) -> None:
    """Demand the permission on a table's key, if the call needs it. Raises as `require_decrypt`."""
    # A locked table refuses all such calls with a text that says more. Its key may be gone, with its policy.
    if not table.key_refusal and _reaches_items(caller):
        require_decrypt(caller, table.kms_key, table.name)


def _reaches_items(caller: Caller) -> bool:
    if caller.operation != "UpdateTable":
        return caller.operation in _REACHING_ITEMS
    # Another key, here or in a new replica, would open the items to a caller who lacks the present one.
    request = caller.request
    return request.SSESpecification is not None or any(
        each.Create is not None for each in request.ReplicaUpdates or ()
    )


def require_decrypt(
    caller: Caller, key: KeyName | None, table_name: str, *, is_of_backup: bool = False
) -> None:
    """Demand `kms:Decrypt` through DynamoDB, if the key is a customer's. See `KeyPermissions.denial`.

    The policy of the caller's VPC endpoint has no say, because on AWS the call to KMS does not pass there.

    Raises:
        AccessDeniedError: The caller lacks it, and the mode is `enforce`.
    """
    context, access = caller.context, caller.services.access
    if key is None or key.is_managed or context.principal is None or not is_checked(caller):
        return
    denial = access.key_permissions.denial(
        context.principal,
        key,
        table_name,
        lambda name: circumstances(caller).get(name),
        is_of_backup=is_of_backup,
    )
    if denial:
        access.refuse(context, caller.operation, PermissionDenied(denial))
