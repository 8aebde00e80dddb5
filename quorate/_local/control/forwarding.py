"""Runs the router's own handler for one request, while what it sends to storage goes somewhere else."""

import asyncio
from collections.abc import Callable
from copy import copy
from dataclasses import replace
from functools import cache
from math import inf
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from router.context import Dispatch, RequestContext, Services
from router.dispatch import Dispatcher
from router.metrics import RouterMetrics
from router.operations.handlers import HANDLERS
from router.routing.clusters import Cluster
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.cluster.timeline import Timeline

if TYPE_CHECKING:
    from runtime.cluster.client import ClusterClient

Send: TypeAlias = Callable[[Cluster, GroupRequest, OnAnswer, float, bool, Timeline | None], None]
"""Sends a request for a partition. It takes the partition's cluster, and the arguments of `ClusterClient.call`."""

_unpublished_metrics = cache(RouterMetrics)


class _DivertedClient:
    def __init__(self, cluster: Cluster, send: Send) -> None:
        self._cluster = cluster
        self._send = send

    def call(
        self,
        request: GroupRequest,
        on_answer: OnAnswer,
        deadline: float,
        leader: bool = True,
        timeline: Timeline | None = None,
    ) -> None:
        self._send(self._cluster, request, on_answer, deadline, leader, timeline)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster.client, name)


def forwarding_dispatch(services: Services, operation: str, send: Send) -> Dispatch:
    """A dispatcher for one operation that gives its requests for partitions to `send`."""
    diverted = services.with_clients(
        lambda each: cast("ClusterClient", _DivertedClient(each, send))
    )
    return Dispatcher(diverted, {operation: HANDLERS[operation]}).dispatch


def dry_run(
    services: Services,
    operation: str,
    body: bytes,
    context: RequestContext,
    then: Callable[[bool], None],
) -> None:
    """Report to `then`, in a later turn, whether the router accepts a request on items. No item is touched."""
    is_decided = False

    def decide(is_valid: bool) -> None:
        nonlocal is_decided
        if not is_decided:
            is_decided = True
            context.read_units = context.write_units = 0.0
            asyncio.get_running_loop().call_soon(then, is_valid)

    unobserved = copy(services.access)
    unobserved.observers = []  # the audit trail records the real run
    uncounted = replace(services, metrics=_unpublished_metrics(), access=unobserved, slow_s=inf)
    dispatch = forwarding_dispatch(uncounted, operation, lambda *_: decide(True))
    dispatch(operation, body, context, lambda status, _: decide(status == 200))
