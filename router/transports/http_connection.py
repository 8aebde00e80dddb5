"""One client's HTTP connection: it turns bytes into requests, and replies into bytes.

This file parses (with httptools), enforces limits and timeouts, and orders the checks of the transport. What an
operation does and who may call it is decided behind `router.dispatch`.

Requests may be pipelined. Replies leave in the order of the requests, each head and body in one write. After
`connection_lost` a late reply is dropped.

A large body must reserve memory from a shared budget before it is read. Until then its connection is paused, so
the data waits in the client's own socket. The reservation covers the whole length, so that no two half-read bodies
wait for each other. It is held until the reply is ready, because the decoded request lives that long.
A body that gets none is read and discarded, so that its connection outlives the throttling error.

Order of checks, as observed on the service by the authors of dynalite: body too large, GET, OPTIONS with an
`Origin`, other methods and content types, unparsable body, target, empty body; then the operation's own. Paths
other than `/` are unknown, and only a request with an `Origin` is answered with CORS headers (ScyllaDB's tests of
Alternator, which pass on the service). `origin_check.py` comes before all of these but the first.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from math import inf
from typing import TypeAlias, cast

import httptools

from datamodel.limits import REQUEST_SIZE_BYTES_MAX
from datamodel.protocols.aws_json import JSON_1_0, JSON_1_1
from router.transports.encoded_requests import dispatch_compressed, dispatch_without_target
from router.transports.http_context import DIRECT, REPEATS_MAX, Origin, Peer, peer_of
from router.transports.http_exchange import Exchange
from router.transports.http_headers import path_of, reply_coding, spelling_of
from router.transports.missing_services import refusal_of_missing_service
from router.transports.recognition import json_type_of, operation_of
from router.transports.responses import (
    CLOSE,
    CONTINUE,
    JSON,
    KEEP_AND_SAY,
    TEXT,
    UNKNOWN_OPERATION_PAGE,
)
from router.transports.server_state import PIECE_BYTES, ServerState
from router.transports.shedding import (
    ABANDONED_AFTER_S,
    OVERLOAD_REPLY,
    SURPLUS_CONNECTIONS_MAX,
    is_abandoned,
)
from runtime.process.web_pages import is_private_host
from runtime.time_bounds import DEADLINE_S, WAIT_S_MAX

log = logging.getLogger(__name__)

# DynamoDB's limits on a head (scylladb #23438, #23442). More is a bad request. A repeated header counts once.
REQUEST_LINE_BYTES_MAX = 16 << 10
HEADERS_BYTES_MAX = 16 << 10
# The most requests of one connection that wait for their reply before reading pauses.
PIPELINED_MAX = 32
# The most bytes of replies that a client may leave unread before reading pauses.
UNREAD_REPLY_BYTES_MAX = 1 << 20
CONNECTIONS_MAX = 10_000
# Bodies of this size or more need a reservation. Smaller ones that arrive in pieces share a separate limit
# (`ServerState.arriving_bytes_max`), beyond which a request is throttled.
LARGE_BODY_BYTES = 64 << 10
HTTP_1_0 = "1.0"
# Headers, and options of the connection, that ask for another protocol.
UPGRADING = (b"upgrade", b"http2-settings")
# The paths at which GET answers that the service is healthy.
GREETED_PATHS = (b"/", b"/ping")
IDLE_TIMEOUT_S = 120.0
# The longest time from a request's first byte to its last.
RECEIVE_TIMEOUT_S = 30.0
# How long a body may take once it has its reservation, if others wait for one.
CROWDED_RECEIVE_TIMEOUT_S = 5.0
# How long a client may leave replies unread.
UNREAD_TIMEOUT_S = 60.0
# How long further input is discarded after an error that ends the connection, so that the client reads the reply
# instead of a reset.
LINGER_S = 2.0
_NO_HEAD: dict[bytes, bytes] = {}

Routes: TypeAlias = Callable[[Exchange, bytes, bytes, dict[bytes, bytes], bytes], bool]
"""Takes a request with its method, URL, headers (valid during the call) and body; returns whether it will reply."""


class Connection(asyncio.BufferedProtocol):
    """One client socket. `on_*` are called by the parser from within `buffer_updated`."""

    # Without slots, CPython looks up attributes more slowly once an object has more than 30.
    __slots__ = (
        "_arriving_bytes",
        "_body",
        "_body_length",
        "_body_parts",
        "_body_size",
        "_budget_bytes",
        "_budget_wait_s",
        "_budget_wanted",
        "_continue_wanted",
        "_has_eof",
        "_head",
        "_head_bytes",
        "_headers",
        "_in_body",
        "_in_head",
        "_is_closing",
        "_is_shed",
        "_origin",
        "_parser",
        "_peer",
        "_piece_bytes",
        "_private_host",
        "_read_paused",
        "_repeats",
        "_since",
        "_spelling",
        "_transport",
        "_trusted_until",
        "_url",
        "_waiting",
        "_write_paused",
        "on_header",
        "server_state",
    )

    def __init__(self, server_state: "ServerState[Connection]", origin: Origin = DIRECT) -> None:
        self._origin = origin
        self.server_state = server_state
        self._transport: asyncio.Transport | None = None
        self._peer: Peer | None = None  # set by the first request, since TLS may begin late
        self._headers: dict[bytes, bytes] = {}  # names as sent, later ones win
        self._repeats: tuple[tuple[bytes, bytes], ...] = ()
        # Only signatures and proxies need the earlier values of a repeated header; the dictionary alone is faster.
        is_open = server_state.screen.is_open and not origin.proxies.networks
        self.on_header = self._headers.__setitem__ if is_open else self._keep_header
        self._head = _NO_HEAD  # a copy, without the fields behind a chunked body
        self._parser = httptools.HttpRequestParser(self)
        self._spelling = spelling_of(())
        self._private_host = b""  # a value of `Host` that has passed the origin check
        self._url = b""
        self._body = b""
        self._body_parts: list[bytes] | None = None
        self._body_size = 0  # so far
        self._body_length = 0  # as announced, if that is more than a few KB
        self._arriving_bytes = 0  # this connection's share of `arriving_bytes`
        self._budget_bytes = 0  # the arriving body's share of `server_state.bodies`
        self._budget_wanted: object | None = None  # differs for each wait for a reservation
        self._in_head = False
        self._in_body = False
        self._head_bytes = 0
        self._piece_bytes = 0
        self._waiting: deque[Exchange] = deque()
        self._continue_wanted = False
        self._read_paused = False
        self._write_paused = False
        self._is_closing = False  # no further request is taken from this connection
        self._has_eof = False  # the client stopped sending while a request had no reply
        self._is_shed = False  # the arriving request will be throttled
        self._trusted_until = -inf  # when `is_abandoned` is due again; -inf if it was not read
        self._budget_wait_s = 0.0
        self._since = server_state.time  # when the current timeout began: see `check_timeouts`

    @property
    def waiting(self) -> int:
        """Requests without a reply."""
        return len(self._waiting)

    def has_left(self) -> bool:
        """Whether the client has closed the connection, or at least its own direction."""
        return self._has_eof or self._transport is None or self._transport.is_closing()

    # --- asyncio.Protocol ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept a client. Beyond `CONNECTIONS_MAX` it gets one answer: to a probe, or the throttling error."""
        self._transport = cast("asyncio.Transport", transport)
        self._since = self.server_state.time
        surplus = self.server_state.surplus
        if len(self.server_state.connections) - len(surplus) >= CONNECTIONS_MAX:
            self._is_shed, surplus[self] = True, None
            if len(surplus) > SURPLUS_CONNECTIONS_MAX:
                self.server_state.forget(oldest := next(iter(surplus)))
                oldest.abort()
        self._transport.set_write_buffer_limits(high=UNREAD_REPLY_BYTES_MAX)
        self.server_state.connections.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """The client is gone; replies still to come are dropped."""
        if self._peer is not None and not (self._waiting or self._has_eof):
            self.server_state.on_served()
        self._transport = None
        self._is_closing = True
        self._waiting.clear()
        self._drop_body()
        self.server_state.forget(self)
        # These two refer back to this connection, and no further byte will come.
        del self._parser, self.on_header

    def get_buffer(self, sizehint: int) -> memoryview:
        """Return the buffer for the next read. It is small unless much of an announced body is still to come."""
        left = self._body_length - self._body_size
        return (
            self.server_state.buffer[:left]
            if left > PIECE_BYTES
            else self.server_state.small_buffer
        )

    def buffer_updated(self, nbytes: int) -> None:
        """Parse the `nbytes` bytes that have arrived."""
        if self._is_closing:
            return
        self._piece_bytes = nbytes
        rest: bytes | memoryview = self.server_state.buffer[:nbytes]
        while rest:
            try:
                self._parser.feed_data(rest)
                break
            except httptools.HttpParserUpgrade as upgrade:
                if self._is_closing:
                    return
                head = self._head_without_upgrade()
                self._parser = httptools.HttpRequestParser(self)
                rest = head + rest[upgrade.args[0] :]
            except httptools.HttpParserCallbackError:
                log.exception("http callback failed")
                self.abort()
                return
            except httptools.HttpParserError as error:
                log.debug("malformed http", extra={"reason": str(error)})
                self._refuse(400)
                return
        if self._in_head or self._in_body:  # fields behind a chunked body have the same limit
            if self._head_bytes < 0:
                self._head_bytes = 0  # this piece began the head, ended it, or had some of the body
            else:
                self._head_bytes += nbytes
                if self._head_bytes > REQUEST_LINE_BYTES_MAX + HEADERS_BYTES_MAX:
                    self._refuse(400)

    def eof_received(self) -> bool:
        """The client sends no more; it may still read replies."""
        self._has_eof = bool(self._waiting)
        if not self._waiting and not self._is_closing:
            return False
        self._is_closing = True
        if self._waiting:
            self._waiting[-1].keep_alive = CLOSE
            return True
        return False

    def pause_writing(self) -> None:
        """The client does not take its replies: take no more requests from it."""
        self._write_paused = True
        self._since = self.server_state.time
        self._balance()

    def resume_writing(self) -> None:
        """The client reads again."""
        self._write_paused = False
        self._since = self.server_state.time
        self._balance()

    # --- the parser's callbacks ---

    def on_message_begin(self) -> None:
        """A request begins."""
        self._headers.clear()
        self._repeats = ()
        self._url = b""
        self._body = b""
        self._body_size = self._body_length = 0
        self._in_head = True
        self._in_body = False
        self._head_bytes = -1
        self._since = self.server_state.time

    def on_url(self, url: bytes) -> None:
        """The request target, perhaps in pieces."""
        self._url += url

    def _keep_header(self, name: bytes, value: bytes) -> None:
        headers = self._headers
        if name in headers and self._in_head and len(self._repeats) < REPEATS_MAX:
            self._repeats += ((name, headers[name]),)
        headers[name] = value

    def on_headers_complete(self) -> None:
        """The head is there: refuse a body that is too large before it comes."""
        self._in_head = False
        if self._parser.should_upgrade():
            # The parser leaves off behind the head of such a request; `buffer_updated` takes it up again.
            if self._parser.get_method() == b"CONNECT":
                self._refuse(400)
            return
        self._in_body = True
        self._head = headers = self._headers.copy()
        self._headers.clear()
        self._spelling = spelling = spelling_of(tuple(headers))
        # A head that came as a part of one piece of usual size needs no check.
        if (self._head_bytes >= 0 or self._piece_bytes > HEADERS_BYTES_MAX) and (
            spelling.size + sum(map(len, headers.values())) > HEADERS_BYTES_MAX
            or len(self._url) + len("POST  HTTP/1.1") > REQUEST_LINE_BYTES_MAX
        ):
            self._refuse(400)
            return
        self._head_bytes = -1
        if spelling.transfer_encoding and headers[spelling.transfer_encoding].lower() != b"chunked":
            # Another coding around or before the chunks: we would take it for the body.
            self._refuse(400)
            return
        length = headers.get(spelling.content_length)
        if length is not None and len(length) > 4:  # (others are of small bodies)
            self._body_length = size = int(length)
            if size > REQUEST_SIZE_BYTES_MAX:
                self._refuse(413)
                return
            if size >= LARGE_BODY_BYTES and not self._is_shed:
                self._ask_for_budget(size)
        if (
            spelling.expect
            and headers[spelling.expect].lower() == b"100-continue"
            and self._parser.get_http_version()
            != HTTP_1_0  # (RFC 9110, 10.1.1: it would take it for the answer)
        ):
            self._continue_wanted = True
            self._invite_body()

    def _invite_body(self) -> None:
        """Send `100 Continue` once all earlier requests are answered and the body has its reservation."""
        if self._continue_wanted and not self._waiting and self._budget_wanted is None:
            self._continue_wanted = False
            if self._transport is not None:
                self._transport.write(CONTINUE)

    def on_body(self, piece: bytes) -> None:
        """Part of the body."""
        if self._is_closing:
            return
        self._head_bytes = -1
        self._body_size += len(piece)
        if self._body_size > REQUEST_SIZE_BYTES_MAX:
            self._refuse(413)
        elif self._is_shed:
            return
        elif not self._body:
            self._body = piece
        else:
            if self._body_parts is None:
                self._body_parts = [self._body]
            self._body_parts.append(piece)
            if not self._budget_bytes:
                self._keep_without_budget(len(piece))

    def _keep_without_budget(self, size: int) -> None:
        server_state = self.server_state
        server_state.arriving_bytes += size
        self._arriving_bytes += size
        if server_state.arriving_bytes > server_state.arriving_bytes_max:
            self._shed_body()
        elif self._body_size >= LARGE_BODY_BYTES and self._budget_wanted is None:
            # A chunked body has no known length. Reserving more later could deadlock with other such bodies.
            self._ask_for_budget(REQUEST_SIZE_BYTES_MAX)

    def _ask_for_budget(self, size: int) -> None:
        """Pause reading until `size` bytes are reserved."""
        server_state = self.server_state
        self._budget_wanted = wanted = object()
        asked_at = server_state.now()

        def go_on(is_granted: bool) -> None:
            if self._budget_wanted is not wanted:  # it is gone, or was refused
                if is_granted:
                    server_state.bodies.leave(size)
                return
            self._budget_wanted = None
            self._since, self._budget_wait_s = server_state.time, server_state.now() - asked_at
            if is_granted:
                self._budget_bytes = size
                self._invite_body()
                self._balance()
            else:
                self._shed_body()

        server_state.bodies.wait(size, asked_at + WAIT_S_MAX, go_on)
        self._balance()

    def _shed_body(self) -> None:
        """Discard the arriving body up to its end, where its request is throttled."""
        self._is_shed = True
        self._drop_body()
        self._invite_body()
        self._balance()

    def _drop_body(self) -> None:
        """Discard the arriving body, and release or cancel its reservation."""
        self._body = b""
        self._body_parts = None
        self._budget_wanted = None
        self.server_state.arriving_bytes -= self._arriving_bytes
        self._arriving_bytes = 0
        if self._budget_bytes:
            self.server_state.bodies.leave(self._budget_bytes)
            self._budget_bytes = 0

    def on_message_complete(self) -> None:
        """A request is whole: execute it."""
        if self._is_closing or not self._in_body:
            return
        self._in_body = False
        self._continue_wanted = False
        body = self._body
        budget_bytes = 0
        if self._body_parts is not None or self._budget_bytes:
            if self._body_parts is not None:
                body = b"".join(self._body_parts)
            if self._budget_bytes:
                budget_bytes = len(body)
                self._budget_bytes -= budget_bytes
            self._drop_body()
            self._balance()  # a complete body no longer waits for a reservation
        self._body = b""
        # An idle connection keeps no head. Among thousands, it would have left the CPU's caches when it is freed.
        headers, self._head = self._head, _NO_HEAD
        parser = self._parser
        spelling = self._spelling
        content_type = headers.get(spelling.content_type)
        accept = headers.get(spelling.accept_encoding)
        keep_alive: int = parser.should_keep_alive()
        if keep_alive and spelling.connection and parser.get_http_version() == HTTP_1_0:
            keep_alive = KEEP_AND_SAY
        exchange = Exchange(
            self.server_state.new_request_id(),
            self,
            JSON_1_0,
            keep_alive,
            b"" if accept is None or accept == b"identity" else reply_coding(accept),
            spelling.has_origin,
        )
        if budget_bytes:
            exchange.budget_bytes = budget_bytes
            exchange.time_remaining_s = DEADLINE_S - self._budget_wait_s
        if self._peer is None:
            assert self._transport is not None
            self._peer = peer_of(
                self._transport, self.server_state.responses.wall_clock, self._origin
            )
        exchange.peer = self._peer
        exchange.method = method = parser.get_method()
        exchange.url = url = self._url
        exchange.headers = headers
        exchange.spelling = spelling
        exchange.repeats = self._repeats
        self._waiting.append(exchange)
        if not exchange.keep_alive:
            self._is_closing = True
        if len(self._waiting) >= PIPELINED_MAX:
            self._balance()
        # A program's usual request, under the name of its last one, cannot be a web page's.
        host = headers.get(spelling.host, b"")
        if spelling.is_from_browser or url != b"/" or host != self._private_host:
            if self.server_state.origin_check(exchange):
                self._is_shed = False
                return
            if is_private_host(host.decode("latin-1")):
                self._private_host = host
        operation = operation_of(headers.get(spelling.target))
        now = self.server_state.now()
        may_be_old = now >= self._trusted_until and (
            self._trusted_until == -inf or not self.server_state.promptness.holds(now)
        )
        if (self._is_shed or may_be_old) and self._shed(exchange, operation):
            return
        self._trusted_until, self._budget_wait_s = now + ABANDONED_AFTER_S, 0.0
        if not operation and (refusal := refusal_of_missing_service(exchange, body)):
            exchange.is_head = method == b"HEAD"
            exchange.reply(*refusal)
            return
        if not spelling.target and dispatch_without_target(self.server_state, exchange, body):
            return
        if method != b"POST" or (url != b"/" and path_of(url) != b"/"):
            if not self.server_state.routes(exchange, method, url, headers, body):
                self._answer_without_operation(exchange, method)
            return
        if content_type != JSON_1_0:
            media_type = (content_type or b"").split(b";", 1)[0].strip().lower()
            if media_type == JSON:
                exchange.content_type = JSON
            elif media_type == JSON_1_1 == json_type_of(headers.get(spelling.target)):
                exchange.content_type = JSON_1_1
            elif media_type != JSON_1_0:
                self._answer_unknown_page(exchange)
                return
        if spelling.content_encoding:
            dispatch_compressed(self.server_state, operation, exchange, body)
        else:
            self.server_state.dispatch(operation, body, exchange, exchange.reply)

    def _shed(self, exchange: Exchange, operation: str) -> bool:
        """Refuse a request if there was no room for it or its client has left, and return whether it was so."""
        assert self._transport is not None
        is_shed, self._is_shed = self._is_shed, False
        if self in self.server_state.surplus:
            self._is_closing, exchange.keep_alive = True, CLOSE
        if exchange.method in (b"GET", b"HEAD") and not self._body_size:  # probes are among these
            return False
        has_left = is_abandoned(self._transport.get_extra_info("socket"), self._budget_wait_s)
        if is_shed or has_left:
            self.server_state.count_shed(operation, has_left)
            # Without a target the protocol is unknown. SDKs retry 503 in all of them.
            exchange.reply(*(OVERLOAD_REPLY if operation else (503, b"")))
        return is_shed or has_left

    def _head_without_upgrade(self) -> bytes:
        """The head of the request at hand without its wish to change the protocol, which may be ignored."""
        version = self._parser.get_http_version().encode()
        lines = [b"%b %b HTTP/%b" % (self._parser.get_method(), self._url, version)]
        for name, value in (*self._repeats, *self._headers.items()):
            lower = name.lower()
            if lower == b"connection":  # which may say more (RFC 9112, 9.6)
                options = [option.strip() for option in value.split(b",")]
                value = b", ".join(option for option in options if option.lower() not in UPGRADING)
            if value and lower not in UPGRADING:
                lines.append(b"%b: %b" % (name, value))
        return b"\r\n".join(lines) + b"\r\n\r\n"

    # --- answers without an operation ---

    def _answer_without_operation(self, exchange: Exchange, method: bytes) -> None:
        path = path_of(self._url)
        exchange.content_type = TEXT
        exchange.coding = b""
        if method == b"GET" or (method == b"HEAD" and path in (b"/readyz", b"/healthz")):
            exchange.is_head = method == b"HEAD"
            if path == b"/readyz":
                ready = self.server_state.is_ready()
                exchange.reply(200 if ready else 503, b"ready\n" if ready else b"not ready\n")
            elif path == b"/healthz":
                exchange.reply(200, b"ok\n")
            elif path in GREETED_PATHS:
                exchange.reply(
                    200, b"healthy: %b " % (exchange.host() or self.server_state.host_name)
                )
            else:
                self._answer_unknown_page(exchange)
        elif method == b"OPTIONS" and exchange.cors and path == b"/":
            exchange.data = self.server_state.responses.render_preflight(
                exchange.request_id, exchange.headers, exchange.keep_alive
            )
            self.replied(exchange)
        else:
            self._answer_unknown_page(exchange)

    def _answer_unknown_page(self, exchange: Exchange) -> None:
        exchange.content_type = b""
        exchange.coding = b""
        exchange.is_head = self._parser.get_method() == b"HEAD"
        exchange.reply(404, UNKNOWN_OPERATION_PAGE)

    def _refuse(self, status: int) -> None:
        """Answer without a body and take nothing more from this connection."""
        if self._is_closing:
            return
        self._is_closing = True
        self._drop_body()
        self._balance()  # further input is discarded
        # Before the body, the spelling is of the last request.
        cors = self._in_body and self._spelling.has_origin
        exchange = Exchange(self.server_state.new_request_id(), self, b"", CLOSE, b"", cors)
        self._waiting.append(exchange)
        exchange.reply(status, b"")

    # --- replies ---

    def untaken_bytes(self, exchange: Exchange) -> int:
        """Return the bytes of this exchange's reply while it is held here, or else the sent bytes not read yet."""
        if self._transport is None:
            return 0
        if exchange.data is not None and exchange in self._waiting:
            return len(exchange.data)
        return self._transport.get_write_buffer_size()

    def replied(self, exchange: Exchange) -> None:
        """A reply is there: send it and those it held back, in order."""
        if exchange.budget_bytes:
            exchange.release_body()
        waiting = self._waiting
        if not waiting or waiting[0] is not exchange:
            return
        if len(waiting) > 1 and waiting[1].data is None:
            # Pipelined requests tend to end in the same turn, and then their replies share one system call.
            asyncio.get_running_loop().call_soon(self._send_replies)
        else:
            self._send_replies()

    def _send_replies(self) -> None:
        transport = self._transport
        waiting = self._waiting
        if transport is None or not waiting:
            return
        exchange = waiting.popleft()
        data = exchange.data
        assert data is not None
        keep_alive = exchange.keep_alive
        if waiting and waiting[0].data is not None:
            parts = [data]
            while waiting and waiting[0].data is not None:
                exchange = waiting.popleft()
                parts.append(cast("bytes", exchange.data))
                keep_alive = keep_alive and exchange.keep_alive
            data = b"".join(parts)
        transport.write(data)
        self._since = self.server_state.time
        if not keep_alive:
            self._finish(transport)
            return
        if self._continue_wanted:
            self._invite_body()
        if self._read_paused:
            self._balance()

    def _finish(self, transport: asyncio.Transport) -> None:
        """Close after the last reply, discarding further input for `LINGER_S`."""
        self._is_closing = True
        self._waiting.clear()
        if transport.can_write_eof():
            transport.write_eof()
            asyncio.get_running_loop().call_later(LINGER_S, transport.close)
        else:
            transport.close()

    def _balance(self) -> None:
        """Read only while the client takes its replies, few requests wait, and no reservation is pending."""
        transport = self._transport
        pause = (
            self._write_paused
            or len(self._waiting) >= PIPELINED_MAX
            or self._budget_wanted is not None
        )
        if transport is None or pause == self._read_paused or transport.is_closing():
            return
        self._read_paused = pause
        if pause:
            transport.pause_reading()
        else:
            transport.resume_reading()
            self._trusted_until = -inf

    # --- time and the end ---

    def check_timeouts(self, now: float) -> None:
        """Called every `SWEEP_INTERVAL_S`: end a connection that takes too long."""
        silent_s = now - self._since
        if self._budget_wanted is not None:
            return  # (that ends by itself)
        if (
            self._budget_bytes
            and silent_s > CROWDED_RECEIVE_TIMEOUT_S
            and self.server_state.bodies.waiting
        ):
            self._shed_body()
        elif self._write_paused:
            if silent_s > UNREAD_TIMEOUT_S:
                self.abort()
        elif self._in_head or self._in_body:
            if silent_s > RECEIVE_TIMEOUT_S and not self._waiting:
                self._refuse(408)
        elif not self._waiting and silent_s > IDLE_TIMEOUT_S:
            self.abort()

    def close_when_idle(self) -> None:
        """Close now, or with the reply to the request that is arriving or in flight."""
        busy = self._waiting or self._in_head or self._in_body
        if not busy and self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Close at once."""
        if self._transport is not None:
            self._transport.abort()
