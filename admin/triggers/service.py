"""Answers the requests that routers send to the acting admin about functions (`runtime.triggers.calls`)."""

from contextlib import closing
from typing import Final

from msgspec import msgpack

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.functions.code import prepare_code
from admin.triggers.functions.functions import Functions
from admin.triggers.targets.failures import FailureReports
from catalog.triggers.rows import FunctionRow
from catalog.triggers.version_rows import VersionRow, qualified_key
from runtime.access.secret_cipher import DecryptionError, KeyringLocked
from runtime.cluster.catalog import CatalogUnavailable
from runtime.history.table import HistoryUnavailable
from runtime.triggers.calls import (
    SEAL_CONTEXT,
    CheckDestination,
    Envelope,
    Invoke,
    PrepareCode,
    Reply,
    Request,
)

LOG_TAIL_BYTES: Final = 4_096
"""How much of a call's output Invoke returns with `LogType=Tail`, as on AWS."""

_decode: Final = msgpack.Decoder(Request).decode


async def answer(context: TriggerContext, functions: Functions, message: bytes) -> Reply:
    """Return the reply to an `Envelope`."""
    try:
        request = _open(context, msgpack.decode(message, type=Envelope))
    except (ValueError, DecryptionError, KeyringLocked):
        return Reply(
            503, "The admin cannot tell that this call comes from a router of its cluster."
        )
    try:
        match request:
            case CheckDestination():
                with closing(FailureReports(context)) as reports:
                    await reports.check(request.service)
                return Reply()
            case PrepareCode():
                return Reply(code=await prepare_code(context, request))
            case Invoke():
                return await _invoke(context, functions, request)
    except TriggerError as error:
        return Reply(400, str(error))
    except (CatalogUnavailable, HistoryUnavailable) as error:
        return Reply(503, str(error))


def _open(context: TriggerContext, envelope: Envelope) -> Request:
    """Return the request in an envelope. If the cluster enforces permissions, only an encrypted one is accepted."""
    if envelope.cluster_id != context.admin.client.cluster_id:
        raise ValueError
    is_sealed = envelope.is_sealed or context.enforces()
    request: Request = _decode(
        context.secret_cipher.open(envelope.request, SEAL_CONTEXT)
        if is_sealed
        else envelope.request
    )
    return request


async def _invoke(context: TriggerContext, functions: Functions, request: Invoke) -> Reply:
    name, _, number = request.function.partition(":")
    # The router may know of a function or a version that this admin's copy of the catalog still lacks.
    row = await context.catalog.fetch(FunctionRow, name)
    if row is not None and number:
        await context.catalog.fetch(VersionRow, qualified_key(row.id, number))
    function = functions.find(name)
    if function.is_saturated:
        return Reply(429, "Rate Exceeded.")
    async with function.turn():
        version = function.version_for(number)
        result = await function.invoke(
            version, request.qualifier, request.payload, context.new_id()
        )
    return Reply(
        payload=result.payload, has_failed=bool(result.error), log=result.log[-LOG_TAIL_BYTES:]
    )
