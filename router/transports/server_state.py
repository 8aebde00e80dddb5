"""The state that all HTTP connections of a router share."""

from collections.abc import Callable
from typing import Generic, TypeVar

from router.admission.answer_budget import ByteBudget
from router.context import Dispatch
from router.transports.responses import Responses
from router.transports.screening import Screen
from router.transports.shedding import CountShed, Promptness

# The default budget for large bodies, over all connections.
BODIES_BYTES_MAX = 32 << 20
# The size of one read: of a body whose length is known, and of anything else. The latter also bounds how much of a
# body is read before it has a reservation.
BODY_PIECE_BYTES = 256 << 10
PIECE_BYTES = 8 << 10

_Connection = TypeVar("_Connection")


class ServerState(Generic[_Connection]):
    """The collaborators, budgets and buffers of one HTTP server's connections.

    Attributes:
        dispatch: Executes requests.
        is_ready: Returns the answer of `/readyz`.
        new_request_id: Returns 52 characters of [0-9A-Z], different each time.
        host_name: The name in the answer to GET if the client sends no Host header.
        responses: Makes heads of replies.
        connections: The connections that are open.
        surplus: Those of them that came beyond the limit, oldest first.
        count_shed: Counts the requests that are refused for overload here.
        promptness: Tells whether requests can have lain long in their sockets.
        now: Monotonic seconds.
        time: `now` as of the last sweep, which is precise enough for timeouts.
        is_draining: Whether every reply ends its connection.
        bodies: The budget for large bodies, from their first byte until the reply.
        arriving_bytes: The bytes held for small bodies that arrive in pieces.
        arriving_bytes_max: The limit of `arriving_bytes`.
        buffer: The target of every read. Its content is parsed before the next read.
        small_buffer: The first `PIECE_BYTES` of `buffer`.
        on_empty: Called when the last connection of a draining router is gone.
        on_served: Called when a connection ends whose client has waited for all its replies.
        screen: Knows the mode, and refuses callers early. It only spares work.
        origin_check: Answers a request that may come from a foreign web page, and returns whether it has
            (`origin_check.py`).
        routes: Is offered each request that is no operation (`http_connection.Routes`).
    """

    def __init__(
        self,
        dispatch: Dispatch,
        is_ready: Callable[[], bool],
        new_request_id: Callable[[], bytes],
        responses: Responses,
        host_name: bytes,
        now: Callable[[], float],
        bodies: ByteBudget,
        arriving_bytes_max: int,
        screen: Screen,
        origin_check: Callable[..., bool],
        on_empty: Callable[[], None],
        count_shed: CountShed,
    ) -> None:
        self.dispatch = dispatch
        self.is_ready = is_ready
        self.new_request_id = new_request_id
        self.host_name = host_name
        self.responses = responses
        self.connections: set[_Connection] = set()
        self.surplus: dict[_Connection, None] = {}
        self.count_shed = count_shed
        self.promptness = Promptness()
        self.now = now
        self.time = now()
        self.is_draining = False
        self.bodies = bodies
        self.arriving_bytes = 0
        self.arriving_bytes_max = arriving_bytes_max
        self.buffer = memoryview(bytearray(BODY_PIECE_BYTES))
        self.small_buffer = self.buffer[:PIECE_BYTES]
        self.on_empty = on_empty
        self.on_served: Callable[[], None] = lambda: None
        self.screen = screen
        self.origin_check = origin_check
        self.routes: Callable[..., bool] = lambda *_: False

    def forget(self, connection: _Connection) -> None:
        """Remove a connection that has closed."""
        self.connections.discard(connection)
        self.surplus.pop(connection, None)
        if self.is_draining and not self.connections:
            self.on_empty()
