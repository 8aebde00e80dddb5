"""The gRPC endpoint: `quorate.v1.DynamoDB` over the handlers that the HTTP endpoint uses.

A call's message becomes the JSON body of the AWS API, goes through `dispatch`, and the reply's body becomes the
answer, so both endpoints decide everything alike. Beside it: server reflection and the standard health service.

Messages are parsed here rather than by grpc, so that garbage is answered like any other malformed request.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, TypeAlias
from urllib.parse import quote_from_bytes

import grpc
import msgspec
from google.protobuf.message import DecodeError, Message
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection

from datamodel.errors import (
    DynamoDBError,
    InternalServerError,
    SerializationError,
    ServiceUnavailableError,
    UnknownOperationError,
    error_body,
)
from datamodel.signatures.claims import SignedRequest, grpc_request
from datamodel.signatures.regions import signed_region
from proto import dynamodb_pb2
from proto.wire.translate import from_members, to_members
from router.context import Dispatch, RequestContext
from router.streams.follow import ShardRecords
from router.transports.screening import Screen
from runtime.process.channels import client_server
from runtime.process.tls.grpc_ports import BindGrpc, GrpcPort, bind_plain, peer_ip

log = logging.getLogger(__name__)

Follow: TypeAlias = Callable[
    [str, str, Mapping[str, str], RequestContext], AsyncIterator[ShardRecords]
]

SERVICE_NAME: Final = dynamodb_pb2.DESCRIPTOR.services_by_name["DynamoDB"].full_name
# Trailing metadata of a failed call: a serialized `ErrorDetail`.
ERROR_DETAIL_KEY: Final = "quorate-error-bin"
REQUEST_ID_KEY: Final = "x-amzn-requestid"

# Clients refuse trailing metadata of more than 8 KB: what counts is the status text as it is escaped on the
# wire, and the detail in base64.
STATUS_TEXT_BYTES_MAX: Final = 1 << 10
DETAIL_BYTES_MAX: Final = 4 << 10
DETAIL_MESSAGE_CHARS_MAX: Final = 700
# The size from which messages are translated in a thread: a million small values take seconds.
LARGE_MESSAGE_BYTES: Final = 256 << 10
# The size from which a message's signature is also checked before its translation.
SCREENED_MESSAGE_BYTES: Final = 16 << 10
# The interval for polling readiness on behalf of clients that watch the health service.
HEALTH_INTERVAL_S: Final = 0.5

_Status = grpc.StatusCode

STATUS_BY_CODE: Final[dict[str, Any]] = {
    "ValidationException": _Status.INVALID_ARGUMENT,
    "SerializationException": _Status.INVALID_ARGUMENT,
    "IdempotentParameterMismatchException": _Status.INVALID_ARGUMENT,
    "InvalidRestoreTimeException": _Status.INVALID_ARGUMENT,
    "InvalidExportTimeException": _Status.INVALID_ARGUMENT,
    "ExportConflictException": _Status.INVALID_ARGUMENT,
    "ImportConflictException": _Status.INVALID_ARGUMENT,
    "ResourceNotFoundException": _Status.NOT_FOUND,
    "TableNotFoundException": _Status.NOT_FOUND,
    "IndexNotFoundException": _Status.NOT_FOUND,
    "BackupNotFoundException": _Status.NOT_FOUND,
    "ExportNotFoundException": _Status.NOT_FOUND,
    "ImportNotFoundException": _Status.NOT_FOUND,
    "PolicyNotFoundException": _Status.NOT_FOUND,
    "GlobalTableNotFoundException": _Status.NOT_FOUND,
    "ReplicaNotFoundException": _Status.NOT_FOUND,
    "TableAlreadyExistsException": _Status.ALREADY_EXISTS,
    "GlobalTableAlreadyExistsException": _Status.ALREADY_EXISTS,
    "ReplicaAlreadyExistsException": _Status.ALREADY_EXISTS,
    "DuplicateItemException": _Status.ALREADY_EXISTS,
    "ResourceInUseException": _Status.FAILED_PRECONDITION,
    "TableInUseException": _Status.FAILED_PRECONDITION,
    "BackupInUseException": _Status.FAILED_PRECONDITION,
    "ConditionalCheckFailedException": _Status.FAILED_PRECONDITION,
    "ItemCollectionSizeLimitExceededException": _Status.FAILED_PRECONDITION,
    "ContinuousBackupsUnavailableException": _Status.FAILED_PRECONDITION,
    "PointInTimeRecoveryUnavailableException": _Status.FAILED_PRECONDITION,
    "TransactionConflictException": _Status.ABORTED,
    "TransactionCanceledException": _Status.ABORTED,
    "TransactionInProgressException": _Status.ABORTED,
    "ReplicatedWriteConflictException": _Status.ABORTED,
    "ExpiredIteratorException": _Status.FAILED_PRECONDITION,
    "TrimmedDataAccessException": _Status.OUT_OF_RANGE,
    "LimitExceededException": _Status.RESOURCE_EXHAUSTED,
    "ProvisionedThroughputExceededException": _Status.RESOURCE_EXHAUSTED,
    "RequestLimitExceeded": _Status.RESOURCE_EXHAUSTED,
    "ThrottlingException": _Status.RESOURCE_EXHAUSTED,
    "RequestEntityTooLarge": _Status.RESOURCE_EXHAUSTED,
    "MissingAuthenticationTokenException": _Status.UNAUTHENTICATED,
    "IncompleteSignatureException": _Status.UNAUTHENTICATED,
    "InvalidSignatureException": _Status.UNAUTHENTICATED,
    "UnrecognizedClientException": _Status.UNAUTHENTICATED,
    "ExpiredTokenException": _Status.UNAUTHENTICATED,
    "AccessDeniedException": _Status.PERMISSION_DENIED,
    "UnknownOperationException": _Status.UNIMPLEMENTED,
    "InternalServerError": _Status.INTERNAL,
    "ServiceUnavailable": _Status.UNAVAILABLE,
}
_STATUS_BY_HTTP: Final = {
    413: _Status.RESOURCE_EXHAUSTED,
    500: _Status.INTERNAL,
    503: _Status.UNAVAILABLE,
}


class GrpcContext(RequestContext):
    """A gRPC call's context.

    Attributes:
        time_remaining_s: What was left of the client's deadline when the call arrived; None without one.
    """

    __slots__ = (
        "_call",
        "_message",
        "_operation",
        "_received_at",
        "_source_ip",
        "time_remaining_s",
    )

    transport = "gRPC"

    def __init__(
        self, request_id: bytes, received_at: float, operation: str, message: bytes, call: Any
    ) -> None:
        super().__init__(request_id)
        self.time_remaining_s = call.time_remaining()
        self._received_at = received_at
        self._operation = operation
        self._message = message
        self._call = call
        self._source_ip = ""

    def source_ip(self) -> str:
        """The peer's address."""
        if not self._source_ip:
            self._source_ip = peer_ip(self._call.peer())
        return self._source_ip

    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
        kinds = self._call.auth_context().get("transport_security_type", ())
        return b"ssl" in kinds or b"tls" in kinds

    def user_agent(self) -> str:
        """The `user-agent` of the metadata."""
        return str(dict(self._call.invocation_metadata()).get("user-agent", ""))

    def trace_header(self) -> bytes:
        """The `traceparent` of the metadata."""
        return self._metadata("traceparent")

    def signed_region(self) -> str:
        """See `RequestContext`."""
        return signed_region(self._metadata("authorization"))

    def _metadata(self, name: str) -> bytes:
        for key, value in self._call.invocation_metadata():
            if key == name:
                return str(value).encode(errors="replace")
        return b""

    def signed_request(self, body: bytes) -> SignedRequest:
        """See `RequestContext`. The signature covers the message, not the JSON that was made of it."""
        del body
        if not self.source_ip():
            raise ServiceUnavailableError
        method = f"/{SERVICE_NAME}/{self._operation}"
        return grpc_request(
            method, self._call.invocation_metadata(), self._message, self._received_at
        )


_NewContext: TypeAlias = Callable[[str, bytes, Any], GrpcContext]


class GrpcServer:
    """A running server.

    Attributes:
        port: The port that it listens on.
    """

    def __init__(self, server: Any, port: GrpcPort, health: "_Health") -> None:
        self._server = server
        self._health = health
        self._port = port
        self.port = port.number

    async def stop(self, grace_s: float | None = None) -> None:
        """Take no new calls; end those that still run after `grace_s` seconds (at once without it)."""
        self._health.is_stopping = (
            True  # or watching clients would keep the server up for the whole grace period
        )
        await self._port.stop(grace_s)

    async def wait_for_termination(self) -> None:
        """Return when the server has stopped."""
        await self._server.wait_for_termination()


async def serve_grpc(
    address: str,
    dispatch: Dispatch,
    readiness: Callable[[], bool],
    new_request_id: Callable[[], bytes],
    bind: BindGrpc = bind_plain,
    follow: Follow | None = None,
    add_services: Callable[[Any], Sequence[str]] = lambda server: (),
    wall_clock: Callable[[], float] = float,
    screen: Screen | None = None,
) -> GrpcServer:
    """Start the endpoint on the running loop.

    Args:
        address: host:port; port 0 takes a free one. Several processes may share a port.
        dispatch: Executes requests.
        readiness: Whether this process can serve now; the health service tells it.
        new_request_id: 52 characters of [0-9A-Z], different each time.
        bind: Gives the server its port, with or without TLS.
        follow: Follows a stream, from its ARN, where to start and where to go on.
        add_services: Adds others to the server; returns their names.
        wall_clock: Unix seconds on the machine. Without it no signature is current.
        screen: Refuses callers before their messages are translated.

    Raises:
        RuntimeError: The address cannot be bound.
    """

    def new_context(operation: str, message: bytes, call: Any) -> GrpcContext:
        return GrpcContext(new_request_id(), wall_clock(), operation, message, call)

    screen = screen or Screen.off()
    server = client_server()
    methods = {
        method.name: grpc.unary_unary_rpc_method_handler(
            _handler(method, dispatch, new_context, screen)
        )
        for method in dynamodb_pb2.DESCRIPTOR.services_by_name["DynamoDB"].methods
        if not method.server_streaming
    }
    methods["FollowStream"] = grpc.unary_stream_rpc_method_handler(
        _follow_handler(follow, new_context, screen)
    )
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE_NAME, methods),))
    health_name = health_pb2.DESCRIPTOR.services_by_name["Health"].full_name
    names = (SERVICE_NAME, health_name, reflection.SERVICE_NAME, *add_services(server))
    reflection.enable_server_reflection(names, server)
    return await _start(server, address, readiness, bind)


async def serve_regions(
    address: str,
    add_services: Callable[[Any], Sequence[str]],
    readiness: Callable[[], bool],
    bind: BindGrpc = bind_plain,
) -> GrpcServer:
    """Start an endpoint with only these services and the health service. Arguments are those of `serve_grpc`."""
    server = client_server()
    add_services(server)
    return await _start(server, address, readiness, bind)


async def _start(
    server: Any, address: str, readiness: Callable[[], bool], bind: BindGrpc
) -> GrpcServer:
    health = _Health(readiness)
    health_pb2_grpc.add_HealthServicer_to_server(health, server)
    port = bind(server, address)
    await port.start()
    return GrpcServer(server, port, health)


# --- calls -------------------------------------------------------------------------------------------------


def _follow_handler(
    follow: Follow | None, new_context: _NewContext, screen: Screen
) -> Callable[[bytes, Any], AsyncIterator[bytes]]:
    async def handle(data: bytes, call: Any) -> AsyncIterator[bytes]:
        context = new_context("FollowStream", data, call)
        request_id = context.request_id.decode()
        try:
            if follow is None:
                raise UnknownOperationError
            if len(data) >= SCREENED_MESSAGE_BYTES and await screen.refuses(
                "FollowStream", context
            ):
                data = b""
            request = dynamodb_pb2.FollowStreamRequest.FromString(data)
            start = request.start or "TRIM_HORIZON"
            async for batch in follow(request.stream_arn, start, dict(request.after), context):
                if batch.shard:
                    yield _batch_message(batch)
            call.set_trailing_metadata(((REQUEST_ID_KEY, request_id),))
            return
        except DecodeError:
            error: DynamoDBError = SerializationError("The message cannot be decoded")
        except DynamoDBError as found:
            error = found
        except Exception:  # the root of the call's task
            log.exception("following a stream failed", extra={"request_id": request_id})
            error = InternalServerError()
        outcome = _failure("FollowStream", error.http_status, error_body(error), request_id)
        detail = outcome.detail.SerializeToString()
        call.set_trailing_metadata(((REQUEST_ID_KEY, request_id), (ERROR_DETAIL_KEY, detail)))
        await call.abort(outcome.status, outcome.text)

    return handle


def _batch_message(batch: ShardRecords) -> bytes:
    message = dynamodb_pb2.FollowStreamResponse(
        shard_id=batch.shard,
        resume_after=batch.resume_after,
        has_ended=batch.has_ended,
        positions=batch.positions,
    )
    for record in batch.records:
        message.records.append(from_members(record, dynamodb_pb2.Record))
    data: bytes = message.SerializeToString()
    return data


_Outcome: TypeAlias = tuple[int, bytes]
# One thread, so that large messages wait only for each other.
_large_messages: Final = ThreadPoolExecutor(1, thread_name_prefix="large-messages")
_Handler: TypeAlias = Callable[[bytes, Any], Awaitable[bytes]]


def _handler(method: Any, dispatch: Dispatch, new_context: _NewContext, screen: Screen) -> _Handler:
    operation: str = method.name
    request_type = getattr(dynamodb_pb2, method.input_type.name)
    response_type = getattr(dynamodb_pb2, method.output_type.name)

    async def run(data: bytes, context: GrpcContext) -> "bytes | _Failure":
        status, body = await _execute(operation, data, request_type, dispatch, context, screen)
        if status != 200:
            return _failure(operation, status, body, context.request_id.decode())
        return await _aside(len(body), _to_message, body, response_type)

    async def handle(data: bytes, call: Any) -> bytes:
        context = new_context(operation, data, call)
        request_id = context.request_id.decode()
        try:
            outcome = await run(data, context)
        except (
            Exception
        ):  # the root of the call's task: our own bug must not be silent or end others
            log.exception(
                "grpc call failed", extra={"request_id": request_id, "operation": operation}
            )
            error = InternalServerError()
            outcome = _failure(operation, error.http_status, error_body(error), request_id)
        metadata = ((REQUEST_ID_KEY, request_id),)
        if isinstance(outcome, bytes):
            call.set_trailing_metadata(metadata)
            return outcome
        detail = outcome.detail.SerializeToString()
        call.set_trailing_metadata((*metadata, (ERROR_DETAIL_KEY, detail)))
        await call.abort(outcome.status, outcome.text)
        raise AssertionError("abort raises")

    return handle


async def _execute(
    operation: str,
    data: bytes,
    request_type: type[Message],
    dispatch: Dispatch,
    context: GrpcContext,
    screen: Screen,
) -> _Outcome:
    """The HTTP status and body of a request."""
    is_refused = len(data) >= SCREENED_MESSAGE_BYTES and await screen.refuses(operation, context)
    try:
        request = b"" if is_refused else await _aside(len(data), _to_body, data, request_type)
    except DecodeError:
        error = SerializationError("The message cannot be decoded")
        return error.http_status, error_body(error)
    done: asyncio.Future[_Outcome] = asyncio.get_running_loop().create_future()

    def reply(status: int, body: bytes) -> None:
        # A client that gave up cancels the call; what it asked for goes on regardless.
        if not done.done():
            done.set_result((status, bytes(body)))

    dispatch(operation, request, context, reply)
    return await done


async def _aside(size: int, work: Callable[[bytes, type[Message]], bytes], *args: Any) -> bytes:
    """Run work on `size` bytes, in a thread if that is large, so that other calls go on."""
    if size < LARGE_MESSAGE_BYTES:
        return work(*args)
    return await asyncio.get_running_loop().run_in_executor(_large_messages, work, *args)


def _to_body(data: bytes, request_type: type[Message]) -> bytes:
    return msgspec.json.encode(to_members(request_type.FromString(data)))


def _to_message(body: bytes, response_type: type[Message]) -> bytes:
    answer: bytes = from_members(
        msgspec.json.decode(body or b"{}"), response_type
    ).SerializeToString()
    return answer


# --- failures ----------------------------------------------------------------------------------------------


class _Failure:
    """How a failed call ends."""

    __slots__ = ("detail", "status", "text")

    def __init__(self, status: Any, text: str, detail: dynamodb_pb2.ErrorDetail) -> None:
        self.status = status
        self.text = text
        self.detail = detail


def _failure(operation: str, http_status: int, body: bytes, request_id: str) -> _Failure:
    members = _error_members(body)
    code = str(members.get("__type", "")).rpartition("#")[2]
    if not code and http_status == 413:
        code = "RequestEntityTooLarge"
    message = str(members.get("message") or members.get("Message") or "")
    status = STATUS_BY_CODE.get(code)
    if status is None:
        status = _STATUS_BY_HTTP.get(http_status, _Status.UNKNOWN)
    elif operation == "CreateTable" and code == "ResourceInUseException":
        status = _Status.ALREADY_EXISTS
    detail = dynamodb_pb2.ErrorDetail(
        code=code, message=message, http_status=http_status, request_id=request_id
    )
    _add_members(detail, members)
    if detail.ByteSize() > DETAIL_BYTES_MAX:
        _truncate(detail)
    text = f"{code}: {message}" if message else code
    return _Failure(status, _shorten(text), detail)


def _error_members(body: bytes) -> dict[str, Any]:
    try:
        members = msgspec.json.decode(body)
    except msgspec.DecodeError:
        return {}
    return members if isinstance(members, dict) else {}


def _add_members(detail: dynamodb_pb2.ErrorDetail, members: dict[str, Any]) -> None:
    item = members.get("Item")
    if item is not None:
        detail.item.CopyFrom(from_members(item, dynamodb_pb2.Item))
    reasons = members.get("ThrottlingReasons") or members.get("throttlingReasons") or ()
    detail.throttling_reasons.extend(
        from_members(reason, dynamodb_pb2.ThrottlingReason) for reason in reasons
    )
    detail.cancellation_reasons.extend(
        from_members(reason, dynamodb_pb2.CancellationReason)
        for reason in members.get("CancellationReasons", ())
    )


def _truncate(detail: dynamodb_pb2.ErrorDetail) -> None:
    """Leave out what may be large; why each action of a transaction failed stays."""
    detail.truncated = True
    detail.ClearField("item")
    detail.ClearField("throttling_reasons")
    detail.message = detail.message[:DETAIL_MESSAGE_CHARS_MAX]
    for reason in detail.cancellation_reasons:
        reason.ClearField("item")
    if detail.ByteSize() > DETAIL_BYTES_MAX:
        for reason in detail.cancellation_reasons:
            reason.ClearField("message")


def _shorten(text: str) -> str:
    """Return the beginning of a text, short enough to stay small when grpc escapes it."""
    if len(text) * 12 <= STATUS_TEXT_BYTES_MAX:
        return text
    text = text[:STATUS_TEXT_BYTES_MAX]
    while len(quote_from_bytes(text.encode("utf-8", "replace"), safe=" ")) > STATUS_TEXT_BYTES_MAX:
        text = text[: len(text) * 3 // 4]
    return text


# --- health ------------------------------------------------------------------------------------------------


class _Health:
    """grpc.health.v1.Health for the whole server ("") and for the DynamoDB service, which are one."""

    def __init__(self, readiness: Callable[[], bool]) -> None:
        self._readiness = readiness
        self.is_stopping = False

    def _status(self, service: str) -> Any:
        response = health_pb2.HealthCheckResponse
        if service not in ("", SERVICE_NAME):
            return response.SERVICE_UNKNOWN
        serves = self._readiness() and not self.is_stopping
        return response.SERVING if serves else response.NOT_SERVING

    async def Check(self, request: Any, call: Any) -> Any:  # noqa: N802 - the service's name
        """Whether the service can serve now."""
        status = self._status(request.service)
        if status == health_pb2.HealthCheckResponse.SERVICE_UNKNOWN:
            await call.abort(_Status.NOT_FOUND, f"unknown service {request.service[:100]!r}")
        return health_pb2.HealthCheckResponse(status=status)

    async def List(self, request: Any, call: Any) -> Any:  # noqa: N802
        """The state of every service."""
        return health_pb2.HealthListResponse(
            statuses={
                name: health_pb2.HealthCheckResponse(status=self._status(name))
                for name in ("", SERVICE_NAME)
            }
        )

    async def Watch(self, request: Any, call: Any) -> AsyncIterator[Any]:  # noqa: N802
        """The present state, then each change, until the client leaves or the server stops."""
        told = None
        while True:
            status = self._status(request.service)
            if status != told:
                told = status
                yield health_pb2.HealthCheckResponse(status=status)
            if self.is_stopping:
                return
            await asyncio.sleep(HEALTH_INTERVAL_S)
