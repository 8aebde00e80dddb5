"""KMS: runs each operation on a current copy of the catalog, and stores what it has changed."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from catalog.access_rows import CLUSTER, KeyringRow
from catalog.kms.rows import KmsKey
from datamodel.errors import DynamoDBError
from router.services.kms import aliases, encryption, grants, key_settings, keys
from router.services.kms.calls import KmsCall
from router.services.serving import Handler, Implementation, ServiceCall
from runtime.access.secret_cipher import DecryptionError, KeyringLocked
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WritePlan
from runtime.cluster.catalog_view import CatalogView
from services.kms import requests
from services.kms.errors import (
    DependencyTimeout,
    DryRun,
    InvalidCiphertext,
    KeyUnavailable,
    Unsupported,
)
from services.kms.requests import Members

ATTEMPTS_MAX: Final = 20
"""Attempts at an operation whose write conflicts. Clients may change one key from several routers at once, and
an admin writes it once more for each new material."""
COPY_WAIT_S: Final = 5.0
"""How long the answer to an operation that makes key material waits until an admin has put that into the store."""


async def _run(
    operation: Callable[[KmsCall], Members | None], request: Members, call: ServiceCall
) -> Members:
    catalog, secret_cipher = call.services.catalog, call.services.access.secret_cipher

    async def plan() -> WritePlan[tuple[Members, str]]:
        # Catch up with the catalog's leader first, so that a key that was disabled at one router, or a grant that
        # was revoked there, cannot be used at another.
        await catalog.fetch(KeyringRow, CLUSTER)
        await catalog.catch_up()
        attempt = KmsCall(call, request)
        answer = operation(attempt)
        if request.get("DryRun"):
            raise DryRun
        return attempt.writes, (answer or {}, attempt.renewed_key_id)

    try:
        if call.name == "CreateKey":
            await secret_cipher.prepare()
        elif call.name == "DescribeKey":
            await call.services.access.table_keys.provide(request["KeyId"])
        answer, renewed_key_id = await catalog.change(plan, ATTEMPTS_MAX)
    except CatalogUnavailable as error:
        raise DependencyTimeout from error
    except KeyringLocked as error:
        raise KeyUnavailable(str(error)) from None
    except DecryptionError:
        raise InvalidCiphertext from None
    if renewed_key_id and call.services.archive_store is not None:
        await _await_copy(catalog, renewed_key_id)
    return answer


async def _await_copy(catalog: CatalogClient, key_id: str) -> None:
    """Wait until a key's new material can encrypt, but not for long: the key exists, whatever becomes of that."""

    def is_copied(view: CatalogView) -> bool:
        key = view.rows(KmsKey).get(key_id)
        return key is not None and not key.awaits_copy

    with suppress(CatalogUnavailable):
        await catalog.catch_up()
        await catalog.wait_for(is_copied, COPY_WAIT_S)


HANDLERS: Final[Mapping[str, Handler]] = {
    name: partial(_run, operation)
    for module in (aliases, encryption, grants, key_settings, keys)
    for name, operation in module.OPERATIONS.items()
}


class Kms(Implementation):
    """KMS in one router."""

    handlers = HANDLERS

    def unknown_operation(self, name: str) -> DynamoDBError:
        """See `Implementation`."""
        if name in requests.OPERATIONS:
            return Unsupported(f"Quorate does not support {name}")
        return super().unknown_operation(name)

    async def decode(self, call: ServiceCall) -> Members:
        """See `Implementation`."""
        return requests.decode(call.name, call.body)

    async def authorise(self, call: ServiceCall) -> None:
        """Leave authorisation to the operations: it depends on the policy and grants of the keys that they find."""
