"""Chooses the requests that are traced, and gives each its span, from its dispatch to its reply."""

import re
from math import inf, log, log1p
from random import Random
from typing import Final, cast

from datamodel.api.shapes import IMPLEMENTED_OPERATIONS
from router.context import Dispatch, Reply, RequestContext, Services
from router.dispatch import Dispatcher
from router.routing.clusters import Cluster
from router.tracing.partition_calls import TracedClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.table_names import names_of
from runtime.tracing.otlp import SERVER
from runtime.tracing.spans import Parent, Tracer, read_trace_header

TRACES_PER_SECOND_MAX: Final = 200
"""Maximum traces in one second; further requests go untraced. Any client may ask for a trace, signed or not."""
DEFAULT_SHARE: Final = 0.01
DEFAULT_PAUSE_S: Final = 0.1
"""The minimum interval between sampled requests, unless the operator names a share.

A trace costs as much as several gets, so at full load the share alone would add up to 6 % of CPU.
"""

_NEVER: Final = 1 << 60
_ROOT_ALONE_BYTES: Final = 40
"""A load balancer of AWS gives every request an `X-Amzn-Trace-Id` of this size, which decides nothing."""
_ERROR_CODE: Final = re.compile(rb'"__type":"[\w.]*#(\w+)"')


def sampling(
    tracer: Tracer, share: float | None, services: Services, dispatcher: Dispatcher
) -> Dispatch:
    """The dispatcher's `dispatch`, which traces a request if its client says so or it falls into the sample.

    Args:
        tracer: The process's tracer.
        share: Which share of the other requests is traced, from 0 to 1. None: the default.
        services: The router's services.
        dispatcher: Executes requests.
    """
    untraced = dispatcher.dispatch
    trace = _Traces(tracer, services, dispatcher).trace
    chance, pause_s = (DEFAULT_SHARE, DEFAULT_PAUSE_S) if share is None else (share, 0.0)
    left = _gap(chance, tracer.random)
    paused_until = -inf

    # Every request comes through here. So this is a closure, and counts down instead of drawing a number.
    def dispatch(operation: str, body: bytes, context: RequestContext, reply: Reply) -> None:
        nonlocal left, paused_until
        header = context.trace_header()
        if header and (size := len(header)) > _ROOT_ALONE_BYTES:
            # "Not sampled" is too common to parse: a traceparent's "...-00", or the field of AWS's header.
            if (size == 55 and header[54] == 0x30) or header.find(b";Sampled=0") >= 0:
                return untraced(operation, body, context, reply)
            if (told := read_trace_header(header)) is not None:
                parent, is_sampled = told
                if is_sampled:
                    return trace(parent, operation, body, context, reply)
                return untraced(operation, body, context, reply)
        if left:
            left -= 1
            return untraced(operation, body, context, reply)
        left = _gap(chance, tracer.random)
        if (now := services.now()) < paused_until:
            return untraced(operation, body, context, reply)
        paused_until = now + pause_s
        return trace(None, operation, body, context, reply)

    return dispatch


def _gap(share: float, random: Random) -> int:
    """How many requests pass before the next sampled one, as if each had its own chance."""
    if share in (0, 1):
        return 0 if share else _NEVER
    return int(min(log(1 - random.random()) / log1p(-share), _NEVER))


class _Traces:
    """The traced requests of one router."""

    def __init__(self, tracer: Tracer, services: Services, dispatcher: Dispatcher) -> None:
        self._tracer = tracer
        self._services = services
        self._dispatcher = dispatcher
        self._second = 0
        self._traces_in_second = 0

    def _is_within_limit(self) -> bool:
        second = int(self._services.now())
        if second != self._second:
            self._second, self._traces_in_second = second, 0
        self._traces_in_second += 1
        return self._traces_in_second <= TRACES_PER_SECOND_MAX

    def trace(
        self,
        parent: Parent | None,
        operation: str,
        body: bytes,
        context: RequestContext,
        reply: Reply,
    ) -> None:
        """Execute a request with a span, unless too many have one."""
        # Any other name is a client's own text, or belongs to another service.
        if operation not in IMPLEMENTED_OPERATIONS or not self._is_within_limit():
            self._dispatcher.dispatch(operation, body, context, reply)
            return
        attributes = {
            "rpc.service": "DynamoDB",
            "rpc.method": operation,
            "aws.request_id": context.request_id.decode(),
        }
        span = self._tracer.begin(f"DynamoDB/{operation}", SERVER, parent, attributes)

        def traced_reply(status: int, answer: bytes) -> None:
            reply(status, answer)
            span.attributes["http.response.status_code"] = status
            code = "" if status == 200 else _code_of(answer)
            if status < 500 and code:
                span.attributes["quorate.refusal"] = code
            span.end(code if status >= 500 else "")

        def traced_client(cluster: Cluster) -> "ClusterClient":
            names = names_of(cluster.catalog.view)
            client = TracedClient(cluster.client, self._tracer, span.as_parent, names)
            return cast("ClusterClient", client)

        services = self._services.with_clients(traced_client)
        self._dispatcher.dispatch_with(services, operation, body, context, traced_reply)


def _code_of(error_body: bytes) -> str:
    """The name of the exception. Its message may quote the request, and stays out."""
    match = _ERROR_CODE.search(error_body, 0, 200)
    return "unknown" if match is None else match[1].decode()
