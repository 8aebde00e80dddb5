"""A router's gRPC channel to the acting admin."""

from collections.abc import Callable
from typing import Any, Final

from msgspec import msgpack

from datamodel.errors import ServiceUnavailableError
from runtime.process.channels import expecting_name
from runtime.process.relay import PATH, Answer, Relayed
from runtime.process.tls.roles import role_name
from runtime.settings.setting import ADMIN

TIMEOUT_S: Final = 25.0
IN_FLIGHT_MAX: Final = 64
"""Maximum number of calls that one router relays concurrently. One more gets a 503."""


class AdminLine:
    """Relays calls to an admin. Each opens its own channel, so none stays open to a dead admin or while idle."""

    def __init__(self, open_channel: Callable[..., Any]) -> None:
        """Create; `open_channel` is the platform's."""
        self._open_channel = open_channel
        self._in_flight = 0

    async def ask(self, address: str, relayed: Relayed) -> Answer:
        """The answer of the admin at an address to a call of the console. Raises as `call`."""
        return msgpack.decode(await self.call(address, PATH, relayed, TIMEOUT_S), type=Answer)

    async def call(self, address: str, path: str, message: object, timeout_s: float) -> bytes:
        """Call a method that takes MessagePack, and return its answer undecoded.

        Raises:
            grpc.aio.AioRpcError: It gave none.
            ServiceUnavailableError: Too many calls are under way.
        """
        if self._in_flight >= IN_FLIGHT_MAX:
            raise ServiceUnavailableError("Too many calls wait for the admin.")
        self._in_flight += 1
        try:
            async with self._open_channel(address, expecting_name(role_name(ADMIN))) as channel:
                method = channel.unary_unary(
                    path, request_serializer=msgpack.encode, response_deserializer=bytes
                )
                return bytes(await method(message, timeout=timeout_s))
        finally:
            self._in_flight -= 1
