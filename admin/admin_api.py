"""The gRPC service `AdminService`: what `quorate status` and other tools ask of an admin."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from functools import partial
from math import isfinite
from typing import TYPE_CHECKING, Any, Final

import grpc
from grpc_health.v1 import health, health_pb2_grpc
from grpc_reflection.v1alpha import reflection

from admin.control.access.service import AccessService
from admin.control.backups.past.service import PastMethods, PastReads
from admin.control.cluster_backups.composition import ClusterBackups
from admin.control.cluster_backups.listings import STATUS_FAILURES_MAX, troubled_archives
from admin.control.cluster_backups.service import BackupMethods
from admin.control.cluster_backups.subjects import failed_verifications
from admin.control.diagnosis.audit_search import AuditSearch
from admin.control.diagnosis.bundle import gather_parts
from admin.control.diagnosis.service import bounded_timeout_s, diagnose
from admin.control.diagnosis.slow_requests import SlowRequestReader
from admin.control.encryption.composition import EncryptionFeature
from admin.control.erasures.service import ErasureService
from admin.control.features import AdminContext
from admin.control.key_conversion.old_scans import allow_scans
from admin.control.monitoring.usage.service import UsageReader
from admin.control.moves.drain_orders import OrderRefused, UnknownNode, give_order, take_order_back
from admin.control.moves.pausing import set_balancing
from admin.control.nodes import StorageNodes, fetch_statuses
from admin.control.placing.failure_domains import FailureDomain
from admin.control.quotas.service import QuotaMethods
from admin.control.reconcilers import over_all_partitions
from admin.control.regions.comparing import compare_regions
from admin.control.regions.known import (
    RegionRefused,
    UnknownRegion,
    abandon_changes,
    accept_loss,
    add_region,
    remove_region,
)
from admin.control.regions.restores import restore_notes, take_over
from admin.control.regions.states import region_states
from admin.control.regions.survey import ReplicaSurvey
from admin.control.scrubs.indexes import scrub_indexes
from admin.control.scrubs.replicas import scrub_partitions
from admin.control.splits.orders import UnknownPartition, order_splits
from admin.control.status.cluster_status import answering_zones, cluster_status
from admin.control.status.hot_partitions import hot_partitions
from admin.control.store_identity.replacing import StoreReplacement
from admin.control.strong_tables.replacing import replace_region
from admin.control.strong_tables.state import fetch_stretch_state
from admin.control.tables.backfills import Backfill, fetch_backfills
from admin.control.tables.throughput_use import fetch_usage, table_uses
from admin.triggers.composition import TriggersFeature
from catalog.rows import CATALOG_GROUP
from proto import admin_pb2, admin_pb2_grpc, control_pb2
from runtime.archive.identity import noted_store
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient
from runtime.cluster.key_names import KeyReader
from runtime.cluster.stretch import StretchConnection
from runtime.inspection.asking import Inspection
from runtime.process import channels
from runtime.process.grpc_health import Health
from runtime.process.tls.grpc_ports import BindGrpc, GrpcPort, bind_plain

if TYPE_CHECKING:
    from admin.control.monitoring.advice.service import Advisor

log = logging.getLogger(__name__)

SERVICE = "quorate.admin.v1.AdminService"
STATUS_PROOFS_S: Final = 2.5
"""How long a status waits for proofs: just longer than a proof waits for a silent partition."""

_ELSEWHERE: Final = (
    "give --admin the address of an admin of the stretch cluster, which has its items"
)
_ONE_COPY: Final = (
    "its regions read the same partitions. `quorate scrub`, sent to an admin of the stretch cluster, compares "
    "their replicas"
)


class AdminApi(BackupMethods, PastMethods, QuotaMethods, admin_pb2_grpc.AdminServiceServicer):
    """The admin service. It also answers while the catalog or nodes are unavailable, and reports that."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        nodes: StorageNodes,
        region: str,
        account_id: str,
        wall_clock: Callable[[], float],
        open_channel: Any = channels.open_channel,
        access: AccessService | None = None,
        audit_search: AuditSearch | None = None,
        domain: FailureDomain = FailureDomain.HOST,
        *,
        admin_context: AdminContext,
        cluster_backups: ClusterBackups,
        encryption: EncryptionFeature | None,
        triggers: TriggersFeature,
        replicas: ReplicaSurvey,
        advisor: Callable[[], "Advisor"],
        slow_requests: SlowRequestReader,
        may_scan: Callable[[str], bool],
        usage: UsageReader | None = None,
        past: PastReads | None = None,
        stretch: StretchConnection | None = None,
        inspect: Callable[..., Inspection] | None = None,
        preferred_zone: str = "",
        deletion_pause_s: Callable[[], float] = float,
        is_lease_vacant: Callable[[], bool] = bool,
        store_replacement: StoreReplacement | None = None,
        erasures: ErasureService | None = None,
    ) -> None:
        """Create the service.

        Region and account number appear in ARNs. The clock gives Unix seconds. `open_channel` opens channels to
        other regions, as `channels.open_channel` does. Without `access`, no caller is checked. Without
        `encryption`, the status says nothing about it. `inspect` opens an inspection of all processes, and takes
        its timeout in seconds. `may_scan` says whether the running call may read the table of a name.
        """
        self.admin_context = admin_context
        self.access = access
        self.cluster_backups = cluster_backups
        self.encryption = encryption
        self._erasures = erasures
        self.triggers = triggers
        self.advisor = advisor
        self._usage = usage
        self.past = past
        self._may_scan = may_scan
        self.slow_requests = slow_requests
        self.inspect = inspect
        self._store_replacement = store_replacement
        self._replicas = replicas
        self._stretch = stretch
        self._domain = domain
        self._deletion_pause_s = deletion_pause_s
        self._is_lease_vacant = is_lease_vacant
        self._preferred_zone = preferred_zone
        self._audit_search = audit_search
        self._wall_clock = wall_clock
        self._open_channel = open_channel
        self._catalog = catalog
        self._client = client
        self._nodes = nodes
        self._region = region
        self._account_id = account_id

    async def ClusterStatus(  # noqa: N802  # the names of gRPC methods are the schema's
        self, request: admin_pb2.ClusterStatusRequest, context: Any
    ) -> admin_pb2.ClusterStatusResponse:
        """Query every node and every index that is being filled, and combine the answers with the catalog."""
        del context
        view = self._catalog.view
        if self.access is not None and not self._catalog.is_ready:
            # The gate may have let this call in unchecked. It must not see a catalog that is arriving.
            return await self._status(CatalogView(), {}, request.table_name, {})
        reports, backfills = await asyncio.gather(
            fetch_statuses(self._nodes, view.current_nodes(), afresh=True),
            fetch_backfills(self._client, view, request.table_name, with_ended=True),
        )
        stretch = await fetch_stretch_state(
            view, self._stretch, self._region, answering_zones(view, reports)
        )
        status = await self._status(view, reports, request.table_name, backfills, stretch)
        status.store_trouble = noted_store(view).trouble
        status.troubled_archives.extend(troubled_archives(view, self._now_ms()))
        status.failed_verifications.extend(failed_verifications(view)[:STATUS_FAILURES_MAX])
        if isfinite(pause_s := self._deletion_pause_s()):
            status.deletion_pause_s = pause_s
        if request.asks_regions:
            status.verdicts.extend(
                await self._replicas.verdicts(request.table_name, STATUS_PROOFS_S)
            )
        status.region_notes.extend(
            restore_notes(view.settings, status.cluster_id, self._region, status.verdicts)
        )
        if self.access is not None:
            status.access.CopyFrom(self.access.keeper.state())
        if self.encryption is not None:
            status.encryption.CopyFrom(self.encryption.state())
        return status

    async def _status(
        self,
        view: CatalogView,
        reports: Mapping[str, control_pb2.NodeStatusResponse | str],
        table_name: str,
        backfills: Mapping[tuple[int, int], Backfill],
        stretch: admin_pb2.StretchState | None = None,
    ) -> admin_pb2.ClusterStatusResponse:
        status_of = partial(
            cluster_status,
            reports=reports,
            catalog_replicas=self._client.replicas(CATALOG_GROUP),
            cluster_id=self._client.cluster_id,
            region=self._region,
            account_id=self._account_id,
            is_catalog_current=self._catalog.is_current,
            is_lease_vacant=self._is_lease_vacant(),
            now_ms=self._now_ms(),
            table_name=table_name,
            backfills=backfills,
            domain=self._domain,
            preferred_zone=self._preferred_zone,
            triggers=self.triggers.states() if reports else (),
            stretch=stretch,
        )
        return await over_all_partitions(view, status_of)

    async def Scrub(  # noqa: N802
        self, request: admin_pb2.ScrubRequest, context: Any
    ) -> AsyncIterator[admin_pb2.PartitionScrub]:
        """Let the leaders compare the replicas of their partitions."""
        view = await self._view_with_own(request.table_name, context, _ELSEWHERE)
        async for result in scrub_partitions(self._nodes, view, request.table_name):
            yield result

    async def ScrubIndexes(  # noqa: N802
        self, request: admin_pb2.ScrubIndexesRequest, context: Any
    ) -> AsyncIterator[admin_pb2.IndexScrub]:
        """Let the leaders of tables' partitions compare them with their global indexes."""
        view = await self._view_with_own(request.table_name, context, _ELSEWHERE)
        async for result in scrub_indexes(self._nodes, view, request.table_name):
            yield result

    async def DrainNode(  # noqa: N802
        self, request: admin_pb2.DrainNodeRequest, context: Any
    ) -> admin_pb2.DrainNodeResponse:
        """Start emptying a storage node."""
        try:
            await give_order(
                self._catalog,
                self._nodes,
                request.node_name,
                leaves=request.decommission,
                domain=self._domain,
            )
        except UnknownNode as error:
            await context.abort(grpc.StatusCode.NOT_FOUND, str(error))
        except OrderRefused as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        except CatalogUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        return admin_pb2.DrainNodeResponse()

    async def UndrainNode(  # noqa: N802
        self, request: admin_pb2.UndrainNodeRequest, context: Any
    ) -> admin_pb2.UndrainNodeResponse:
        """Let a storage node hold replicas again."""
        try:
            await take_order_back(self._catalog, request.node_name)
        except UnknownNode as error:
            await context.abort(grpc.StatusCode.NOT_FOUND, str(error))
        except CatalogUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        return admin_pb2.UndrainNodeResponse()

    async def SetBalancing(  # noqa: N802
        self, request: admin_pb2.SetBalancingRequest, context: Any
    ) -> admin_pb2.SetBalancingResponse:
        """Pause or resume balancing."""
        try:
            await set_balancing(self._catalog, is_paused=request.is_paused)
        except CatalogUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        return admin_pb2.SetBalancingResponse()

    async def SplitPartitions(  # noqa: N802
        self, request: admin_pb2.SplitPartitionsRequest, context: Any
    ) -> admin_pb2.SplitPartitionsResponse:
        """Start splitting partitions."""
        try:
            return await order_splits(
                self._catalog,
                self._nodes,
                request.target,
                self._now_ms(),
                by_load=request.by_load,
            )
        except UnknownPartition as error:
            await context.abort(grpc.StatusCode.NOT_FOUND, str(error))
        except CatalogUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        raise AssertionError("abort raises")

    async def HotPartitions(  # noqa: N802
        self, request: admin_pb2.HotPartitionsRequest, context: Any
    ) -> admin_pb2.HotPartitionsResponse:
        """Collect every node's load, the keys of the hottest partitions, and the throughput limits of tables."""
        view = await self._view_with_own(request.table_name, context, _ELSEWHERE)
        reports = await fetch_statuses(self._nodes, view.current_nodes())
        status = await self._status(view, reports, request.table_name, {})
        keys = KeyReader(self._catalog, self._client)
        answer = await hot_partitions(
            self._nodes, keys, view, status.partitions, request, self._may_scan
        )
        answer.tables.extend(table_uses(view, await fetch_usage(self._client), request.table_name))
        return answer

    async def Advise(  # noqa: N802
        self, request: admin_pb2.AdviseRequest, context: Any
    ) -> admin_pb2.AdviseResponse:
        """Price the last days, and say what needs attention."""
        return await self.advisor().advise(request, context)

    async def Usage(  # noqa: N802
        self, request: admin_pb2.UsageRequest, context: Any
    ) -> AsyncIterator[admin_pb2.UsageResponse]:
        """Sum a month by table or by tag."""
        assert self._usage is not None
        async for answer in self._usage.usage(request, context):
            yield answer

    async def CollectBundle(  # noqa: N802
        self, request: admin_pb2.CollectBundleRequest, context: Any
    ) -> AsyncIterator[admin_pb2.BundlePart]:
        """Pass on each process's part of a support bundle."""
        del context
        assert self.inspect is not None
        async with (
            self.inspect(bounded_timeout_s(request.timeout_s)) as inspection,
            aclosing(gather_parts(inspection)) as parts,
        ):
            async for part in parts:
                yield part

    async def Diagnose(  # noqa: N802
        self, request: admin_pb2.DiagnoseRequest, context: Any
    ) -> admin_pb2.DiagnoseResponse:
        """Gather the facts that `quorate doctor` judges."""
        assert self.inspect is not None
        fetch_status = partial(self.ClusterStatus, admin_pb2.ClusterStatusRequest(), context)
        too_slow = self.cluster_backups.schedule.too_slow
        return await diagnose(
            request, self.inspect, self._catalog, self._nodes, fetch_status, too_slow
        )

    async def SlowRequests(  # noqa: N802
        self, request: admin_pb2.SlowRequestsRequest, context: Any
    ) -> admin_pb2.SlowRequestsResponse:
        """Ask all routers for their slow requests."""
        return await self.slow_requests.read(request, context)

    async def Regions(  # noqa: N802
        self, request: admin_pb2.RegionsRequest, context: Any
    ) -> admin_pb2.RegionsResponse:
        """Ask the replicas of global tables for their proofs, and the partitions for their backlogs."""
        del context
        now_us = int(self._wall_clock() * 1_000_000)
        return await region_states(
            self._catalog, self._client, self._replicas, self._region, now_us, request.table_name
        )

    async def AddRegion(  # noqa: N802
        self, request: admin_pb2.AddRegionRequest, context: Any
    ) -> admin_pb2.AddRegionResponse:
        """Register a region's address."""
        async with _refusals(context):
            known = await add_region(
                self._catalog,
                self._open_channel,
                self._region,
                request.name,
                request.endpoint,
                is_checked=not request.is_unchecked,
            )
        return admin_pb2.AddRegionResponse(known=known, asked=self._region)

    async def RemoveRegion(  # noqa: N802
        self, request: admin_pb2.RemoveRegionRequest, context: Any
    ) -> admin_pb2.RemoveRegionResponse:
        """Remove a region."""
        async with _refusals(context):
            tables = await remove_region(
                self._catalog,
                self._region,
                request.name,
                self._now_ms,
                is_gone=request.is_gone,
            )
        return admin_pb2.RemoveRegionResponse(tables=tables)

    async def ReplaceRegion(  # noqa: N802
        self, request: admin_pb2.ReplaceRegionRequest, context: Any
    ) -> admin_pb2.ReplaceRegionResponse:
        """Give a region's place in the stretch cluster to another."""
        async with _refusals(context):
            tables, nodes = await replace_region(
                self._catalog, self._nodes, request.old_region, request.new_region
            )
        return admin_pb2.ReplaceRegionResponse(tables=tables, nodes=nodes)

    async def AbandonChanges(  # noqa: N802
        self, request: admin_pb2.AbandonChangesRequest, context: Any
    ) -> admin_pb2.AbandonChangesResponse:
        """Let the deletion of a replica end without the changes that it waits for."""
        async with _refusals(context):
            regions = await abandon_changes(self._catalog, request.table_name, self._now_ms)
        return admin_pb2.AbandonChangesResponse(regions=regions)

    async def RepairTable(  # noqa: N802
        self, request: admin_pb2.RepairTableRequest, context: Any
    ) -> AsyncIterator[admin_pb2.RepairTableResponse]:
        """Request a repair of a table's replicas, and report until it is proven."""
        await self._view_with_own(request.table_name, context, _ONE_COPY)
        async with _refusals(context):
            async for verdicts in self._replicas.repair(
                request.table_name, admits_old_items=request.admits_old_items
            ):
                yield admin_pb2.RepairTableResponse(verdicts=verdicts)

    async def AcceptLoss(  # noqa: N802
        self, request: admin_pb2.AcceptLossRequest, context: Any
    ) -> admin_pb2.AcceptLossResponse:
        """Let a stranded or stale replica serve what it has."""
        async with _refusals(context):
            name = request.table_name
            state = await self._replicas.own_state(name)
            is_regional = await accept_loss(self._catalog, name, self._now_ms, state)
        return admin_pb2.AcceptLossResponse(is_regional=is_regional)

    async def TakeOver(  # noqa: N802
        self, request: admin_pb2.TakeOverRequest, context: Any
    ) -> admin_pb2.TakeOverResponse:
        """Let this copy take its original's place among the regions."""
        del request
        async with _refusals(context):
            is_changed = await take_over(self._catalog, self._client.cluster_id)
        return admin_pb2.TakeOverResponse(is_changed=is_changed, region=self._region)

    async def CompareRegions(  # noqa: N802
        self, request: admin_pb2.CompareRegionsRequest, context: Any
    ) -> AsyncIterator[admin_pb2.RegionComparison]:
        """Compare a table with its replicas in other regions."""
        view = await self._view_with_own(request.table_name, context, _ONE_COPY)
        table = view.tables.get(request.table_name)
        replicas = () if table is None or table.replication is None else table.replication.replicas
        unknown = set(request.regions) - {each.region for each in replicas}
        if table is None or not replicas or unknown:
            where = ", ".join(sorted(unknown)) or "other regions"
            reason = f"table {request.table_name} has no replica in {where}"
            await context.abort(grpc.StatusCode.NOT_FOUND, reason)
            return
        async for found in compare_regions(
            self._catalog, self._client, self._replicas, table, request.regions
        ):
            yield found

    async def DescribeAccess(  # noqa: N802
        self, request: admin_pb2.DescribeAccessRequest, context: Any
    ) -> admin_pb2.AccessState:
        """Say whether callers are checked, and with which keys."""
        del request, context
        assert self.access is not None
        return self.access.keeper.state()

    async def SetAuthMode(  # noqa: N802
        self, request: admin_pb2.SetAuthModeRequest, context: Any
    ) -> admin_pb2.AccessState:
        """Store the cluster's mode."""
        assert self.access is not None
        return await self.access.set_mode(request, context)

    async def RotateMasterKey(  # noqa: N802
        self, request: admin_pb2.RotateMasterKeyRequest, context: Any
    ) -> admin_pb2.RotateMasterKeyResponse:
        """Begin to rotate the master key."""
        assert self.access is not None
        return await self.access.rotate(request, context)

    async def DescribeEncryption(  # noqa: N802
        self, request: admin_pb2.DescribeEncryptionRequest, context: Any
    ) -> admin_pb2.EncryptionState:
        """Say how far disks and backups are encrypted, and on request what needs each key."""
        assert self.encryption is not None
        del context
        return await self.encryption.describe(request)

    async def ReplaceBackupStore(  # noqa: N802
        self, request: admin_pb2.ReplaceBackupStoreRequest, context: Any
    ) -> admin_pb2.ReplaceBackupStoreResponse:
        """Make this admin's store the cluster's."""
        assert self._store_replacement is not None, "every admin process has one"
        return await self._store_replacement.replace(request, context)

    async def ChangeEncryption(  # noqa: N802
        self, request: admin_pb2.ChangeEncryptionRequest, context: Any
    ) -> admin_pb2.EncryptionState:
        """Switch encryption on, or begin to rotate its keys."""
        assert self.encryption is not None
        return await self.encryption.change(request, context)

    async def AllowScans(  # noqa: N802
        self, request: admin_pb2.AllowScansRequest, context: Any
    ) -> admin_pb2.AllowScansResponse:
        """Let a converted table serve the reads that may have begun before its conversion."""
        await allow_scans(self._catalog, request.table_name, context)
        return admin_pb2.AllowScansResponse()

    async def Erase(  # noqa: N802
        self, request: admin_pb2.EraseRequest, context: Any
    ) -> admin_pb2.EraseResponse:
        """Record an erasure."""
        assert self._erasures is not None, "every admin process has one"
        return await self._erasures.erase(request, context)

    async def DescribeErasures(  # noqa: N802
        self, request: admin_pb2.DescribeErasuresRequest, context: Any
    ) -> admin_pb2.Erasures:
        """Say how far a table's erasures are, and what still holds their items."""
        assert self._erasures is not None, "every admin process has one"
        return await self._erasures.describe(request, context)

    async def DescribeTriggers(  # noqa: N802
        self, request: admin_pb2.DescribeTriggersRequest, context: Any
    ) -> admin_pb2.Triggers:
        """Say how far behind triggers are, and what has failed."""
        await self._view_with("", context)
        return await self.triggers.describe(request, context, self._may_scan)

    async def ReadAuditTable(  # noqa: N802
        self, request: admin_pb2.ReadAuditTableRequest, context: Any
    ) -> AsyncIterator[admin_pb2.AuditEvents]:
        """Search the audit trail of all routers and admins."""
        assert self._audit_search is not None, "every admin process has one"
        async with aclosing(self._audit_search.read(request, context)) as pages:
            async for page in pages:
                yield page

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    async def _view_with(self, table_name: str, context: Any) -> CatalogView:
        """Return the catalog's view. Abort the call if `table_name` is given and unknown."""
        view = self._catalog.view
        if table_name and table_name not in view.tables:
            await context.abort(grpc.StatusCode.NOT_FOUND, f"there is no table {table_name}")
        return view

    async def _view_with_own(self, table_name: str, context: Any, remedy: str) -> CatalogView:
        """Do as `_view_with`, and also abort the call if the stretch cluster has the table's items."""
        view = await self._view_with(table_name, context)
        if table_name and view.tables[table_name].is_remote:
            reason = f"{table_name} is a strong table: {remedy}"
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, reason)
        return view


@asynccontextmanager
async def _refusals(context: Any) -> AsyncIterator[None]:
    """Abort the call with the message of a refused operation on regions."""
    try:
        yield
    except UnknownRegion as error:
        await context.abort(grpc.StatusCode.NOT_FOUND, str(error))
    except (RegionRefused, OrderRefused) as error:
        await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
    except CatalogUnavailable as error:
        await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")


class AdminServer:
    """The gRPC server of an admin, with health and reflection."""

    def __init__(
        self, api: AdminApi, server: grpc.aio.Server, is_ready: Callable[[], bool] = lambda: True
    ) -> None:
        """Create, not yet listening."""
        self._server = server
        self._port = GrpcPort(server, 0)  # until it is bound
        self._health = Health(SERVICE, is_ready)
        if api.access is not None:
            api.access.gate.add_service(api, self._server)
        else:
            admin_pb2_grpc.add_AdminServiceServicer_to_server(api, self._server)  # type: ignore[no-untyped-call]
        health_pb2_grpc.add_HealthServicer_to_server(self._health, self._server)
        names = (SERVICE, health.SERVICE_NAME, reflection.SERVICE_NAME)
        reflection.enable_server_reflection(names, self._server)

    async def start(self, address: str, bind: BindGrpc = bind_plain) -> int:
        """Listen on `host:port`; returns the port.

        Raises:
            OSError: The address cannot be listened on.
        """
        try:
            self._port = bind(self._server, address)
        except RuntimeError as error:
            raise OSError(f"cannot listen on {address}: {error}") from error
        await self._port.start()
        return self._port.number

    async def stop(self, grace_s: float) -> None:
        """Refuse new calls, let running ones end."""
        self._health.is_stopping = True
        await self._port.stop(grace_s)
