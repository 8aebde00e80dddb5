"""Finds the KMS key that a request names for a table, and checks that it serves and that the caller may use it."""

from dataclasses import replace
from typing import Final

from catalog.kms.rows import KmsKey
from catalog.tables.encryption import BUILT_IN, Encryption, KeyName, requested_key
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.tables import SSESpecification
from datamodel.errors import ServiceUnavailableError
from router.access.authorisation import PermissionDenied, authorise, check_permission
from router.call import Call
from runtime.encryption.key_service import DENIED, KeyRefused, KeyServiceAway
from services.kms.policies import key_policy

ACTIONS: Final = ("CreateGrant", "DescribeKey", "Decrypt")


async def with_key(
    draft: TableDescription, specification: SSESpecification | None, call: Call
) -> TableDescription:
    """Return a new table with the key that its request names. Call it once the table is authorised."""
    key = await find_key(requested_key(specification), draft.name, call)
    return draft if key is None else replace(draft, encryption=Encryption(key))


async def find_key(reference: str, table_name: str, call: Call) -> KeyName | None:
    """Return the key with this id, ARN or alias; None for an empty one. Raises a `DynamoDBError`."""
    if not reference:
        return None
    services = call.services
    view = services.catalog.view
    try:
        key = await services.access.table_keys.find(reference, table_name)
    except KeyRefused as error:
        raise error.for_client() from None
    except KeyServiceAway as error:
        raise ServiceUnavailableError(f"The key service cannot be used: {error}") from None
    require_key(
        call,
        key,
        table_name,
        view.rows(KmsKey).get(key.key_id) if key.service == BUILT_IN else None,
    )
    return key


def require_key(call: Call, key: KeyName, table_name: str, stored: KmsKey | None = None) -> None:
    """Demand the permissions on a customer's key. Unless it is `stored` in this cluster, IAM policies decide."""
    if not key.is_managed:
        authorise(_check_key, call, key, table_name, stored)


def _check_key(call: Call, key: KeyName, table_name: str, stored: KmsKey | None) -> None:
    permissions = call.services.access.key_permissions
    keys = permissions.condition_keys(table_name, stored, grantisforawsresource="true")
    try:
        for action in ACTIONS:
            check_permission(
                call, f"kms:{action}", key.arn, keys, key_policy(stored) if stored else None
            )
    except PermissionDenied as error:
        raise PermissionDenied(str(KeyRefused(DENIED, error.message))) from None
