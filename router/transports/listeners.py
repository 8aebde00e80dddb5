"""Listening sockets that accept all waiting connections at once.

libuv accepts one connection in each turn of the loop. A busy router has few turns, so new clients would wait in the
kernel's backlog, where the router neither sees them nor can refuse them. Those that give up come back with yet
another connection.
"""

import asyncio
import logging
import socket
import time
from collections.abc import Callable
from math import inf
from typing import Final, TypeAlias

from proto.wire.link import Wrap, unwrapped
from router.transports.accept_queue import AcceptQueue
from runtime import system
from runtime.process.listening import BACKLOG, listening_socket

log = logging.getLogger(__name__)

ACCEPTS_PER_TURN: Final = 256
"""The most connections that a listener accepts before open ones are served again."""
SPARE_DESCRIPTORS: Final = 128
"""The file descriptors that clients never get, so that probes, links and certificate files can still be opened."""
RETRY_S: Final = 0.1
"""How long a listener pauses when the system has no descriptor or memory for a connection."""
WARNING_INTERVAL_S: Final = 10.0

Accept: TypeAlias = Callable[[], asyncio.BaseProtocol]


class Listener:
    """One listening socket, whose port other processes may share.

    Attributes:
        port: The port that it is bound to.
    """

    def __init__(self, listening: socket.socket, accept: Accept, queue: AcceptQueue) -> None:
        """Take the socket over. `accept` returns the protocol of each connection."""
        self._socket, self._accept = listening, accept
        self._queue = queue
        self.port: int = self._socket.getsockname()[1]
        self._loop = asyncio.get_running_loop()
        self._opening: set[asyncio.Task[None]] = set()
        self._server: asyncio.Server | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._warned_at = -inf

    async def start(self) -> None:
        """Begin to accept."""
        try:
            self._watch()
        except NotImplementedError:  # the loop of Windows accepts only by itself
            self._server = await self._loop.create_server(
                self._accept, sock=self._socket, backlog=BACKLOG
            )

    async def close(self) -> None:
        """Stop listening. The connections in the backlog are opened first, because closing would reset them."""
        self._accept_waiting(BACKLOG)
        self._queue.open_all()
        if self._retry is not None:
            self._retry.cancel()
        if self._server is None:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()
        else:
            self._server.close()
        if self._opening:
            await asyncio.wait(self._opening)

    def _watch(self) -> None:
        self._loop.add_reader(self._socket.fileno(), self._on_readable)

    def _on_readable(self) -> None:
        if not self._accept_waiting(ACCEPTS_PER_TURN):
            # The socket stays readable, so the loop would spin.
            self._loop.remove_reader(self._socket.fileno())
            self._retry = self._loop.call_later(RETRY_S, self._watch)

    def _accept_waiting(self, count_max: int) -> bool:
        """Accept the connections that wait. Returns False if the system has failed to give one."""
        limit, _ = system.open_files_limits()
        for _ in range(count_max):
            try:
                client, address = self._socket.accept()
            except BlockingIOError:
                break
            except ConnectionError:  # this client has left already
                continue
            except OSError as error:
                self._warn(str(error))
                return False
            # A new descriptor has the lowest free number, so all below it are in use.
            if limit is not None and client.fileno() >= limit - min(SPARE_DESCRIPTORS, limit // 4):
                self._warn(f"the limit of {limit} open files is nearly reached")
                client.close()
                continue
            self._queue.add(client, address[0], self._begin_opening)
        return True

    def _begin_opening(self, client: socket.socket) -> None:
        task = self._loop.create_task(self._open(client))
        self._opening.add(task)
        task.add_done_callback(self._opening.discard)

    async def _open(self, client: socket.socket) -> None:
        try:
            client.setblocking(False)
            await self._loop.connect_accepted_socket(self._accept, client)
        except OSError:
            client.close()

    def _warn(self, reason: str) -> None:
        if self._loop.time() >= self._warned_at + WARNING_INTERVAL_S:
            self._warned_at = self._loop.time()
            log.warning(
                "the router cannot accept a connection", extra={"port": self.port, "reason": reason}
            )


def new_accept_queue(now: Callable[[], float], wrap: Wrap) -> AcceptQueue:
    """Return a queue for a server's listeners. `wrap` adds the server's TLS."""

    def call_later(delay_s: float, run: Callable[[], None]) -> object:
        return asyncio.get_running_loop().call_later(delay_s, run)

    return AcceptQueue(now, call_later, time.thread_time, has_tls=wrap is not unwrapped)


async def listen(
    host: str, port: int, accept: Accept, queue: AcceptQueue, inherited: socket.socket | None = None
) -> list[Listener]:
    """Listen at each address of a host. `inherited` listens at one of them already. Raises `OSError`."""
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    sockets = {} if inherited is None else {inherited.getsockname(): inherited}
    for family, *_, address in found:
        if address not in sockets:
            sockets[address] = listening_socket(family, address)
    listeners = [Listener(each, accept, queue) for each in sockets.values()]
    for listener in listeners:
        await listener.start()
    return listeners
