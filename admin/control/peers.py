"""The admin's client for the gRPC service `Replication` of other regions."""

from collections.abc import Callable
from typing import Any, Final

import grpc
import msgspec

from admin.control.jobs import NotYet
from catalog.global_tables.watching import held_beat
from catalog.rows import REGIONS, TableRow
from catalog.stored_rows import parse_row
from catalog.tables.table_descriptions import TableDescription
from proto import replication_pb2, replication_pb2_grpc
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.copies import APART_REASON, stands_apart

CALL_TIMEOUT_S: Final = 10.0


class CallFailed(NotYet):
    """Another region has refused a call, or has not answered it.

    Attributes:
        code: The call's status.
    """

    def __init__(self, region: str, error: grpc.aio.AioRpcError) -> None:
        self.code = error.code()
        super().__init__(f"{region}: {self.code.name}: {error.details()}")


class Peers:
    """Calls other regions by name, over one kept channel each. A copy that has not taken over calls none."""

    def __init__(
        self,
        catalog: CatalogClient,
        region: str,
        cluster_id: Callable[[], str],
        open_channel: Callable[..., Any],
    ) -> None:
        """Create the client of `region`. The channels of `open_channel` reconnect, and renew their certificates."""
        self._catalog = catalog
        self._region = region
        self._cluster_id = cluster_id
        self._open_channel = open_channel
        # Both are by address. The channel to a former address stays: closing it would cancel its callers' tasks.
        self._channels: dict[str, Any] = {}
        self._stubs: dict[str, Any] = {}

    @property
    def is_apart(self) -> bool:
        """Whether this cluster must leave other regions alone."""
        return stands_apart(self._cluster_id(), self._catalog.view.settings)

    def caller(self, region: str) -> dict[str, Any]:
        """Return the fields of a request by which a region tells this cluster from a copy of it."""
        beat = held_beat(self._catalog.view.settings, region)
        return {"region": self._region, "cluster_id": self._cluster_id(), "beat": beat}

    async def call(
        self, region: str, method: str, request: Any, timeout_s: float = CALL_TIMEOUT_S
    ) -> Any:
        """Set a request's field `to`, call the method of that name, and return its answer.

        Raises:
            NotYet: This cluster stands apart, or the region has no address.
            CallFailed: The call was made, and failed.
        """
        if self.is_apart:
            raise NotYet(APART_REASON if self._cluster_id() else "the cluster is not known yet")
        request.to = region
        try:
            return await getattr(self._stub(region), method)(request, timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            raise CallFailed(region, error) from error

    async def prove(
        self, region: str, table: TableDescription, timeout_s: float = CALL_TIMEOUT_S
    ) -> replication_pb2.Proof:
        """Return how far a region's replica of a global table is complete. Raises as `call`."""
        assert table.replication is not None, "it is a global table"
        request = replication_pb2.ProveRequest(
            table_name=table.name, global_id=table.replication.global_id
        )
        proof: replication_pb2.Proof = await self.call(region, "Prove", request, timeout_s)
        return proof

    async def fetch_table(self, region: str, name: str) -> TableRow | None:
        """Return a region's table of a name, whether it is a replica or not. Raises as `call`."""
        request = replication_pb2.DescribeTableRequest(table_name=name)
        answer = await self.call(region, "DescribeTable", request)
        found = parse_row(msgspec.json.decode(answer.description)) if answer.description else None
        return found if isinstance(found, TableRow) else None

    async def close(self) -> None:
        """Close all channels."""
        self._stubs.clear()
        while self._channels:
            await self._channels.popitem()[1].close()

    def _stub(self, region: str) -> Any:
        known = self._catalog.view.settings.get(REGIONS)
        if known is None or not (endpoint := str(known.values.get(region, ""))):
            raise NotYet(f"nobody said where {region} is")
        if endpoint not in self._stubs:
            channel = self._channels[endpoint] = self._open_channel(endpoint)
            self._stubs[endpoint] = replication_pb2_grpc.ReplicationStub(channel)  # type: ignore[no-untyped-call]
        return self._stubs[endpoint]
