"""Runs the handlers of IAM against the identities in the catalog."""

from collections.abc import Mapping
from functools import partial
from typing import Any, ClassVar, Final

from catalog.identities.directory import Draft
from datamodel.api.identity_requests import IAM
from datamodel.api.query_errors import MalformedPolicyDocument, Throttling
from datamodel.errors import ServiceUnavailableError, UnrecognizedClientError
from datamodel.policies.documents import MalformedPolicy
from datamodel.policies.principals import PrincipalKind
from datamodel.policies.variables import ContextValue
from router.access.authorisation import require
from router.services import serving
from router.services.iam import (
    absent_features,
    access_keys,
    account,
    identities,
    identity_policies,
    managed_policies,
    oidc_providers,
    simulation,
    tagging,
)
from router.services.iam.calls import Handler, IamCall, Result
from router.services.identity_service import IdentityService
from router.services.serving import ServiceCall
from runtime.access.secret_cipher import KeyringLocked
from runtime.cluster.catalog import WriteContention

HANDLERS: Final[Mapping[str, Handler]] = {
    **absent_features.HANDLERS,
    **access_keys.HANDLERS,
    **account.HANDLERS,
    **identities.HANDLERS,
    **identity_policies.HANDLERS,
    **managed_policies.HANDLERS,
    **oidc_providers.HANDLERS,
    **simulation.HANDLERS,
    **tagging.HANDLERS,
}
"""The supported operations, such as `CreateUser`. `calls.py` says what a handler is."""


async def _handle(handler: Handler, _request: Any, call: ServiceCall) -> Result | None:
    """Execute an operation for an admitted caller. It sees every change that any router has acknowledged."""
    try:
        return await _execute(handler, call)
    except MalformedPolicy as error:
        raise MalformedPolicyDocument(error.message) from None
    except KeyringLocked as error:
        raise ServiceUnavailableError(str(error)) from None
    except WriteContention:
        raise Throttling from None


class Iam(IdentityService):
    """IAM in one router."""

    api = IAM
    handlers: ClassVar[Mapping[str, serving.Handler]] = {
        name: partial(_handle, handler) for name, handler in HANDLERS.items()
    }


async def _execute(handler: Handler, call: ServiceCall) -> Result | None:
    store = call.services.access.identities
    await store.sync()
    # Reads and refusals end with this first run, so they never wait in line with changes.
    draft = Draft(store.directory)
    result = _run_handler(handler, call, draft)
    if not draft.rows:
        return result
    return await store.change(lambda draft: _run_handler(handler, call, draft))


def _run_handler(handler: Handler, call: ServiceCall, draft: Draft) -> Result | None:
    services, principal = call.services, call.context.principal
    assert principal is not None
    if principal.is_temporary and principal.kind is not PrincipalKind.ASSUMED_ROLE:
        # On AWS, credentials from GetSessionToken reach IAM only with MFA.
        error = UnrecognizedClientError("The security token included in the request is invalid")
        services.access.refuse(call.context, call.operation, error)
    required: list[str] = []

    def require_and_note(action: str, resource: str, keys: Mapping[str, ContextValue]) -> None:
        require(call, action, resource, keys)
        required.append(action)

    result = handler(
        IamCall(
            action=call.name,
            parameters=call.request,
            principal=principal,
            draft=draft,
            now_s=int(services.wall_clock()),
            region=services.region,
            random_bytes=services.random_bytes,
            require=require_and_note,
        )
    )
    assert f"iam:{call.name}" in required, "every handler authorises its call"
    return result
