"""Has a new replica serve clients when no region is left that would report the end of its copy.

Normally the region that copies reports that (`admin.control.tables.region_jobs`). No report comes if that region
was removed, founded anew or restored, or if a process of an older release sent or took the last call. A region that
is merely silent is waited for, and so is the new copy that follows a restore.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Any, Final

import grpc
import msgspec

from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.regions.watcher import endpoint_of
from admin.control.schedule import Schedule
from datamodel.catalog.global_tables.new_replicas import may_copy, with_copy_ended
from datamodel.catalog.global_tables.watching import Settings
from datamodel.catalog.jobs import change_jobs
from datamodel.catalog.regions import Replication
from datamodel.catalog.rows import REGIONS, TableRow
from datamodel.catalog.stored_rows import parse_row
from proto import replication_pb2, replication_pb2_grpc
from runtime.cluster.catalog import CatalogClient, insert, update
from runtime.cluster.copies import stands_apart

log = logging.getLogger(__name__)

INTERVAL_S: Final = 2.0
TIMEOUT_S: Final = 5.0


async def fetch_table_in(
    region: str, name: str, catalog: CatalogClient, open_channel: Any
) -> TableRow | None:
    """Return another region's table of a name, if it has one. Raises `NotYet` if the region does not answer."""
    request = replication_pb2.DescribeTableRequest(table_name=name, to=region)
    async with open_channel(endpoint_of(catalog.view.settings.get(REGIONS), region)) as channel:
        stub: Any = replication_pb2_grpc.ReplicationStub(channel)  # type: ignore[no-untyped-call]
        try:
            answer = await stub.DescribeTable(request, timeout=TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise NotYet(f"{region}: {error.code().name}: {error.details()}") from error
    found = parse_row(msgspec.json.decode(answer.description)) if answer.description else None
    return found if isinstance(found, TableRow) else None


class CopyWatcher(Reconciler):
    """The reconciler that asks the other regions whether they still copy to this region's new replicas."""

    name = "new_replicas"

    def __init__(
        self,
        catalog: CatalogClient,
        cluster_id: Callable[[], str],
        open_channel: Any,
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, settle_s=INTERVAL_S)
        self._catalog, self._cluster_id, self._open_channel = catalog, cluster_id, open_channel
        self._wall_clock = wall_clock
        # By table and region: that region's last account of the table, and our settings when it first gave it.
        self._accounts: dict[str, dict[str, tuple[Replication | None, Settings]]] = {}

        def handle(_old: TableRow | None, new: TableRow | None) -> None:
            if new is not None and new.awaits_copy:
                self.schedule.wake()

        catalog.watch(TableRow, handle)

    @property
    def has_work(self) -> bool:
        """Whether a replica awaits its copy."""
        return any(table.awaits_copy for table in self._catalog.view.tables.values())

    async def reconcile(self) -> None:
        """End the wait of each replica to which no region copies."""
        tables = [table for table in self._catalog.view.tables.values() if table.awaits_copy]
        self._accounts = {table.uuid: self._accounts.get(table.uuid, {}) for table in tables}
        expected = await asyncio.gather(*map(self._is_report_expected, tables))
        for table, is_expected in zip(tables, expected, strict=True):
            if not is_expected:
                now_ms = int(self._wall_clock() * 1000)
                ended = with_copy_ended(table, now_ms).with_status(table.status)
                jobs = change_jobs(table, ended, now_ms)
                await self._catalog.write([update(ended), *map(insert, jobs)])
                log.warning(
                    "a new replica serves the items that it has, because no region copies to it",
                    extra={"table": table.name},
                )

    async def _is_report_expected(self, table: TableRow) -> bool:
        ours = table.replication
        assert ours is not None, "it is a replica"
        for region in ours.peers:
            if await self._may_be_copying(region, table, ours):
                return True
        return False

    async def _may_be_copying(self, region: str, table: TableRow, ours: Replication) -> bool:
        """Ask a region. One that cannot be asked may be copying, unless its own replica is being removed."""
        if stands_apart(self._cluster_id(), self._catalog.view.settings):
            return region in ours.regions
        try:
            found = await fetch_table_in(region, table.name, self._catalog, self._open_channel)
        except NotYet:
            return region in ours.regions
        theirs = None if found is None else found.replication
        settings, accounts = self._catalog.view.settings, self._accounts[table.uuid]
        if region not in accounts or accounts[region][0] != theirs:
            accounts[region] = theirs, dict(settings)
        return may_copy(theirs, ours, accounts[region][1], settings)
