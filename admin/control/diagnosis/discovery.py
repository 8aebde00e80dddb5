"""The gRPC service `Discovery`, with which a command chooses an admin and finds the endpoint."""

import asyncio
from collections.abc import Callable
from typing import Any, Final

from msgspec import DecodeError, json

from admin.control.diagnosis.slow_requests import FINDING_TIMEOUT_S, ROUTER_TIMEOUT_S
from admin.control.features import AdminContext
from proto import admin_pb2, admin_pb2_grpc
from runtime.inspection.asking import Inspection, NoAnswer, Process
from runtime.inspection.endpoint_urls import TOPIC
from runtime.settings.setting import ROUTER

GRACE_S: Final = 0.25
"""How long further routers are awaited when one has answered."""


class Discovery(admin_pb2_grpc.DiscoveryServicer):
    """It is outside the gate: a command must know where it is before it signs anything."""

    def __init__(
        self,
        context: AdminContext,
        is_ready: Callable[[], bool],
        inspect: Callable[[float], Inspection],
    ) -> None:
        self._context = context
        self._is_ready = is_ready
        self._inspect = inspect
        self._asking: asyncio.Task[list[str]] | None = None

    def add_to(self, server: Any) -> None:
        """Add the service to a gRPC server."""
        admin_pb2_grpc.add_DiscoveryServicer_to_server(self, server)  # type: ignore[no-untyped-call]

    async def Hello(  # noqa: N802  # the names of gRPC methods are the schema's
        self, request: admin_pb2.HelloRequest, context: Any
    ) -> admin_pb2.HelloResponse:
        """Name the cluster, and say whether this admin is fit to be asked."""
        del request, context
        return admin_pb2.HelloResponse(
            cluster_id=self._context.client.cluster_id,
            is_ready=self._is_ready() and self._context.catalog.is_current,
        )

    async def Endpoints(  # noqa: N802
        self, request: admin_pb2.EndpointsRequest, context: Any
    ) -> admin_pb2.EndpointsResponse:
        """Collect the routers' URLs. Concurrent calls share one inspection, since their callers are unchecked."""
        del request, context
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask_routers())
        return admin_pb2.EndpointsResponse(
            urls=await asyncio.shield(self._asking),
            cluster_id=self._context.client.cluster_id,
            region=self._context.region,
            account_id=self._context.account_id,
        )

    async def _ask_routers(self) -> list[str]:
        async with self._inspect(FINDING_TIMEOUT_S) as inspection, asyncio.TaskGroup() as group:
            routers = (each for each in inspection.processes if each.role == ROUTER)
            asked = [group.create_task(_urls_of(inspection, each)) for each in routers]
            waiting = set(asked)
            while waiting:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                if waiting and any(each.result() for each in done):
                    _, waiting = await asyncio.wait(waiting, timeout=GRACE_S)
                    break
            for silent in waiting:
                silent.cancel()
        answers = (each.result() for each in asked if each not in waiting)
        return list(dict.fromkeys(url for urls in answers for url in urls))


async def _urls_of(inspection: Inspection, router: Process) -> list[str]:
    try:
        answer = await inspection.ask(router, TOPIC, timeout_s=ROUTER_TIMEOUT_S)
        return json.decode(answer, type=list[str])
    except (NoAnswer, DecodeError):
        return []
