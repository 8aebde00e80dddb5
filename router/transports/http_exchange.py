"""One HTTP request and its reply."""

import asyncio
from typing import Any, Protocol

from router.transports.http_context import HttpContext
from router.transports.responses import CLOSE, COMPRESS_ASIDE_BYTES, compress
from router.transports.server_state import ServerState


class Carrier(Protocol):
    """The part of `http_connection.Connection` that an exchange uses."""

    server_state: ServerState[Any]

    def has_left(self) -> bool:
        """Whether the client has closed the connection, or at least its own direction."""

    def untaken_bytes(self, exchange: "Exchange") -> int:
        """Return the bytes of the reply that the client has not read yet."""

    def replied(self, exchange: "Exchange") -> None:
        """Send the reply in its turn."""

    def abort(self) -> None:
        """Close at once."""


class Exchange(HttpContext):
    """One request and, once it is there, its reply."""

    __slots__ = (
        "budget_bytes",
        "coding",
        "connection",
        "cors",
        "data",
        "is_head",
        "keep_alive",
    )

    def __init__(
        self,
        request_id: bytes,
        connection: Carrier,
        content_type: bytes,
        keep_alive: int,
        coding: bytes,
        cors: bool,
    ) -> None:
        self.request_id = request_id
        self.read_units = self.write_units = 0.0
        self.principal = self.refusal = self.payload = self.time_remaining_s = None
        self.is_exempt = self.is_observed = False
        self.timeline = []
        self.connection = connection
        self.content_type = content_type
        self.keep_alive = keep_alive
        self.coding = coding
        self.cors = cors
        self.is_head = False  # its reply is one to GET without the body
        self.data: bytes | None = None
        self.budget_bytes = 0  # the body's share of `server_state.bodies`

    def has_left(self) -> bool:
        """See `RequestContext`."""
        return self.connection.has_left()

    def release_body(self) -> None:
        """Give back the body's reservation."""
        self.connection.server_state.bodies.leave(self.budget_bytes)
        self.budget_bytes, self.payload = 0, None

    def untaken_bytes(self) -> int:
        """What the client has not taken, and what waits for the replies before it."""
        return self.connection.untaken_bytes(self)

    def reply(self, status: int, body: bytes, is_coded: bool = False) -> None:
        """Send, or hold until the replies before it are out. `is_coded`: the body is compressed already."""
        if status != 200:
            self.coding = b""  # Java's SDK cannot read a compressed error
        if self.coding and not is_coded and len(body) >= COMPRESS_ASIDE_BYTES:
            # (zlib keeps no lock that others need.)
            coding = asyncio.get_running_loop().run_in_executor(None, compress, body, self.coding)
            coding.add_done_callback(lambda coded: self.reply(status, coded.result(), True))
            return
        connection = self.connection
        server_state = connection.server_state
        if server_state.is_draining:
            self.keep_alive = CLOSE
        self.data = server_state.responses.render(
            status,
            self.request_id,
            body,
            self.content_type,
            self.keep_alive,
            self.coding,
            self.cors,
            is_coded,
        )
        if self.is_head:
            self.data = self.data.removesuffix(body)
        connection.replied(self)
