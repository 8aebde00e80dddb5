"""The gRPC service `Discovery`, with which a command chooses an admin."""

from collections.abc import Callable
from typing import Any

from admin.control.features import AdminContext
from proto import admin_pb2, admin_pb2_grpc


class Discovery(admin_pb2_grpc.DiscoveryServicer):
    """It is outside the gate: a command must know where it is before it signs anything."""

    def __init__(self, context: AdminContext, is_ready: Callable[[], bool]) -> None:
        self._context = context
        self._is_ready = is_ready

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
