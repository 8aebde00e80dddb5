"""Signed calls over HTTP connections that never block, so that one thread can keep many in flight.

This is not built on asyncio or uvloop. Their timers count whole milliseconds, and a request that leaves a
millisecond late would show several times the latency of a read.
"""

import errno
import os
import select
import selectors
import socket
import ssl
import time
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import httptools

from cli.client.transport import ANSWER_BYTES_MAX, tls_context
from datamodel.signatures.signing import sign_post
from runtime.process.key_files import KeyPair

_READ_BYTES: Final = 64 << 10
"""More than a record of TLS holds, so that no decrypted bytes stay behind where the selector cannot see them."""
_SELECT_DESCRIPTORS: Final = 1024
"""`select` takes only descriptors below this."""
_OPENED_AT_ONCE: Final = 16
"""The connections that are opened together. More could overflow the backlog of a small server."""
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_READABLE: Final = selectors.EVENT_READ
_WRITABLE: Final = selectors.EVENT_WRITE

Address = tuple[int, Any]
"""A socket's family, and an address of that family."""


class Target(NamedTuple):
    """What a process must know of the endpoint.

    Attributes:
        host: The URL's host and port, as they are signed.
        path: The URL's path.
        addresses: Connections are dealt out to these.
        tls_name: The name that the certificate must have; empty for plain HTTP.
        ca_bundle: A file with further CAs to trust, or empty.
        region: The region for which calls are signed.
        key: The key that signs at first.
    """

    host: str
    path: str
    addresses: tuple[Address, ...]
    tls_name: str
    ca_bundle: str
    region: str
    key: KeyPair


class Connection:
    """One connection, with one call at a time. It connects when it is needed, and again after it was closed."""

    def __init__(self, pool: "Pool", address: Address) -> None:
        self._pool, self._address = pool, address
        self._socket: socket.socket | None = None
        self._events = 0
        self._parser: Any = None
        self._step: Callable[[socket.socket], None] = self._receive
        self._unsent = memoryview(b"")
        self._body: list[bytes] = []
        self._received = 0
        self._is_calling = False
        self._answer: tuple[int, bool] | None = None

    def call(self, action: str, body: bytes) -> None:
        """Begin a call. The pool's `on_answer` or `on_failure` is called when it ends, which may be at once."""
        self._unsent = memoryview(self._pool.message(action, body))
        self._body, self._received, self._is_calling = [], 0, True
        self._step = self._send
        self.advance()

    @property
    def is_opening(self) -> bool:
        """Whether it has begun to connect, and cannot send yet."""
        return self._socket is not None and self._step != self._receive

    def advance(self) -> None:
        """Do what can be done without waiting."""
        try:
            if self._socket is None:
                self._connect()
            else:
                self._step(self._socket)
        except _WOULD_BLOCK as error:
            is_full = isinstance(error, BlockingIOError) and self._step == self._send
            self._watch(
                _WRITABLE if is_full or isinstance(error, ssl.SSLWantWriteError) else _READABLE
            )
        except OSError as error:
            self.fail(error.strerror or str(error))
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            self.fail("the answer is not HTTP")
        if self._answer is not None:
            (status, stays_open), self._answer, self._is_calling = self._answer, None, False
            if not stays_open:
                self.close()
            self._pool.on_answer(self, status, b"".join(self._body))

    def fail(self, cause: str) -> None:
        """Close the connection, and report that its call, if there is one, has failed."""
        was_calling, self._is_calling, self._answer = self._is_calling, False, None
        self.close()
        if was_calling:
            self._pool.on_failure(self, cause)

    def close(self) -> None:
        """Close the socket, if it is open."""
        if self._socket is not None:
            self._watch(0)
            self._socket.close()
            self._socket = None

    def on_body(self, piece: bytes) -> None:
        """Take a piece of the answer from the parser."""
        self._body.append(piece)

    def on_message_complete(self) -> None:
        """Hear from the parser that the answer is whole."""
        self._answer = self._parser.get_status_code(), self._parser.should_keep_alive()

    def _connect(self) -> None:
        family, address = self._address
        self._socket = socket.socket(family, socket.SOCK_STREAM)
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        code = self._socket.connect_ex(address)
        if code not in (0, errno.EINPROGRESS, errno.EWOULDBLOCK):
            raise OSError(code, os.strerror(code))
        self._parser = httptools.HttpResponseParser(self)
        self._step = self._end_connecting
        self._watch(_WRITABLE)

    def _end_connecting(self, plain: socket.socket) -> None:
        if code := plain.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        if self._pool.tls is None:
            self._step = self._send
            self._send(plain)
            return
        self._watch(0)  # wrapping takes the descriptor away from the socket that the selector knows
        self._socket = self._pool.tls.wrap_socket(
            plain, server_hostname=self._pool.target.tls_name, do_handshake_on_connect=False
        )
        self._step = self._shake_hands
        self._shake_hands(self._socket)

    def _shake_hands(self, secure: socket.socket) -> None:
        assert isinstance(secure, ssl.SSLSocket)
        secure.do_handshake()
        self._step = self._send
        self._send(secure)

    def _send(self, connected: socket.socket) -> None:
        while self._unsent:
            self._unsent = self._unsent[connected.send(self._unsent) :]
        self._step = self._receive
        self._watch(_READABLE)

    def _receive(self, connected: socket.socket) -> None:
        data = connected.recv(_READ_BYTES)
        self._received += len(data)
        if not (data and self._is_calling):
            self.fail("the endpoint closed the connection")
        elif self._received > ANSWER_BYTES_MAX:
            self.fail("the answer is too long")
        else:
            self._parser.feed_data(data)

    def _watch(self, events: int) -> None:
        if events == self._events:
            return
        assert self._socket is not None
        if self._events:
            self._pool.selector.unregister(self._socket)
        if events:
            self._pool.selector.register(self._socket, events, self)
        self._events = events


class Pool:
    """The connections of one process.

    Attributes:
        free: Those without a call. The last is taken first, so that no more are opened than the load needs.
        key: Signs the next calls.
    """

    def __init__(
        self,
        target: Target,
        size: int,
        on_answer: Callable[[Connection, int, bytes], None],
        on_failure: Callable[[Connection, str], None],
    ) -> None:
        """Create it without connecting. `on_answer` gets a status and a body, and `on_failure` a cause."""
        self.target, self.key = target, target.key
        self.on_answer, self.on_failure = on_answer, on_failure
        self.tls = tls_context(target.ca_bundle) if target.tls_name else None
        self.selector = selectors.DefaultSelector()
        addresses = target.addresses
        self._all = [Connection(self, addresses[each % len(addresses)]) for each in range(size)]
        self.free = self._all[::-1]
        self._descriptor: int | None = getattr(self.selector, "fileno", lambda: None)()

    def open_all(self, timeout_s: float) -> None:
        """Open the connections ahead of their calls, and leave the rest if the endpoint is silent for this long."""
        for first in range(0, len(self._all), _OPENED_AT_ONCE):
            some = self._all[first : first + _OPENED_AT_ONCE]
            ready = some
            while ready:
                for connection in ready:
                    connection.advance()
                ready = self.wait(timeout_s) if any(each.is_opening for each in some) else []
            if stuck := [each for each in some if each.is_opening]:
                for connection in stuck:
                    connection.close()
                return

    def message(self, action: str, body: bytes) -> bytes:
        """Return the bytes of a signed call."""
        target = self.target
        headers = {
            "content-type": "application/x-amz-json-1.0",
            "host": target.host,
            "x-amz-target": f"DynamoDB_20120810.{action}",
        }
        now_s = time.time()  # noqa: TID251 - the endpoint compares it with its own clock
        signed = sign_post(
            target.path,
            headers,
            body,
            self.key,
            region=target.region,
            service="dynamodb",
            now_s=now_s,
        )
        lines = "".join([f"{name}: {value}\r\n" for name, value in signed.items()])
        head = f"POST {target.path} HTTP/1.1\r\n{lines}content-length: {len(body)}\r\n\r\n"
        return head.encode() + body

    def wait(self, timeout_s: float) -> list[Connection]:
        """Return the connections that can advance, as soon as there is one or the time is over."""
        if (
            timeout_s > 0
            and self._descriptor is not None
            and self._descriptor < _SELECT_DESCRIPTORS
        ):
            # epoll rounds a timeout up to a millisecond. `select` does not, and can watch epoll's own descriptor.
            if not select.select([self._descriptor], [], [], timeout_s)[0]:
                return []
            timeout_s = 0
        elif not self.selector.get_map():
            time.sleep(max(timeout_s, 0))  # Windows refuses to wait for no socket
            return []
        return [key.data for key, _ in self.selector.select(timeout_s)]

    def close(self) -> None:
        """Close all connections."""
        for connection in self._all:
            connection.close()
        self.selector.close()
