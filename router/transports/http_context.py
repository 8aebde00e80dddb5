"""What the router may ask about an HTTP request: its head and its peer, for as long as the call lasts."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from datamodel.api.table_names import TABLE_ID_HEADER
from datamodel.errors import AccessDeniedError, ServiceUnavailableError, ValidationError
from datamodel.expressions.digests import DIGEST_HEADER, RULES_HEADER
from datamodel.policies.vpc_endpoints import VpcEndpoint
from datamodel.signatures.claims import SignedRequest, hash_payload, join_headers
from datamodel.signatures.regions import signed_region
from router.context import RequestContext
from router.transports.http_headers import Spelling, path_of
from router.transports.proxies import NO_PROXIES, Proxies

REPEATS_MAX: Final = 32
"""The most earlier values of repeated headers that are kept. With more, a signature does not match."""
_RECORDS_BACK_DIGITS_MAX: Final = 3
_VERSION_DIGITS_MAX: Final = 18


class Origin(NamedTuple):
    """How a connection came in. `source` is the address in its PROXY header, if it had one."""

    source: str = ""
    endpoint: VpcEndpoint | None = None
    proxies: Proxies = NO_PROXIES


DIRECT: Final = Origin()


class Peer(NamedTuple):
    """What a connection's requests share. `proxies` is set if its `X-Forwarded-For` is believed."""

    address: str
    is_secure: bool
    wall_clock: Callable[[], float]
    endpoint: VpcEndpoint | None = None
    proxies: Proxies | None = None


def peer_of(
    transport: asyncio.BaseTransport, wall_clock: Callable[[], float], origin: Origin
) -> Peer:
    """The peer of a connection. Its address is empty if the client is gone already."""
    address = origin.source or (transport.get_extra_info("peername") or ("",))[0]
    is_secure = transport.get_extra_info("ssl_object") is not None
    forwards = not origin.proxies.use_protocol and origin.proxies.trusts(address)
    return Peer(
        address, is_secure, wall_clock, origin.endpoint, origin.proxies if forwards else None
    )


class HttpContext(RequestContext):
    """The context of an HTTP request. Nothing is derived from the head until somebody asks.

    Attributes:
        content_type: The answer's content type.
        peer: The connection's peer.
        method: The HTTP method.
        url: As sent.
        headers: By name as sent; of a repeated header the last value.
        spelling: The names of the headers as sent.
        repeats: The earlier values of repeated headers.
        payload: The body as it arrived; None if that is what the dispatcher gets.
    """

    __slots__ = (
        "content_type",
        "headers",
        "method",
        "payload",
        "peer",
        "repeats",
        "spelling",
        "url",
    )

    content_type: bytes
    peer: Peer
    method: bytes
    url: bytes
    headers: dict[bytes, bytes]
    spelling: Spelling
    repeats: Sequence[tuple[bytes, bytes]]
    payload: bytes | None

    def host(self) -> bytes:
        """The Host header."""
        return self.header(b"host")

    def source_ip(self) -> str:
        """The peer's address, or the one that it names as a trusted proxy."""
        peer = self.peer
        if peer.proxies is None or not (
            names := [n for n in self.headers if n.lower() == b"x-forwarded-for"]
        ):
            return peer.address
        if len(names) > 1 or len(self.repeats) >= REPEATS_MAX:
            return ""  # the order of its lines is lost, and with it which one the proxy has added
        lines = (
            *(value for name, value in self.repeats if name == names[0]),
            self.headers[names[0]],
        )
        return peer.proxies.forwarded_for(b",".join(lines).decode("latin-1"))

    def vpc_endpoint(self) -> VpcEndpoint | None:
        """The endpoint that has accepted the connection."""
        return self.peer.endpoint

    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
        return self.peer.is_secure

    def user_agent(self) -> str:
        """The User-Agent header."""
        return self.header(b"user-agent").decode("latin-1")

    def invocation_id(self) -> bytes:
        """The header `amz-sdk-invocation-id`."""
        return self.header(b"amz-sdk-invocation-id")

    def is_retry(self) -> bool:
        """Whether the header `amz-sdk-request`, such as `attempt=2; max=3`, names a later attempt."""
        attempt = self.header(b"amz-sdk-request").partition(b"attempt=")[2].partition(b";")[0]
        return attempt not in (b"", b"1")

    def trace_header(self) -> bytes:
        """The header `traceparent`, or else `X-Amzn-Trace-Id`."""
        name = self.spelling.trace
        return self.headers[name] if name else b""

    def item_digest(self) -> str:
        """The header `x-quorate-if-item`."""
        return self.header(DIGEST_HEADER.encode()).decode("latin-1")

    def records_back(self) -> int:
        """The header `x-quorate-records-back`. Raises `ValidationError` unless it is a number below 1,000."""
        text = self.header(b"x-quorate-records-back") or b"0"
        if not (text.isdigit() and len(text) <= _RECORDS_BACK_DIGITS_MAX):
            raise ValidationError("The header x-quorate-records-back must be from 0 to 999")
        return int(text)

    def table_uuid(self) -> str:
        """The header `x-quorate-table-id`."""
        return self.header(TABLE_ID_HEADER.encode()).decode("latin-1")

    def rules_max(self) -> int:
        """The header `x-quorate-if-rules`. Raises `ValidationError` unless it is a number."""
        text = self.header(RULES_HEADER.encode()) or b"0"
        if not (text.isdigit() and len(text) <= _VERSION_DIGITS_MAX):
            raise ValidationError(f"The header {RULES_HEADER} must be a version")
        return int(text)

    def signed_request(self, body: bytes) -> SignedRequest:
        """See `RequestContext`."""
        if not self.peer.address:
            raise ServiceUnavailableError
        if self.peer.proxies is not None and not self.source_ip():
            raise AccessDeniedError("The caller's address cannot be read from X-Forwarded-For")
        path, query = self.url, b""
        if path != b"/":
            path, query = path_of(path), path.partition(b"?")[2]
        payload_hash = hash_payload(body if self.payload is None else self.payload)
        headers, names = self.headers, self.spelling.names
        if self.repeats or len(names) != len(headers):
            headers = join_headers((*self.repeats, *headers.items()))
            names = {name: name for name in headers}
        return SignedRequest(
            self.method, path, query, headers, names, payload_hash, self.peer.wall_clock()
        )

    def signed_region(self) -> str:
        """See `RequestContext`."""
        return signed_region(self.header(b"authorization"), self.url)

    def answer_type(self) -> bytes:
        """See `RequestContext`."""
        return self.content_type.partition(b"\r")[0]

    def add_answer_header(self, name: bytes, value: bytes) -> None:
        """Add a header to the answer.

        Its line follows the content type, so replies without one cost nothing more.
        """
        self.content_type += b"\r\n%b: %b" % (name, value)

    def reply(self, status: int, body: bytes) -> None:
        """Send the answer."""
        raise NotImplementedError

    def header(self, name: bytes) -> bytes:
        """A header by its lower-case name; empty if it was not sent."""
        return self.headers.get(self.spelling.names.get(name, b""), b"")
