"""The console's own operations: signing in and out, describing statements, and what the acting admin answers."""

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any, Final

import msgspec

from catalog.backups.jobs import why_no_archives
from catalog.identities.console_sessions import sign_out
from datamodel.errors import (
    DynamoDBError,
    ServiceUnavailableError,
    UnknownOperationError,
    ValidationError,
)
from datamodel.policies.principals import Principal
from router.access.authentication import console_session_of
from router.services.console.relay import relay
from router.services.console.statements import equalities_of, find_mistake
from router.services.serving import Handler, Implementation, ServiceCall
from runtime.cluster.catalog import CatalogUnavailable
from runtime.encryption.store_keys import is_encrypting
from runtime.process.relay import CALLS

_STATEMENT_LENGTH_MAX: Final = 8192


class _StatementRequest(msgspec.Struct):
    statement: Annotated[str, msgspec.Meta(max_length=_STATEMENT_LENGTH_MAX)]


async def _hello(_request: None, call: ServiceCall) -> dict[str, Any]:
    """Return what a browser must know to sign, and `quorate copy` to trust a target. It needs no signature."""
    services = call.services
    if not services.access.mode_known.is_set():
        raise ServiceUnavailableError("The router has not reached the cluster yet.")
    # The clock of `quorate local` can be ahead of its machine's.
    skipped_s = round(services.wall_clock() - call.context.signed_request(b"").received_at)
    nodes = services.catalog.view.current_nodes()
    return {
        "cluster_id": services.client.cluster_id,
        "region": services.region,
        "mode": services.access.mode.value,
        "skipped_s": skipped_s,
        "encrypts": is_encrypting(services.catalog.view),
        "is_in_memory": services.is_in_memory,
        "has_backups": not (why_no_archives(nodes) or services.backup_hold()),
    }


async def _sign_in(_request: None, call: ServiceCall) -> dict[str, Any]:
    return {"arn": (await _authenticate(call)).arn}


async def _relay(_request: None, call: ServiceCall) -> bytes:
    return await relay(call.name, call.body, call)


async def _describe_statement(_request: None, call: ServiceCall) -> dict[str, Any]:
    """Return what the parser sees in a statement. It reads no table, and so needs no permission."""
    try:
        text = msgspec.json.decode(call.body, type=_StatementRequest).statement
    except (ValueError, RecursionError):
        raise ValidationError(
            f"The call needs a statement of at most {_STATEMENT_LENGTH_MAX} characters."
        ) from None
    return {"mistake": find_mistake(text), "equalities": equalities_of(text)}


async def _sign_out(_request: None, call: ServiceCall) -> dict[str, Any]:
    """End the session that has signed, for every process of the cluster. It needs no permission."""
    principal, services = await _authenticate(call), call.services
    session = console_session_of(call.context.signed_request(call.body))
    if session is None:
        raise ValidationError("Only a console session can sign out.")
    try:
        await services.access.identities.change(
            partial(sign_out, session, principal, services.wall_clock())
        )
    except CatalogUnavailable:
        raise ServiceUnavailableError("The cluster could not record the sign-out.") from None
    return {}


async def _authenticate(call: ServiceCall) -> Principal:
    """Return who has signed. Unlike GetCallerIdentity, this refuses a wrong signature in every mode."""
    context, access = call.context, call.services.access
    context.is_observed = True  # by the audit trail
    try:
        request = context.signed_request(call.body)
        context.principal = await access.authenticator.authenticate(
            request, call.service.signing_name
        )
    except DynamoDBError as error:
        access.refuse(context, call.operation, error)
        raise
    return context.principal


HANDLERS: Final[Mapping[str, Handler]] = {
    "DescribeStatement": _describe_statement,
    "Hello": _hello,
    "SignIn": _sign_in,
    "SignOut": _sign_out,
    **dict.fromkeys(CALLS, _relay),
}


class Console(Implementation):
    """The console's operations in one router."""

    handlers = HANDLERS

    def unknown_operation(self, name: str) -> DynamoDBError:
        """See `Implementation`."""
        del name
        return UnknownOperationError("The console has no such call.")

    async def admit(self, call: ServiceCall) -> None:
        """Check the signature, so that a caller without a key costs the admin and the parser nothing.

        `Hello` needs no signature. `SignIn` and `SignOut` check theirs in every mode.
        """
        if call.name not in ("Hello", "SignIn", "SignOut"):
            await super().admit(call)

    async def decode(self, call: ServiceCall) -> None:
        """Decode nothing, so that the audit trail records no statement. Handlers and the admin read the body."""

    async def authorise(self, call: ServiceCall) -> None:
        """Require nothing: the admin authorises relayed calls, and the others need no permission."""
