"""The methods of the admin service behind `quorate auth`."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc

from admin.control.access.gate import Gate
from admin.control.access.keeper import AccessKeeper
from admin.control.access.rotation import Objection, RotationRefused
from catalog.access_rows import AuthMode
from datamodel.errors import DynamoDBError
from proto import admin_pb2
from runtime.access.secret_cipher import DecryptionError, KeyringLocked
from runtime.cluster.catalog import CatalogUnavailable
from runtime.process.key_files import BadKey
from runtime.settings.protections import PLAIN_LINKS


class AccessService:
    """Implements the access methods of `AdminApi`. A method that fails aborts its gRPC call."""

    def __init__(
        self, keeper: AccessKeeper, gate: Gate, objection: Objection, *, may_enforce: bool
    ) -> None:
        self._may_enforce = may_enforce
        self._objection = objection
        self.keeper = keeper
        self.gate = gate

    async def set_mode(
        self, request: admin_pb2.SetAuthModeRequest, context: Any
    ) -> admin_pb2.AccessState:
        """Store a mode. `enforce` needs a caller that would still be let in, and the links that a start demands."""
        if request.mode not in tuple(AuthMode):
            await context.abort(
                grpc.StatusCode.INVALID_ARGUMENT, "expected open, report or enforce"
            )
        mode = AuthMode(request.mode)
        async with _refusals(context):
            if mode is not AuthMode.OPEN:
                await self.keeper.provide_root_key()
            if mode is AuthMode.ENFORCE:
                try:
                    await self.gate.require_proof()
                except DynamoDBError as error:
                    reason = (
                        f"enforcing would lock you out; sign with the root key: {error.message}"
                    )
                    await context.abort(grpc.StatusCode.UNAUTHENTICATED, reason)
                if not (self._may_enforce or request.closes_links):
                    await context.abort(grpc.StatusCode.FAILED_PRECONDITION, PLAIN_LINKS)
            await self.keeper.store_mode(mode)
        return self.keeper.state()

    async def rotate(
        self, request: admin_pb2.RotateMasterKeyRequest, context: Any
    ) -> admin_pb2.RotateMasterKeyResponse:
        """Begin a rotation to this admin's newest master key."""
        async with _refusals(context):
            has_begun = await self.keeper.rotation.begin(
                ends_sessions=request.ends_sessions,
                key_id=request.key_id,
                objection=self._objection,
            )
        return admin_pb2.RotateMasterKeyResponse(has_begun=has_begun)


@asynccontextmanager
async def _refusals(context: Any) -> AsyncIterator[None]:
    try:
        yield
    except (RotationRefused, KeyringLocked, DecryptionError, BadKey, OSError) as error:
        await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"the admin says: {error}")
    except CatalogUnavailable as error:
        await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
