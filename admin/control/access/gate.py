"""Checks the signature and the permission of every call of an admin's gRPC service.

A method `Name` needs the action `quorate:Name` on the cluster's ARN. The gate wraps whatever methods the schema
has, so a new method cannot be left open by mistake.
"""

import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError
from prometheus_client import CollectorRegistry, Counter

from catalog.access_rows import AuthMode
from datamodel.errors import AccessDeniedError, DynamoDBError, ServiceUnavailableError
from datamodel.policies.documents import Policy
from datamodel.policies.evaluation import denial_message, evaluate
from datamodel.policies.global_keys import Circumstances
from datamodel.policies.principals import Principal, cluster_arn
from datamodel.policies.variables import Context, ContextValue, tag_value
from datamodel.signatures.claims import SignedRequest, grpc_request
from proto import admin_pb2
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.authentication import Authenticator, NeedsCatalog
from runtime.process.tls.grpc_ports import peer_ip

log = logging.getLogger(__name__)

SERVICE: Final = admin_pb2.DESCRIPTOR.services_by_name["AdminService"]
SIGNING_NAME: Final = "dynamodb"
REPORT_INTERVAL_S: Final = 60.0
"""Minimum interval between two log lines for the same method and error in the mode `report`."""


@dataclass(slots=True)
class AdminCall:
    """One call, as observers get it when it has ended.

    Attributes:
        method: Such as `DrainNode`.
        signed: What its signature covers. It holds the signature and any token: never log it.
        source_ip: The caller's address.
        is_secure: Whether the connection uses TLS.
        user_agent: As the caller names itself.
        mode: The mode when it arrived.
        must_prove: Whether it is checked as under `enforce`, whatever the admin's mode is.
        is_of_console: Whether a router has relayed it.
        request: The decoded message; None if the call was refused before.
        principal: The caller, if the signature was checked and is valid.
        refusal: Why the call was refused, or would have been under `enforce`.
        is_refused: Whether `refusal` has ended the call.
        failure: The name of the gRPC status and its text, if the call failed.
    """

    method: str
    signed: SignedRequest
    source_ip: str
    is_secure: bool
    user_agent: str
    mode: AuthMode
    must_prove: bool = False
    is_of_console: bool = False
    request: Any = None
    principal: Principal | None = None
    refusal: DynamoDBError | None = None
    is_refused: bool = False
    failure: tuple[str, str] | None = None


_CURRENT: Final[ContextVar[AdminCall]] = ContextVar("admin call")


def running_call() -> AdminCall | None:
    """Return the call that this task serves, if it serves one."""
    return _CURRENT.get(None)


class Gate:
    """Authenticates and authorises the calls of the admin service.

    Attributes:
        resource: The ARN that policies name.
        observers: Each is called once at the end of every call.
    """

    def __init__(
        self,
        auth_mode: AuthModeFollower,
        authenticator: Authenticator,
        region: str,
        account_id: str,
        wall_clock: Callable[[], float],
        registry: CollectorRegistry,
    ) -> None:
        self.resource = cluster_arn(region, account_id)
        self.observers: list[Callable[[AdminCall], None]] = []
        self._auth_mode = auth_mode
        self._authenticator = authenticator
        self._region = region
        self._account_id = account_id
        self._wall_clock = wall_clock
        self._reported_at: dict[tuple[str, str], float] = {}
        self._refusals = Counter(
            "quorate_admin_auth_refusals",
            "Calls without a valid signature or a permission. In the mode report they were served.",
            ["mode", "code"],
            registry=registry,
        )

    @property
    def mode(self) -> AuthMode:
        """The admin's mode now."""
        return self._auth_mode.mode

    def add_service(self, servicer: object, server: Any) -> None:
        """Add the admin service to a gRPC server, with every method behind the check."""
        methods = {each.name: self._guarded(each, servicer) for each in SERVICE.methods}
        server.add_generic_rpc_handlers(
            (grpc.method_handlers_generic_handler(SERVICE.full_name, methods),)
        )
        server.add_registered_method_handlers(SERVICE.full_name, methods)

    async def require_proof(self) -> None:
        """Check the running call as `enforce` would, whatever the mode is. Raises `DynamoDBError`."""
        call = _CURRENT.get()
        self._authorise(call, await self._authenticator.authenticate(call.signed, SIGNING_NAME))

    def allows(
        self,
        action: str,
        resource: str,
        tags: Mapping[str, str] | None = None,
        policy: Policy | None = None,
    ) -> bool:
        """Whether the running call has a further permission, on a resource that may have tags and a policy.

        It has all permissions unless the mode is `enforce`.
        """
        call = _CURRENT.get()
        if self._mode_of(call) is not AuthMode.ENFORCE:
            return True
        if call.principal is None:
            return False
        circumstances = self._circumstances(call)

        def look_up(key: str) -> ContextValue:
            is_tag = key.startswith("aws:resourcetag/")
            return tag_value(tags or {}, key) if is_tag else circumstances.get(key)

        return evaluate(call.principal, action, resource, look_up, policy).is_allowed

    def passes(self, denial_of: Callable[[Principal, Context], str]) -> bool:
        """Whether `require` would let the running call go on. A denial is neither counted nor reported."""
        call = _CURRENT.get()
        if self._mode_of(call) is not AuthMode.ENFORCE:
            return True
        return call.principal is not None and not denial_of(
            call.principal, self._circumstances(call).get
        )

    def require(self, denial_of: Callable[[Principal, Context], str]) -> None:
        """Demand a further permission of the running call.

        Args:
            denial_of: Takes the caller and the global condition keys, and returns why it is refused, if it is.

        Raises:
            AccessDeniedError: The caller lacks it, and the mode is `enforce`.
        """
        call = _CURRENT.get()
        if call.principal is None:  # the mode is `open`, or a bad signature has been reported
            return
        if denial := denial_of(call.principal, self._circumstances(call).get):
            error = AccessDeniedError(denial)
            mode = self._mode_of(call)
            self._refusals.labels(mode.value, error.code).inc()
            call.refusal, call.is_refused = error, mode is AuthMode.ENFORCE
            if call.is_refused:
                raise error
            self._report(call, error)

    def _circumstances(self, call: AdminCall) -> Circumstances:
        now = self._wall_clock()
        return Circumstances(
            call.source_ip, call.is_secure, call.user_agent, self._region, self._account_id, now
        )

    def _guarded(self, method: Any, servicer: object) -> Any:
        serve = getattr(servicer, method.name)

        async def answer(message: bytes, context: Any) -> Any:
            async with self._admitted(method, message, context) as request:
                return await serve(request, context)

        async def stream(message: bytes, context: Any) -> AsyncIterator[Any]:
            async with (
                self._admitted(method, message, context) as request,
                aclosing(serve(request, context)) as answers,
            ):
                async for each in answers:
                    yield each

        # The message stays undecoded, because the signature covers its bytes.
        serialize = getattr(admin_pb2, method.output_type.name).SerializeToString
        if method.server_streaming:
            return grpc.unary_stream_rpc_method_handler(stream, bytes, serialize)
        return grpc.unary_unary_rpc_method_handler(answer, bytes, serialize)

    @asynccontextmanager
    async def _admitted(self, method: Any, message: bytes, context: Any) -> AsyncIterator[Any]:
        call = self._describe(method.name, message, context)
        async with self.admitted(call, context):
            try:
                call.request = getattr(admin_pb2, method.input_type.name).FromString(message)
            except DecodeError:
                await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the message is malformed")
            yield call.request

    @asynccontextmanager
    async def admitted(self, call: AdminCall, context: Any) -> AsyncIterator[None]:
        """Check a call, or abort its context. Observers are notified when the block ends."""
        _CURRENT.set(call)  # each call has a task of its own
        try:
            await self._admit(call, context)
            yield
        except BaseException:
            call.failure = (getattr(context.code(), "name", "UNKNOWN"), context.details() or "")
            raise
        finally:
            for observer in self.observers:
                observer(call)

    def _describe(self, method: str, message: bytes, context: Any) -> AdminCall:
        metadata = context.invocation_metadata()
        return AdminCall(
            method,
            grpc_request(f"/{SERVICE.full_name}/{method}", metadata, message, self._wall_clock()),
            source_ip=peer_ip(context.peer()),
            is_secure=b"ssl" in context.auth_context().get("transport_security_type", ()),
            user_agent=str(dict(metadata).get("user-agent", "")),
            mode=self._auth_mode.mode,
        )

    async def _admit(self, call: AdminCall, context: Any) -> None:
        try:
            if self._auth_mode.is_provisional:
                # Without a catalog the status holds no table or node, and tells an operator what is wrong.
                if call.method == "ClusterStatus" and not call.is_of_console:
                    return
                await self._authenticator.check_catalog()
            if self._mode_of(call) is AuthMode.ENFORCE:
                await self.require_proof()
            elif self._auth_mode.mode is AuthMode.REPORT:
                self._check_from_memory(call)
        except DynamoDBError as error:
            call.refusal, mode = error, self._mode_of(call)
            self._refusals.labels(mode.value, error.code).inc()
            if mode is AuthMode.ENFORCE:
                call.is_refused = True
                await context.abort(_status_of(error), error.message)
            self._report(call, error)

    def _mode_of(self, call: AdminCall) -> AuthMode:
        return AuthMode.ENFORCE if call.must_prove else self._auth_mode.mode

    def _check_from_memory(self, call: AdminCall) -> None:
        try:
            principal = self._authenticator.authenticate_at_once(call.signed, SIGNING_NAME)
        except NeedsCatalog as need:
            raise need.error from None
        self._authorise(call, principal)

    def _authorise(self, call: AdminCall, principal: Principal) -> None:
        if not call.source_ip:  # the caller has gone, and a Deny by address could miss it
            raise ServiceUnavailableError
        call.principal, action = principal, f"quorate:{call.method}"
        decision = evaluate(principal, action, self.resource, self._circumstances(call).get)
        if not decision.is_allowed:
            raise AccessDeniedError(denial_message(principal, action, self.resource, decision))

    def _report(self, call: AdminCall, error: DynamoDBError) -> None:
        kind, now = (call.method, error.code), self._wall_clock()
        if abs(now - self._reported_at.get(kind, 0.0)) >= REPORT_INTERVAL_S:
            self._reported_at[kind] = now
            told = {"operation": call.method, "code": error.code, "source_ip": call.source_ip}
            log.warning("request would be refused", extra=told)


def _status_of(error: DynamoDBError) -> grpc.StatusCode:
    if isinstance(error, AccessDeniedError):
        return grpc.StatusCode.PERMISSION_DENIED
    if isinstance(error, ServiceUnavailableError):
        return grpc.StatusCode.UNAVAILABLE
    return grpc.StatusCode.UNAUTHENTICATED
