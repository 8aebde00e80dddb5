"""The gRPC endpoint: `quorate.v1.DynamoDB` (`grpc_calls/`), server reflection and the standard health service."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final, NoReturn, TypeAlias

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection, reflection_pb2

from datamodel.api.operations import IMPLEMENTED_OPERATIONS
from datamodel.errors import DynamoDBError, InternalServerError, UnknownOperationError, error_body
from router.context import Dispatch, RequestContext, Services
from router.transports.grpc_calls.batching import CallBatches
from router.transports.grpc_calls.context import SERVICE, GrpcCall, GrpcContext
from router.transports.grpc_calls.execution import Executor, Unread
from router.transports.grpc_calls.failures import REQUEST_ID_KEY, Failure
from router.transports.grpc_calls.following import Follow, follow_stream, watch
from router.transports.grpc_calls.pipeline import Pipeline
from router.transports.screening import Screen
from router.transports.shedding import OVERLOAD_REPLY, CountShed, count_nothing
from runtime.process.channels import CLIENT_CALLS_MAX, client_server
from runtime.process.grpc_health import Health
from runtime.process.tls.grpc_ports import BindGrpc, GrpcPort, bind_plain

log = logging.getLogger(__name__)

SERVICE_NAME: Final = SERVICE.full_name
SINGLE_CALLS_MAX: Final = CLIENT_CALLS_MAX * 7 // 8
"""Further single calls are throttled. gRPC's own limit gives no `ErrorDetail`, and refuses health checks too."""
INTAKE_SHARE: Final = 1 / 3
"""The share of its grace for which a stopping server still takes calls, unless they cease earlier."""

_Status = grpc.StatusCode

_Method: TypeAlias = Callable[[bytes, GrpcContext], Awaitable[bytes | None]]
"""Serves a call from its message. It returns the answer, or sends a stream of them itself."""


class GrpcServer:
    """A running server.

    Attributes:
        port: The port that it listens on.
    """

    def __init__(
        self, server: Any, port: GrpcPort, health: Health, batches: CallBatches | None
    ) -> None:
        self._server = server
        self._batches = batches
        self._health = health
        self._port = port
        self.port = port.number

    async def stop(self, grace_s: float | None = None) -> None:
        """Stop taking calls; end those that still run after `grace_s` seconds (at once without it)."""
        self._health.is_stopping = (
            True  # or watching clients would keep the server up for the whole grace period
        )
        if grace_s and self._batches is not None:
            # grpcio's stop cancels the calls that it has received but not yet handed over.
            now = asyncio.get_running_loop().time
            until = now() + grace_s
            await self._batches.wait_until_quiet(grace_s * INTAKE_SHARE)
            grace_s = max(until - now(), 0.0)
        await self._port.stop(grace_s)

    async def wait_for_termination(self) -> None:
        """Return when the server has stopped."""
        await self._server.wait_for_termination()


def _unknown(*_: object, **__: object) -> NoReturn:
    raise UnknownOperationError


async def serve_grpc(
    address: str,
    dispatch: Dispatch,
    readiness: Callable[[], bool],
    new_request_id: Callable[[], bytes],
    bind: BindGrpc = bind_plain,
    follow: Follow = _unknown,
    add_services: Callable[[Any], Sequence[str]] = lambda server: (),
    wall_clock: Callable[[], float] = float,
    screen: Screen | None = None,
    services_for: Callable[[RequestContext], Services] = _unknown,
    cpu_time: Callable[[], float] = float,
    count_shed: CountShed = count_nothing,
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
        services_for: Returns the services of the router that will take a request.
        cpu_time: The seconds that this process has computed. Without it the router never counts as busy.
        count_shed: Counts the requests that are refused for overload here.

    Raises:
        RuntimeError: The address cannot be bound.
    """
    executor = Executor(dispatch, new_request_id, screen or Screen.off(), services_for, count_shed)
    health = Health(SERVICE_NAME, readiness)
    methods: dict[str, _Method] = {
        **{name: partial(executor.single, name) for name in IMPLEMENTED_OPERATIONS},
        "Hello": executor.hello,
        "Pipeline": lambda _, context: Pipeline(
            executor, context, lambda: health.is_stopping
        ).serve(),
        "QueryPages": partial(executor.pages, "Query"),
        "ScanPages": partial(executor.pages, "Scan"),
        "FollowStream": partial(follow_stream, executor, follow),
        "Watch": partial(watch, executor, follow),
    }
    batches = CallBatches(cpu_time)
    handlers = {
        each.name: _handler(each, methods[each.name], executor, batches, wall_clock)
        for each in SERVICE.methods
    }
    server = client_server()
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE_NAME, handlers),))
    health_name = health_pb2.DESCRIPTOR.services_by_name["Health"].full_name
    _add_reflection(
        server, (SERVICE_NAME, health_name, reflection.SERVICE_NAME, *add_services(server))
    )
    return await _start(server, address, health, bind, batches)


async def serve_regions(
    address: str,
    add_services: Callable[[Any], Sequence[str]],
    readiness: Callable[[], bool],
    bind: BindGrpc = bind_plain,
) -> GrpcServer:
    """Start an endpoint with only these services and the health service. Arguments are those of `serve_grpc`."""
    server = client_server()
    add_services(server)
    return await _start(server, address, Health(SERVICE_NAME, readiness), bind)


async def _start(
    server: Any, address: str, health: Health, bind: BindGrpc, batches: CallBatches | None = None
) -> GrpcServer:
    health_pb2_grpc.add_HealthServicer_to_server(health, server)
    port = bind(server, address)
    await port.start()
    return GrpcServer(server, port, health, batches)


def _handler(
    method: Any,
    serve: _Method,
    executor: Executor,
    batches: CallBatches,
    wall_clock: Callable[[], float],
) -> Any:
    """Return gRPC's handler for a method of the service. It is the root of each call's task."""
    name, takes_stream = method.name, method.client_streaming

    async def handle(data: bytes, rpc: Any) -> bytes | None:
        context = executor.new_context(
            GrpcCall(rpc, name, None if takes_stream else data, wall_clock)
        )
        request_id, answer = context.request_id, None
        try:
            answer = await serve(data, context)
        except Failure as failure:
            await failure.abort(rpc, name)
        except DynamoDBError as error:
            await Failure(error.http_status, error_body(error), request_id).abort(rpc, name)
        except Unread:
            await rpc.abort(_Status.DEADLINE_EXCEEDED, "the client does not read its answers")
        except grpc.aio.InternalError:  # a write has found that the client is gone
            await rpc.abort(_Status.CANCELLED, "")
        except Exception:  # our own bug must not be silent or end others
            log.exception(
                "grpc call failed", extra={"request_id": request_id.decode(), "operation": name}
            )
            if takes_stream:  # a detail would say that no unanswered request was executed
                await rpc.abort(_Status.INTERNAL, InternalServerError.code)
            await Failure(500, error_body(InternalServerError()), request_id).abort(rpc, name)
        finally:
            context.call.is_over = True
        rpc.set_trailing_metadata(((REQUEST_ID_KEY, request_id.decode()),))
        return answer

    async def handle_single(data: bytes, rpc: Any) -> bytes | None:
        if batches.running >= SINGLE_CALLS_MAX and name != "Hello":
            executor.count_shed(name, False)
            await Failure(*OVERLOAD_REPLY, executor.new_request_id()).abort(rpc, name)
        async with batches:
            return await handle(data, rpc)

    if takes_stream:
        return grpc.stream_stream_rpc_method_handler(handle)
    if method.server_streaming:
        return grpc.unary_stream_rpc_method_handler(handle)
    return grpc.unary_unary_rpc_method_handler(handle_single)


def _add_reflection(server: Any, names: Sequence[str]) -> None:
    """Serve both versions of reflection. Their messages are the same, but grpcio has only the older name."""
    handler = grpc.stream_stream_rpc_method_handler(
        reflection.aio.ReflectionServicer(names).ServerReflectionInfo,
        reflection_pb2.ServerReflectionRequest.FromString,
        reflection_pb2.ServerReflectionResponse.SerializeToString,
    )
    server.add_generic_rpc_handlers(
        [
            grpc.method_handlers_generic_handler(name, {"ServerReflectionInfo": handler})
            for name in (reflection.SERVICE_NAME, "grpc.reflection.v1.ServerReflection")
        ]
    )
