"""The gRPC health service of routers and admins. It says what `/readyz` says."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

import grpc
from grpc_health.v1 import health_pb2

HEALTH_INTERVAL_S = 0.5
"""How often a watch looks for a change."""


class Health:
    """grpc.health.v1.Health for the whole server ("") and for its main service, which are one."""

    def __init__(self, service: str, readiness: Callable[[], bool]) -> None:
        self._service = service
        self._readiness = readiness
        self.is_stopping = False

    def _status(self, service: str) -> Any:
        response = health_pb2.HealthCheckResponse
        if service not in ("", self._service):
            return response.SERVICE_UNKNOWN
        serves = self._readiness() and not self.is_stopping
        return response.SERVING if serves else response.NOT_SERVING

    async def Check(self, request: Any, call: Any) -> Any:  # noqa: N802 - the service's name
        """Whether the service can serve now."""
        status = self._status(request.service)
        if status == health_pb2.HealthCheckResponse.SERVICE_UNKNOWN:
            await call.abort(
                grpc.StatusCode.NOT_FOUND, f"unknown service {request.service[:100]!r}"
            )
        return health_pb2.HealthCheckResponse(status=status)

    async def List(self, request: Any, call: Any) -> Any:  # noqa: N802
        """The state of every service."""
        return health_pb2.HealthListResponse(
            statuses={
                name: health_pb2.HealthCheckResponse(status=self._status(name))
                for name in ("", self._service)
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
