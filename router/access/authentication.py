"""Establishes `RequestContext.principal` before a call is executed, as far as the router's mode asks for it."""

import asyncio
from typing import Final

import msgspec

from catalog.access_rows import AuthMode
from catalog.identities.console_sessions import ConsoleSession, console_session
from datamodel.errors import (
    DynamoDBError,
    ExpiredTokenError,
    SerializationError,
    ServiceUnavailableError,
)
from datamodel.signatures.claims import SignedRequest, read_claim
from datamodel.signatures.regions import misdirected
from datamodel.signatures.verification import SignatureExpired
from router.context import Caller
from runtime.access.authentication import NeedsCatalog
from runtime.cluster.catalog import READ_TIMEOUT_S

_skim: Final = msgspec.json.Decoder(msgspec.Raw).decode


def admit_at_once(caller: Caller, service: str, body: bytes) -> bool:
    """Do what `admit` does, from memory. Return False if that is not enough; then `admit` must be awaited."""
    context, access = caller.context, caller.services.access
    if context.principal is not None:  # `quorate local` dispatches parts of a batch again
        return True
    if not access.mode_known.is_set():
        return False
    if access.other_regions:
        check_region(caller)
    # A request that will be served in any case does not wait.
    waits = access.mode is AuthMode.ENFORCE
    try:
        request = context.signed_request(body)
        context.principal = access.authenticator.authenticate_at_once(request, service, waits)
    except NeedsCatalog as need:
        if waits:
            return False
        _refuse(caller, need.error)
    except DynamoDBError as error:
        _refuse(caller, error)
    return True


async def admit(caller: Caller, service: str, body: bytes, *, may_expire: bool = False) -> None:
    """Set the principal of the caller's context, or exempt the call where the mode serves it without one.

    A call that lasts may be admitted again. The present mode, key and policies count then; the signature's date is
    still checked against the call's arrival.

    Args:
        caller: The call.
        service: The signing name of the service, such as `dynamodb`.
        body: As it was given to the dispatcher.
        may_expire: Whether the caller asks for nothing now. The expiry of its token or session then ends the call
            without counting as a refusal.

    Raises:
        DynamoDBError: The mode is `enforce`, and the caller has not proven who it is. Or see `check_region`.
    """
    context, access = caller.context, caller.services.access
    if not access.is_open and not access.mode_known.is_set():
        try:
            await asyncio.wait_for(access.mode_known.wait(), READ_TIMEOUT_S)
        except TimeoutError:
            raise ServiceUnavailableError from None
    if access.other_regions:
        check_region(caller)
    if access.is_open:
        context.is_exempt = True
        return
    try:
        request = context.signed_request(body)
        context.principal = await access.authenticator.authenticate(request, service)
        context.is_exempt = False
        context.remember_principal()
    except DynamoDBError as error:
        context.principal = None
        if not (may_expire and isinstance(error, SignatureExpired | ExpiredTokenError)):
            _refuse(caller, error)
        elif access.mode is AuthMode.ENFORCE:
            raise


async def admit_json(caller: Caller, service: str, body: bytes) -> None:
    """Admit a call like `admit`, for a service that reports malformed JSON in preference to a wrong signature."""
    try:
        await admit(caller, service, body)
    except DynamoDBError as error:
        raise unless_malformed(body, error) from None


def check_region(caller: Caller) -> None:
    """Refuse a request that is signed for one of the cluster's other regions, whatever the mode.

    Serving it would read or write another region's tables than its client believes.
    """
    context, services = caller.context, caller.services
    signed_for = context.signed_region()
    if (url := services.access.other_regions.get(signed_for)) is not None:
        error = misdirected(signed_for, services.region, url)
        if services.access.mode is AuthMode.ENFORCE:  # counted and audited like any wrong scope
            services.access.refuse(context, caller.operation, error)
        raise error


def unless_malformed(body: bytes, error: DynamoDBError) -> DynamoDBError:
    """Return `error`, or `SerializationError` if there is a body and it is not JSON. DynamoDB checks that first."""
    if body:
        try:
            _skim(body.decode())
        except (ValueError, RecursionError):
            return SerializationError()
    return error


def console_session_of(request: SignedRequest) -> ConsoleSession | None:
    """The console session that has signed an authenticated request, if one has."""
    return console_session((read_claim(request).session_token or b"").decode("latin-1"))


def _refuse(caller: Caller, error: DynamoDBError) -> None:
    caller.services.access.refuse(caller.context, caller.operation, error)
    caller.context.is_exempt = True
