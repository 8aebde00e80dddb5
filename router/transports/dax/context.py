"""What the router may ask about a DAX request."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from datamodel.items.key_encoding import KeySchema
from datamodel.policies.principals import Principal
from datamodel.signatures.claims import SignedRequest, hash_payload
from datamodel.signatures.regions import signed_region
from router.request_context import RequestContext

_NAMES: Final = {name: name for name in (b"authorization", b"host", b"x-amz-date")}
_TOKEN: Final = b"x-amz-security-token"
_NO_PAYLOAD: Final = hash_payload(b"")
_HOST: Final = b"dax.amazonaws.com"
_HOST_OF_GO: Final = b"https://dax.amazonaws.com"
"""AWS's clients for Go sign the whole URL as the host."""


def _signed_host(date: bytes, request_hash: bytes) -> bytes:
    """Return the host that a client has signed. It sends only the hash of the request that has this host."""
    lines = (
        b"POST",
        b"/",
        b"",
        b"host:" + _HOST_OF_GO,
        b"x-amz-date:" + date,
        b"",
        b"host;x-amz-date",
    )
    is_of_go = hash_payload(b"\n".join((*lines, _NO_PAYLOAD))) == request_hash
    return _HOST_OF_GO if is_of_go else _HOST


@dataclass(slots=True)
class Client:
    """The other end of a connection.

    Attributes:
        wall_clock: The machine's, by which signatures expire.
        has_left: Returns whether it has closed the connection.
        schemas: The key schemas that it has asked for on this connection, by the table's name or ARN.
        principal: Whom its last signature has shown, even if that no longer counts.
    """

    address: str
    is_secure: bool
    wall_clock: Callable[[], float]
    has_left: Callable[[], bool] = bool
    user_agent: str = ""
    headers: dict[bytes, bytes] = field(default_factory=dict)
    names: dict[bytes, bytes] = field(default_factory=dict)
    schemas: dict[str, KeySchema] = field(default_factory=dict)
    principal: Principal | None = None

    def sign_in(
        self, key_id: str, signature: str, signed: bytes, token: str | None, agent: str | None
    ) -> None:
        """Keep a signature as the HTTP request that it covers. It is checked with each request."""
        _, date, scope, request_hash, *_ = *signed.split(b"\n"), b"", b"", b""
        claim = b"Credential=%b/%b, SignedHeaders=host;x-amz-date" % (key_id.encode(), scope)
        self.headers = {
            b"authorization": b"AWS4-HMAC-SHA256 %b, Signature=%b" % (claim, signature.encode()),
            b"host": _signed_host(date, request_hash),
            b"x-amz-date": date,
        }
        self.names, self.user_agent = _NAMES, agent or ""
        self.principal = None
        if token:
            self.headers[_TOKEN], self.names = token.encode(), _NAMES | {_TOKEN: _TOKEN}


class DaxContext(RequestContext):
    """The context of a DAX request, and of the requests to DynamoDB that it leads to."""

    __slots__ = ("_client",)

    transport = "DAX"

    def __init__(self, request_id: bytes, client: Client) -> None:
        super().__init__(request_id)
        self._client = client

    def acting_as(self, principal: Principal) -> "DaxContext":
        """Return a context for the same request and client, but with another principal."""
        context = DaxContext(self.request_id, self._client)
        context.principal, context.timeline = principal, self.timeline
        return context

    @property
    def schemas(self) -> dict[str, KeySchema]:
        """See `Client`."""
        return self._client.schemas

    def source_ip(self) -> str:
        """See `RequestContext`."""
        return self._client.address

    def is_secure(self) -> bool:
        """See `RequestContext`."""
        return self._client.is_secure

    def user_agent(self) -> str:
        """See `RequestContext`."""
        return self._client.user_agent

    def has_left(self) -> bool:
        """See `RequestContext`."""
        return self._client.has_left()

    def remember_principal(self) -> None:
        """See `RequestContext`."""
        self._client.principal = self.principal

    def earlier_principal(self) -> Principal | None:
        """See `RequestContext`."""
        return self._client.principal

    def signed_region(self) -> str:
        """See `RequestContext`."""
        return signed_region(self._client.headers.get(b"authorization", b""))

    def signed_request(self, body: bytes) -> SignedRequest:
        """Return the connection's last signature. It covers no request."""
        del body
        client = self._client
        return SignedRequest(
            b"POST", b"/", b"", client.headers, client.names, _NO_PAYLOAD, client.wall_clock()
        )
