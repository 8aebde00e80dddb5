"""The state of DAX in one router. A reset of `quorate local` replaces it."""

import asyncio
from ipaddress import ip_address
from typing import Any, Final

from zlib_ng.zlib_ng import crc32

from catalog.dax.rows import CONFIGURATION, DaxCluster, DaxConfiguration, DaxNodeRow
from catalog.erasures.rows import ProgressRow
from catalog.erasures.strong_tables import ReceiptRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ResourceNotFoundError
from router.access.authorisation import is_checked
from router.access.permissions.table_keys import require_for_table
from router.call import Call
from router.context import Dispatch, Services
from router.dispatch import Dispatcher
from router.transports.dax.attribute_lists import AttributeLists
from router.transports.dax.cache import Cache
from router.transports.dax.key_schemas import KeySchemas
from router.transports.dax.peers import Peers
from router.transports.dax.roles import ClusterRoles
from runtime.cluster.catalog_view import RowChange

_LEADER: Final = 1  # clients send writes only to leaders, and any router takes them


def _permit(_request: Any, call: Call) -> None:
    """Finish the checks of a read that the cache answers. The dispatcher has applied the operation's rule."""
    if is_checked(call):
        for table in filter(None, call.judged.values()):
            require_for_table(call, table)
    call.succeed(b"{}")


class Node:
    """A router's cache, with all that its DAX requests share.

    Attributes:
        dispatch: Executes a request of DynamoDB.
        check: Only authorises and audits one, for a read that the cache answers.
    """

    def __init__(
        self, services: Services, dispatch: Dispatch, earlier: "Node | None" = None
    ) -> None:
        options, catalog = services.dax, services.catalog
        self.services, self.dispatch = services, dispatch
        self.check = Dispatcher(
            services, dict.fromkeys(("GetItem", "BatchGetItem", "Query", "Scan"), _permit)
        ).dispatch
        self.roles = ClusterRoles(services)
        self.cache = Cache(options.memory_mb << 20)
        self.lists: AttributeLists = AttributeLists(catalog, earlier.lists if earlier else None)
        self.schemas: KeySchemas = KeySchemas(catalog, earlier.schemas if earlier else None)
        ports = options.ports.start, len(options.ports)
        row = DaxNodeRow(services.random_bytes(8).hex(), options.zone, options.address, ports)
        self.peers = Peers(catalog, self.cache, services.now, row)
        self.task = asyncio.create_task(self.peers.run())
        catalog.subscribe(self._handle_changes)
        if services.stretch is not None:
            services.stretch.catalog.watch(ReceiptRow, self._handle_receipt)

    def _handle_receipt(self, old: ReceiptRow | None, new: ReceiptRow | None) -> None:
        """Forget a strong table's erased items once they are deleted, and again once no replica has them."""
        if new is not None and (old is None or old.waits_for != new.waits_for):
            self.cache.clear()

    def _handle_changes(self, changes: list[RowChange]) -> None:
        for change in changes:
            match change.old, change.new:
                case DaxConfiguration() as old, DaxConfiguration() as new if (
                    old.generation != new.generation
                ):
                    self.cache.clear()
                case TableDescription(key_refusal=""), TableDescription() as table if (
                    table.key_refusal
                ):
                    self.cache.clear()
                case ProgressRow() as before, ProgressRow() as after if (
                    before.is_swept != after.is_swept or before.is_settled != after.is_settled
                ):
                    self.cache.clear()  # the key of an entry does not tell whether it is erased

    async def cluster_at(self, port_index: int) -> tuple[DaxConfiguration, DaxCluster]:
        """Return the cluster that has a port, within the whole configuration."""
        # The cluster may be so new that this router's copy of the catalog lacks it. So the copy is refreshed once,
        # through the authenticator, which lets concurrent callers share one read.
        for is_last in (False, True):
            if (
                configuration := self.services.catalog.view.rows(DaxConfiguration).get(
                    CONFIGURATION
                )
            ) is not None:
                for cluster in configuration.clusters.values():
                    if cluster.port_index == port_index:
                        return configuration, cluster
            if not is_last:
                await self.services.access.authenticator.refresh()
        raise ResourceNotFoundError(
            "No DAX cluster has this port. Create one with `aws dax create-cluster`"
        )

    def endpoints(self, port_index: int, reached_at: str) -> list[dict[int, object]]:
        """Return the nodes for a client that has reached this router at the IP address `reached_at`."""
        own = self.peers.row
        zones = {(own.address or reached_at, own.ports[0] + port_index): own.zone}
        for row in self.peers.others():
            if row.address and port_index < row.ports[1]:
                zones[row.address, row.ports[0] + port_index] = row.zone
        return [
            dict(
                enumerate(
                    (
                        crc32(f"{host}:{port}".encode()),
                        host,
                        ip_address(host).packed,
                        port,
                        _LEADER,
                        zone,
                        1,
                    )
                )
            )
            for (host, port), zone in sorted(zones.items())
        ]
