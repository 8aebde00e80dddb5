"""A gRPC client for load: just enough HTTP/2 for unary calls, all on one connection as etcd's own client has them.

The load shares its cores with the servers, so it must be cheap, which grpcio is not. h2load is cheap, but sends
only one message, and counts a call that failed as a success.
"""

import math
import socket
import ssl
import struct
import time
from collections.abc import Iterable, Iterator
from itertools import count
from urllib.parse import urlsplit

from tests.bench.baselines.etcd.calls import Call

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_END_STREAM = _ACK = 1
_END_HEADERS = 4
_HEAD = struct.Struct(">IBI")  # length and type, flags, stream
_FRAME_BYTES = 16_384
_WINDOW_BYTES = 65_535
_WINDOW_BYTES_MAX = 2**31 - 1
_INITIAL_WINDOW_SIZE = 4
_NEWEST_FIELD = 62  # HPACK's index of the field that was sent last


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return _HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload


class Connection:
    """A connection to etcd's KV service. It takes 2 GB of answers in all."""

    def __init__(self, endpoint: str, tls: ssl.SSLContext | None = None) -> None:
        address = urlsplit(endpoint)
        self._socket = socket.create_connection((address.hostname, address.port), 60)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname=address.hostname)
        # POST, and https or http, from HPACK's static table.
        self._first_fields = b"\x83\x87" if tls else b"\x83\x86"
        self._messages: dict[int, bytes] = {}  # by stream, until it ends
        self._streams = count(1, 2)
        self._window = _WINDOW_BYTES
        self._fields: list[tuple[str, str]] = []  # HPACK's dynamic table, the newest first
        self._received = b""
        self._unsent = [
            _PREFACE,
            _frame(_SETTINGS, 0, 0, struct.pack(">HI", _INITIAL_WINDOW_SIZE, _WINDOW_BYTES_MAX)),
            _frame(_WINDOW_UPDATE, 0, 0, (_WINDOW_BYTES_MAX - _WINDOW_BYTES).to_bytes(4)),
        ]

    def run(self, calls: Iterable[Call], in_flight: int, seconds: float = math.inf) -> list[float]:
        """Make calls until they or the seconds run out, and return the latency of each in seconds.

        Raises:
            AssertionError: A call failed.
        """
        left, until = iter(calls), time.perf_counter() + seconds
        began: dict[int, float] = {}
        latencies = []
        call = next(left, None)
        while call or began:
            while call and len(began) < in_flight and (stream := self.begin(call)):
                began[stream] = now = time.perf_counter()
                call = next(left, None) if now < until else None
            self.flush()
            for stream, message in self.receive():
                assert message, "etcd has failed a call"
                latencies.append(time.perf_counter() - began.pop(stream))
        return latencies

    def receive(self) -> Iterator[tuple[int, bytes]]:
        """Wait for bytes, and yield stream and message of each call that they end. A failed call has none."""
        for kind, flags, stream, payload in self._frames():
            if kind == _DATA:
                self._messages[stream] += payload
            elif kind == _HEADERS and flags & _END_STREAM:
                yield stream, self._messages.pop(stream)
            elif kind == _WINDOW_UPDATE and not stream:
                self._window += int.from_bytes(payload)
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                self._unsent.append(_frame(kind, _ACK, 0, payload if kind == _PING else b""))
            elif kind == _GOAWAY or (kind == _RST_STREAM and stream in self._messages):
                raise AssertionError(f"etcd has broken off: {payload!r}")

    def begin(self, call: Call) -> int | None:
        """Queue a call's frames and return its stream; None while flow control has no room for it."""
        body = len(call.message).to_bytes(5) + call.message
        assert len(body) <= _WINDOW_BYTES // 2, "etcd is measured with requests of up to 32 KB"
        if len(body) > self._window:
            return None
        self._window -= len(body)
        stream = next(self._streams)
        self._messages[stream] = b""
        self._unsent.append(_frame(_HEADERS, _END_HEADERS, stream, self._headers(call.method)))
        for start in range(0, len(body), _FRAME_BYTES):
            end = start + _FRAME_BYTES
            flags = _END_STREAM if end >= len(body) else 0
            self._unsent.append(_frame(_DATA, flags, stream, body[start:end]))
        return stream

    def _headers(self, method: str) -> bytes:
        block = self._first_fields
        for field in (
            (":path", f"/etcdserverpb.KV/{method}"),
            (":authority", "bench"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ):
            if field in self._fields:
                block += (0x80 | _NEWEST_FIELD + self._fields.index(field)).to_bytes()
            else:
                self._fields.insert(0, field)
                block += b"\x40" + b"".join(len(text).to_bytes() + text.encode() for text in field)
        return block

    def flush(self) -> None:
        """Send what is queued."""
        if self._unsent:
            self._socket.sendall(b"".join(self._unsent))
            self._unsent.clear()

    def fileno(self) -> int:
        """Return the socket's descriptor."""
        return self._socket.fileno()

    def _frames(self) -> Iterator[tuple[int, int, int, bytes]]:
        """Wait for bytes, and yield type, flags, stream and payload of each whole frame."""
        part = self._socket.recv(1 << 16)
        assert part, "etcd has closed the connection"
        data, start = self._received + part, 0
        while start + _HEAD.size <= len(data):
            first, flags, stream = _HEAD.unpack_from(data, start)
            end = start + _HEAD.size + (first >> 8)
            if end > len(data):
                break
            yield first & 255, flags, stream, data[start + _HEAD.size : end]
            start = end
        self._received = data[start:]

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()
