"""Serves Lambda's Runtime API (version 2018-06-01) to one process of a function.

The process asks for the next call, and that request waits until there is one. It then posts a response or an error
under the call's id, and asks again. A process that cannot load its handler posts that error instead.

The sockets are read without asyncio's transports, so that `RuntimeApi.read_all` can take in at once what a
process has sent just before its end.
"""

import asyncio
import binascii
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Final, NamedTuple

import httptools
import msgspec

from admin.triggers.functions.peers import user_of_peer
from admin.triggers.functions.results import Result, error_in, too_large
from services.triggers.requests import PAYLOAD_BYTES_MAX

READ_BYTES: Final = 256 << 10
"""The most bytes of one read from a socket or a pipe.

It exceeds a pipe's usual buffer, so one read empties that.
"""
REQUEST_BYTES_MAX: Final = PAYLOAD_BYTES_MAX + (2 << 20)
"""A larger request ends the process. Beside its body, a request may have a header of 1 MB for X-Ray."""
CONNECTIONS_MAX: Final = 16
"""AWS's clients use two connections at most. Beyond this number the oldest is closed, so that none can pile up."""

_NEXT: Final = b"/2018-06-01/runtime/invocation/next"
_INIT_ERROR: Final = b"/2018-06-01/runtime/init/error"
_INVOCATION: Final = b"/2018-06-01/runtime/invocation/"
_ERROR_TYPE: Final = b"lambda-runtime-function-error-type"
_ERROR_BODY: Final = b"lambda-runtime-function-error-body"
_ACCEPTED: Final = b'{"status":"OK"}'


class Call(NamedTuple):
    """What a function is told about one call."""

    event: bytes
    request_id: str
    arn: str
    trace_id: str


class _Request(NamedTuple):
    """A whole request. The names of its headers are in lower case, and its trailers are among them."""

    method: bytes
    path: bytes
    headers: Mapping[bytes, bytes]
    body: bytes


class RuntimeApi:
    """The Runtime API of one process.

    Attributes:
        result: What the process has posted for the current call, or as the error of its initialization.
        is_broken: The process could not start or has sent too much, and must get no further call.
    """

    def __init__(
        self, listener: socket.socket, user_id: int, on_change: Callable[[], None]
    ) -> None:
        """Serve the processes of one user. `on_change` is called when `is_waiting` or `is_broken` turns true."""
        self.result: Result | None = None
        self.is_broken = False
        self._listener, self._user_id, self._on_change = listener, user_id, on_change
        self._connections: list[_Connection] = []
        self._waiting: _Connection | None = None
        self._unanswered_id = b""
        self._has_started = False
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(listener.fileno(), self._accept)

    @property
    def is_waiting(self) -> bool:
        """Whether the process has asked for its next call."""
        return self._waiting is not None and self._waiting.is_open

    def send(self, call: Call, deadline_ms: int) -> None:
        """Give a call to the process, which must be waiting. The deadline is in Unix milliseconds."""
        connection, self._waiting = self._waiting, None
        assert connection is not None, "only a process that waits gets a call"
        self.result, self._unanswered_id = None, call.request_id.encode()
        headers = (
            f"Lambda-Runtime-Aws-Request-Id: {call.request_id}\r\n"
            f"Lambda-Runtime-Deadline-Ms: {deadline_ms}\r\n"
            f"Lambda-Runtime-Invoked-Function-Arn: {call.arn}\r\n"
            f"Lambda-Runtime-Trace-Id: {call.trace_id}\r\n"
        )
        connection.answer(HTTPStatus.OK, call.event, headers)

    def read_all(self) -> None:
        """Process all requests that have already arrived, without waiting for the event loop."""
        self._accept()
        for connection in list(self._connections):
            while connection.read():
                pass

    def close(self) -> None:
        """Close the connections and stop watching the listener, which stays open."""
        self._loop.remove_reader(self._listener.fileno())
        for connection in self._connections:
            connection.close()

    def _accept(self) -> None:
        try:
            accepted, _ = self._listener.accept()
        except OSError:
            return
        # Every user of the machine can reach the port, and events contain the items of tables.
        if user_of_peer(accepted) not in (None, self._user_id):
            accepted.close()
            return
        self._connections = [each for each in self._connections if each.is_open]
        if len(self._connections) >= CONNECTIONS_MAX:
            next(each for each in self._connections if each is not self._waiting).close()
        self._connections.append(_Connection(accepted, self._serve, self._refuse_size))

    def _serve(self, connection: "_Connection", request: _Request) -> None:
        request_id, _, outcome = request.path.removeprefix(_INVOCATION).partition(b"/")
        if _is_from_browser(request):
            connection.refuse(HTTPStatus.FORBIDDEN, "Forbidden", "Web pages may not call this API")
        elif (request.method, request.path) == (b"GET", _NEXT):
            self._take_next(connection)
        elif (request.method, request.path) == (b"POST", _INIT_ERROR):
            self._take_init_error(connection, request)
        elif request.method != b"POST" or outcome not in (b"response", b"error"):
            message = "Quorate's Runtime API has no extensions, telemetry or snapshots"
            connection.refuse(HTTPStatus.NOT_FOUND, "NotFound", message)
        elif not request_id or request_id != self._unanswered_id:
            connection.refuse(HTTPStatus.BAD_REQUEST, "InvalidRequestID", "Invalid request ID")
        elif len(request.body) > PAYLOAD_BYTES_MAX:
            self._refuse_size()
        else:
            self._unanswered_id = b""
            self.result = _error_of(request) if outcome == b"error" else _response_of(request)
            connection.answer(HTTPStatus.ACCEPTED, _ACCEPTED)

    def _take_next(self, connection: "_Connection") -> None:
        if self._unanswered_id or self.is_waiting:
            message = "The runtime has not answered its call, or has asked for the next one already"
            connection.refuse(HTTPStatus.FORBIDDEN, "InvalidStateTransition", message)
            return
        self._waiting, self._has_started = connection, True
        self._on_change()

    def _take_init_error(self, connection: "_Connection", request: _Request) -> None:
        if self._has_started:
            message = "The runtime has ended its initialization"
            connection.refuse(HTTPStatus.FORBIDDEN, "InvalidStateTransition", message)
            return
        self.result, self.is_broken = _error_of(request), True
        connection.answer(HTTPStatus.ACCEPTED, _ACCEPTED)
        self._on_change()

    def _refuse_size(self) -> None:
        self.result, self.is_broken = too_large(), True
        self._on_change()


def _is_from_browser(request: _Request) -> bool:
    """Return whether a web page has sent a request, to this address or to a name of its own that points here."""
    host = request.headers.get(b"host", b"127.0.0.1").partition(b":")[0]
    return host not in (b"127.0.0.1", b"localhost") or b"sec-fetch-site" in request.headers


def _error_of(request: _Request) -> Result:
    """Return the failure that a request describes. It is a failure whatever its body says."""
    kind = request.headers.get(_ERROR_TYPE, b"Runtime.Unknown").decode(errors="replace")
    text = request.body[:2000].decode(errors="replace")
    return Result(request.body, error_in(request.body) or f"{kind}: {text}")


def _response_of(request: _Request) -> Result:
    """Return a response. One that was streamed reports a failure in its trailers."""
    if _ERROR_TYPE not in request.headers:
        return Result(request.body)
    try:
        body = binascii.a2b_base64(request.headers.get(_ERROR_BODY, b""))
    except binascii.Error:
        body = b""
    return _error_of(request._replace(body=body))


class _Connection:
    """One HTTP/1.1 connection from the process. The methods named `on_...` are called by the parser."""

    def __init__(
        self,
        accepted: socket.socket,
        serve: Callable[["_Connection", _Request], None],
        refuse_size: Callable[[], None],
    ) -> None:
        self.is_open = True
        self._socket, self._serve, self._refuse_size = accepted, serve, refuse_size
        self._parser = httptools.HttpRequestParser(self)
        self._path, self._body, self._unsent = b"", bytearray(), bytearray()
        self._headers: dict[bytes, bytes] = {}
        self._request_bytes = 0
        self._keeps_alive = True
        accepted.setblocking(False)
        with suppress(OSError):  # on macOS this fails once the peer is gone
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(accepted.fileno(), self.read)

    def read(self) -> bool:
        """Read a piece, and serve the requests that it completes. Return whether more may have arrived."""
        try:
            piece = self._socket.recv(READ_BYTES)
        except BlockingIOError:
            return False
        except OSError:
            piece = b""
        self._request_bytes += len(piece)
        if self._request_bytes > REQUEST_BYTES_MAX:
            self._refuse_size()
        elif piece:
            try:
                self._parser.feed_data(piece)
            except httptools.HttpParserCallbackError:
                raise
            except (httptools.HttpParserError, httptools.HttpParserUpgrade):
                self.refuse(HTTPStatus.BAD_REQUEST, "BadRequest", "The request is not HTTP/1.1")
            else:
                return self.is_open
        self.close()
        return False

    def on_url(self, piece: bytes) -> None:
        self._path += piece

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        self._keeps_alive = self._parser.should_keep_alive()
        if b"expect" in self._headers:  # curl waits for this before it sends a large body
            self._unsent += b"HTTP/1.1 100 Continue\r\n\r\n"
            self._write()

    def on_body(self, piece: bytes) -> None:
        self._body += piece

    def on_message_complete(self) -> None:
        request = _Request(self._parser.get_method(), self._path, self._headers, bytes(self._body))
        self._path, self._headers, self._body, self._request_bytes = b"", {}, bytearray(), 0
        self._serve(self, request)

    def answer(self, status: HTTPStatus, body: bytes, headers: str = "") -> None:
        """Send an answer. Each of the further headers ends with its line break."""
        self._unsent += (
            f"HTTP/1.1 {status.value} {status.phrase}\r\n{headers}"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        ).encode()
        self._unsent += body
        self._write()

    def refuse(self, status: HTTPStatus, kind: str, message: str) -> None:
        """Send an error."""
        self.answer(status, msgspec.json.encode({"errorMessage": message, "errorType": kind}))

    def _write(self) -> None:
        try:
            del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            pass
        except OSError:
            self._unsent.clear()  # the peer is gone, but what it has sent may still be unread
        if not self.is_open:
            return
        if self._unsent:
            self._loop.add_writer(self._socket.fileno(), self._write)
            return
        self._loop.remove_writer(self._socket.fileno())
        if not (self._keeps_alive or self._path):
            self.close()

    def close(self) -> None:
        """Close the connection, if it is open."""
        if self.is_open:
            self.is_open = False
            self._loop.remove_reader(self._socket.fileno())
            self._loop.remove_writer(self._socket.fileno())
            self._socket.close()
