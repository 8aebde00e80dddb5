"""Sends the requests of `runtime.triggers.calls` to the acting admin."""

from typing import Final

import grpc
from msgspec import msgpack

from catalog.rows import ADMIN_LEASE
from datamodel.errors import DynamoDBError, ServiceUnavailableError
from router.context import Services
from runtime.access.secret_cipher import KeyringLocked
from runtime.process.admin_line import TIMEOUT_S
from runtime.process.relay import ADDRESS, TRIGGERS_PATH
from runtime.triggers.calls import SEAL_CONTEXT, Envelope, Reply, Request
from services.triggers.errors import InvalidValue, Throttled

_ERRORS: Final[dict[int, type[DynamoDBError]]] = {400: InvalidValue, 429: Throttled}


async def ask_admin(services: Services, request: Request, further_s: float = 0.0) -> Reply:
    """Return the admin's reply, waiting `further_s` seconds longer than for other calls.

    Raises:
        DynamoDBError: The admin has refused the request, or does not answer.
    """
    lease, secret_cipher = (
        services.catalog.view.settings.get(ADMIN_LEASE),
        services.access.secret_cipher,
    )
    if lease is None or not (address := lease.values.get(ADDRESS)):
        raise ServiceUnavailableError("No admin process acts, and admins run the triggers.")
    envelope = Envelope(
        services.client.cluster_id, msgpack.encode(request), secret_cipher.keyring is not None
    )
    try:
        if envelope.is_sealed:
            envelope.request = secret_cipher.encrypt(envelope.request, SEAL_CONTEXT)
        answer = await services.trigger_line.call(
            str(address), TRIGGERS_PATH, envelope, TIMEOUT_S + further_s
        )
    except KeyringLocked as error:
        raise ServiceUnavailableError(str(error)) from None
    except grpc.aio.AioRpcError as error:
        raise ServiceUnavailableError(
            f"The admin process at {address} does not answer ({error.code().name})."
        ) from None
    reply = msgpack.decode(answer, type=Reply)
    if reply.status != 200:
        raise _ERRORS.get(reply.status, ServiceUnavailableError)(reply.message)
    return reply
