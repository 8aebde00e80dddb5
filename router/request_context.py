"""What a transport knows of a request, and the state that the request gathers in the router."""

from datamodel.errors import (
    DynamoDBError,
    MissingAuthenticationTokenError,
)
from datamodel.policies.principals import Principal
from datamodel.policies.vpc_endpoints import VpcEndpoint
from datamodel.signatures.claims import (
    KEY_ID_LENGTH_MAX,
    SignedRequest,
    read_claim,
)
from runtime.cluster.timeline import Timeline


class RequestContext:
    """The transport's view of one request, and the state that the router adds.

    Attributes:
        request_id: 52 characters of [0-9A-Z]; the client sees it, logs name it.
        time_remaining_s: What is left of its deadline when it is dispatched; None for the router's whole time.
        is_region: Whether another region asks, not a client.
        read_units: Read capacity that the request has consumed so far, of tables and indexes.
        write_units: Write capacity that the request has consumed so far.
        principal: Who calls; None unless that has been established.
        is_exempt: Whether the mode at its arrival let it in without a proof. It then needs no permission either.
        refusal: The first reason to refuse it, even if the mode is `report` and it was served.
        is_observed: Whether `AccessControl.observers` are notified of its end.
        timeline: Its attempts and waits, for the log of slow requests.
        transport: `HTTP`, `gRPC` or `DAX`.
    """

    __slots__ = (
        "is_exempt",
        "is_observed",
        "principal",
        "read_units",
        "refusal",
        "request_id",
        "time_remaining_s",
        "timeline",
        "write_units",
    )

    is_region: bool = False
    transport: str = "HTTP"

    def host(self) -> bytes:
        """The name (and port) under which the client reached us, empty if unknown."""
        return b""

    def source_ip(self) -> str:
        """The client's IP address, empty if unknown."""
        return ""

    def vpc_endpoint(self) -> VpcEndpoint | None:
        """The VPC endpoint through which the request came, if any."""
        return None

    def is_secure(self) -> bool:
        """Whether the request came over TLS."""
        return False

    def user_agent(self) -> str:
        """What the client calls itself, empty if unknown."""
        return ""

    def invocation_id(self) -> bytes:
        """What an SDK sends with every attempt at one request, empty if unknown."""
        return b""

    def is_retry(self) -> bool:
        """Whether the client says that it has sent this request before."""
        return False

    def answer_type(self) -> bytes:
        """The content type that the answer will have."""
        return b"application/x-amz-json-1.0"

    def add_answer_header(self, name: bytes, value: bytes) -> None:
        """Have the answer carry a header, if the transport has headers. Neither may be a client's text."""

    def trace_header(self) -> bytes:
        """The client's W3C `traceparent` or its `X-Amzn-Trace-Id`; empty if it sent neither."""
        return b""

    def item_digest(self) -> str:
        """The digest that the written item must have (`datamodel.expressions.digests`); empty if none is named."""
        return ""

    def records_back(self) -> int:
        """How many records before a shard's end a `LATEST` iterator is to begin; the console asks for some."""
        return 0

    def table_uuid(self) -> str:
        """The TableId at which a paged read began (`router.paging.converted_order`); empty if unknown."""
        return ""

    def rules_max(self) -> int:
        """The latest rules under which the write may be done (`datamodel.expressions.digests`); 0 for any."""
        return 0

    def signed_request(self, body: bytes) -> SignedRequest:
        """What a signature covers; `body` is as the dispatcher got it.

        Raises:
            DynamoDBError: There is no transport. Or the client hung up before its address was read, and so could
                evade a policy that denies that address.
        """
        del body
        raise MissingAuthenticationTokenError

    def signed_region(self) -> str:
        """The region that the request is signed for, proven or not; empty if it names none."""
        return ""

    def claimed_key_id(self) -> str:
        """The id of the access key that the request names, proven or not; empty if it names none."""
        try:
            return read_claim(self.signed_request(b"")).signer.access_key_id[:KEY_ID_LENGTH_MAX]
        except DynamoDBError:
            return ""

    def remember_principal(self) -> None:
        """Keep `principal` for `earlier_principal`, if the transport checks one proof many times."""

    def earlier_principal(self) -> Principal | None:
        """Whom the same proof has shown earlier in this call or connection. Only the audit trail may use it."""
        return None

    def has_left(self) -> bool:
        """Whether the client has cancelled the request, or closed its connection.

        TCP does not tell a close from the end of the client's sending alone. So the request still needs an answer,
        and only one that has waited may be refused for this reason.
        """
        return False

    def release_body(self) -> None:
        """Give back the memory that is reserved for the request's body, which nothing needs any more."""

    def untaken_bytes(self) -> int:
        """Return the bytes of its connection that the client has not read yet (`answer_budget.Taker`)."""
        return 0

    def __init__(self, request_id: bytes) -> None:
        self.request_id = request_id
        self.time_remaining_s: float | None = None
        self.read_units = self.write_units = 0.0
        self.principal: Principal | None = None
        self.refusal: DynamoDBError | None = None
        self.is_exempt = self.is_observed = False
        self.timeline: Timeline = []
