"""What the router knows of a gRPC call, and of each request in it."""

from collections.abc import Callable
from functools import cached_property
from ipaddress import ip_address
from typing import Any, Final

from datamodel.errors import MissingAuthenticationTokenError, ServiceUnavailableError
from datamodel.policies.principals import Principal
from datamodel.signatures import bearer_tokens
from datamodel.signatures.claims import SignedRequest, grpc_request
from datamodel.signatures.regions import signed_region
from proto import dynamodb_pb2
from router.context import RequestContext
from runtime.process.tls.grpc_ports import peer_ip

SERVICE: Final = dynamodb_pb2.DESCRIPTOR.services_by_name["DynamoDB"]


class GrpcCall:
    """One call. What it says of its client is read when first needed, and once for all its requests.

    Attributes:
        rpc: gRPC's own context of the call.
        method: The name of the method.
        principal: Whom its proof has last shown, even if that no longer counts.
        is_over: Whether it has ended, as it does when the client cancels it or its deadline passes.
    """

    def __init__(
        self, rpc: Any, method: str, message: bytes | None, wall_clock: Callable[[], float]
    ) -> None:
        """Describe a call that has just arrived. `message` is None if the client streams its messages."""
        self.rpc, self.method = rpc, method
        self.principal: Principal | None = None
        self.is_over = False
        self.metadata: dict[str, str] = dict(reversed(rpc.invocation_metadata()))
        self._message = message
        self._wall_clock = wall_clock
        self._received_at = wall_clock()
        scheme, _, rest = self.metadata.get("authorization", "").partition(" ")
        is_token = scheme.lower() == "bearer" and rest.strip().startswith(bearer_tokens.PREFIX)
        self._token = rest.strip() if is_token else None

    @cached_property
    def source_ip(self) -> str:
        """The peer's address; empty if it has hung up."""
        return peer_ip(self.rpc.peer())

    @cached_property
    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
        kinds = self.rpc.auth_context().get("transport_security_type", ())
        return b"ssl" in kinds or b"tls" in kinds

    @cached_property
    def _is_private(self) -> bool:
        return self.is_secure or ip_address(self.source_ip.removeprefix("::ffff:")).is_loopback

    @cached_property
    def signed_region(self) -> str:
        """The region that the signature or the token names, proven or not."""
        if self._token is not None:
            return bearer_tokens.region_of(self._token)
        return signed_region(self.metadata.get("authorization", "").encode(errors="replace"))

    def signed_request(self) -> SignedRequest:
        """Return the call's proof. A signature counts as of the call's arrival, and a token as of now."""
        if not self.source_ip:
            raise ServiceUnavailableError
        if self._token is not None:
            if not self._is_private:
                raise MissingAuthenticationTokenError(
                    "A bearer token is accepted only over TLS or from a loopback address"
                )
            return bearer_tokens.as_request(self._token, self._wall_clock())
        if self._message is None:
            raise MissingAuthenticationTokenError(
                f"{self.method} needs a bearer token, because a signature cannot cover its messages"
            )
        path = f"/{SERVICE.full_name}/{self.method}"
        return grpc_request(path, self.rpc.invocation_metadata(), self._message, self._received_at)


class GrpcContext(RequestContext):
    """One request of a call. `RequestContext` describes the methods.

    Attributes:
        unsent_bytes: The size of its answer, while that waits for a client which reads slowly.
    """

    __slots__ = ("call", "unsent_bytes")

    transport = "gRPC"

    def __init__(self, request_id: bytes, call: GrpcCall, time_remaining_s: float | None) -> None:
        super().__init__(request_id)
        self.call = call
        self.time_remaining_s = time_remaining_s
        self.unsent_bytes = 0

    def source_ip(self) -> str:
        """The peer's address."""
        return self.call.source_ip

    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
        return self.call.is_secure

    def user_agent(self) -> str:
        """The `user-agent` of the metadata."""
        return self.call.metadata.get("user-agent", "")

    def trace_header(self) -> bytes:
        """The `traceparent` of the metadata."""
        return self.call.metadata.get("traceparent", "").encode(errors="replace")

    def signed_region(self) -> str:
        """The region that the call names."""
        return self.call.signed_region

    def signed_request(self, body: bytes) -> SignedRequest:
        """The call's proof. A signature covers the message, not the JSON that was made of it."""
        del body
        return self.call.signed_request()

    def remember_principal(self) -> None:
        """Keep the principal with the call."""
        self.call.principal = self.principal or self.call.principal

    def earlier_principal(self) -> Principal | None:
        """The principal that is kept with the call."""
        return self.call.principal

    def has_left(self) -> bool:
        """Whether the call has ended."""
        return self.call.is_over

    def untaken_bytes(self) -> int:
        """The bytes of the answer that gRPC has not taken yet."""
        return self.unsent_bytes
