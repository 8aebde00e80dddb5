"""Replies as bytes: heads from constants, one per second and kind, then the body.

Every reply carries `x-amzn-RequestId` and `x-amz-crc32`, as SDKs expect. The checksum is of the bytes as sent, so
of the compressed ones if they are (smithy-lang/smithy-rs issue 129, on what the service does).
"""

import zlib
from collections.abc import Callable, Mapping
from email.utils import formatdate
from http import HTTPStatus
from typing import Final

from zlib_ng.zlib_ng import crc32

from router.transports.http_headers import sent_as
from runtime.time_bounds import RETRY_AFTER_S

JSON = b"application/json"
CBOR = b"application/cbor"
FORM = b"application/x-www-form-urlencoded"
XML = b"text/xml"
TEXT = b"text/plain"

COMPRESS_BYTES_MIN = 4 << 10
COMPRESS_ASIDE_BYTES = 256 << 10
"""The size from which compressing takes more than some milliseconds, so that it is done off the loop."""
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
UNKNOWN_OPERATION_PAGE = b"<UnknownOperationException/>\n"
DAMAGED_BODY = b'{"__type":"com.amazon.coral.service#SerializationException"}'

_REASONS = {
    200: "OK",
    201: "Created",
    202: "Accepted",
    204: "No Content",
    400: "Bad Request",
    403: "Forbidden",
    404: "Not Found",
    408: "Request Timeout",
    409: "Conflict",
    413: "Request Entity Too Large",
    429: "Too Many Requests",
    500: "Internal Server Error",
    501: "Not Implemented",
    503: "Service Unavailable",
}
# The CORS headers as the service sends them (ScyllaDB's Alternator, server.cc; the age: dynalite).
_CORS_LINES = (
    "Access-Control-Allow-Origin: *",
    "Access-Control-Expose-Headers: x-amzn-RequestId,x-amzn-ErrorType,x-amzn-ErrorMessage,Date",
)
_CORS_MAX_AGE_S = 172_800
# In milliseconds. botocore and the SDK for JavaScript pause that long, but at most 5 s more than they would anyway.
_RETRY_AFTER = "x-amz-retry-after"

# Whether a connection goes on, and whether that must be said: to clients of HTTP/1.0 (RFC 9112, 9.3).
CLOSE: Final = 0
KEEP: Final = 1
KEEP_AND_SAY: Final = 2


class Responses:
    """Makes replies. Heads are kept until the `Date` in them is no longer true."""

    def __init__(self, wall_clock: Callable[[], float]) -> None:
        self.wall_clock = wall_clock
        self._date = ""
        self._heads: dict[tuple[int, bytes, int, bytes, bool], bytes] = {}
        self.tick()

    def tick(self) -> None:
        """Update the `Date` header. Call this about once a second."""
        date = formatdate(self.wall_clock(), usegmt=True)
        if date != self._date:
            self._date = date
            self._heads.clear()

    def render(
        self,
        status: int,
        request_id: bytes,
        body: bytes,
        content_type: bytes,
        keep_alive: int,
        coding: bytes = b"",
        cors: bool = False,
        is_coded: bool = False,
    ) -> bytes:
        """Return the head and the body of a reply.

        Args:
            status: HTTP status.
            request_id: The value of `x-amzn-RequestId`.
            body: May be empty.
            content_type: Empty for no such header. Further header lines may follow it.
            keep_alive: `CLOSE`, `KEEP` or `KEEP_AND_SAY`.
            coding: gzip or deflate if the client asks for it; small bodies are not worth it.
            cors: Whether a browser's script is to see the reply.
            is_coded: Whether the body is compressed already.
        """
        if coding and not is_coded:
            if len(body) >= COMPRESS_BYTES_MIN:
                body = compress(body, coding)
            else:
                coding = b""
        head = self._heads.get((status, content_type, keep_alive, coding, cors))
        if head is None:
            head = self._make_head(status, content_type, keep_alive, coding, cors)
        return b"%b%b\r\nx-amz-crc32: %d\r\nContent-Length: %d\r\n\r\n%b" % (
            head,
            request_id,
            crc32(body),
            len(body),
            body,
        )

    def _make_head(
        self, status: int, content_type: bytes, keep_alive: int, coding: bytes, cors: bool
    ) -> bytes:
        """A head up to the value of x-amzn-RequestId."""
        lines = [
            f"HTTP/1.1 {status} {_REASONS.get(status, 'Error')}",
            "Server: Server",
            f"Date: {self._date}",
        ]
        if content_type:
            lines.append(f"Content-Type: {content_type.decode()}")
        if coding:
            lines.append(f"Content-Encoding: {coding.decode()}")
        if keep_alive != KEEP:
            lines.append(f"Connection: {'keep-alive' if keep_alive else 'close'}")
        if cors:
            lines += _CORS_LINES
        if status == HTTPStatus.SERVICE_UNAVAILABLE:
            # A router gets over short outages itself, so the cause of a 503 outlasts the SDKs' own pauses.
            lines.append(f"{_RETRY_AFTER}: {round(RETRY_AFTER_S * 1000)}")
            if cors:
                lines.append(f"Access-Control-Expose-Headers: {_RETRY_AFTER}")
        lines.append("x-amzn-RequestId: ")
        head = "\r\n".join(lines).encode()
        self._heads[(status, content_type, keep_alive, coding, cors)] = head
        return head

    def page_head(
        self, status: int, headers: Mapping[str, str], length: int, keep_alive: int
    ) -> bytes:
        """The head of a reply to a browser. No header may hold a client's text."""
        lines = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", f"Date: {self._date}"]
        lines += (f"{name}: {value}" for name, value in headers.items())
        if status != HTTPStatus.NOT_MODIFIED:
            lines.append(f"Content-Length: {length}")
        if keep_alive != KEEP:
            lines.append(f"Connection: {'keep-alive' if keep_alive else 'close'}")
        return ("\r\n".join(lines) + "\r\n\r\n").encode()

    def render_preflight(
        self, request_id: bytes, headers: Mapping[bytes, bytes], keep_alive: int
    ) -> bytes:
        """The answer to OPTIONS with an `Origin`: scripts may send what they ask for (no cookie counts here)."""
        lines = [
            "HTTP/1.1 200 OK",
            "Server: Server",
            f"Date: {self._date}",
            "Content-Length: 0",
            *_CORS_LINES,
            f"Access-Control-Max-Age: {_CORS_MAX_AGE_S}",
            f"x-amzn-RequestId: {request_id.decode()}",
        ]
        for asked, granted in (
            (b"access-control-request-headers", "Access-Control-Allow-Headers"),
            (b"access-control-request-method", "Access-Control-Allow-Methods"),
        ):
            value = headers.get(sent_as(headers, asked))
            if value is not None:
                lines.append(f"{granted}: {value.decode('latin-1')}")
        if keep_alive != KEEP:
            lines.append(f"Connection: {'keep-alive' if keep_alive else 'close'}")
        return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")


def compress(body: bytes, encoding: bytes) -> bytes:
    """A body in gzip or deflate."""
    window = 31 if encoding == b"gzip" else 15
    compressor = zlib.compressobj(level=1, wbits=window)
    return compressor.compress(body) + compressor.flush()
