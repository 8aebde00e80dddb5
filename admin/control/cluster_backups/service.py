"""The methods of the admin service behind `quorate backup`, `quorate restore` and `quorate backups`."""

from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Any

import grpc

from admin.control.cluster_backups import listings
from admin.control.cluster_backups.composition import ClusterBackups
from admin.control.cluster_backups.context import Malformed, NotFound, Refused
from admin.control.cluster_backups.holdings import find_store_prefix, holdings_of
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from proto import admin_pb2
from runtime.access.secret_cipher import KeyringLocked
from runtime.archive.formats import Damaged
from runtime.archive.listing import store_prefixes
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict
from runtime.history.table import HistoryUnavailable
from runtime.objects.store import StoreError


class BackupMethods:
    """A part of `AdminApi`, which sets `cluster_backups`. A method that fails aborts its gRPC call."""

    cluster_backups: ClusterBackups

    async def BackUpCluster(  # noqa: N802  # the names of gRPC methods are the schema's
        self, request: admin_pb2.BackUpClusterRequest, context: Any
    ) -> admin_pb2.ClusterBackup:
        """Begin a backup of everything."""
        async with _refusals(context):
            row = await self.cluster_backups.backups.begin(request.name)
        return self._shown(row)

    async def DeleteClusterBackup(  # noqa: N802
        self, request: admin_pb2.DeleteClusterBackupRequest, context: Any
    ) -> admin_pb2.ClusterBackup:
        """Begin to delete a cluster backup."""
        async with _refusals(context):
            row = await self.cluster_backups.backups.delete(
                request.backup, request.max_items, only_checks=request.only_checks
            )
        return self._shown(row)

    async def RestoreCluster(  # noqa: N802
        self, request: admin_pb2.RestoreClusterRequest, context: Any
    ) -> AsyncIterator[admin_pb2.BackupListing]:
        """Begin to restore a cluster into this one."""
        async with _refusals(context):
            planned = await self.cluster_backups.planner.restore_cluster(request)
        view = self.cluster_backups.context.catalog.view
        for part in listings.in_parts(listings.restore_listing(view, *planned)):
            yield part

    async def RestoreTable(  # noqa: N802
        self, request: admin_pb2.RestoreTableRequest, context: Any
    ) -> AsyncIterator[admin_pb2.BackupListing]:
        """Begin to restore one table."""
        async with _refusals(context):
            planned = await self.cluster_backups.planner.restore_table(request)
        yield listings.restore_listing(self.cluster_backups.context.catalog.view, *planned)

    async def ListBackups(  # noqa: N802
        self, request: admin_pb2.ListBackupsRequest, context: Any
    ) -> AsyncIterator[admin_pb2.BackupListing]:
        """Say what can be restored, and how far backups and restores are."""
        async with _refusals(context):
            listing = await (
                self._one(request.only) if request.only else self._all(request.cluster)
            )
        for part in listings.in_parts(listing):
            yield part

    async def VerifyBackup(  # noqa: N802
        self, request: admin_pb2.VerifyBackupRequest, context: Any
    ) -> AsyncIterator[admin_pb2.Verified]:
        """Read all that a restore would read."""
        async with (
            _refusals(context),
            aclosing(self.cluster_backups.verifier.verify(request)) as results,
        ):
            async for result in results:
                yield result

    def _shown(self, row: ClusterBackupRow) -> admin_pb2.ClusterBackup:
        return next(listings.own_cluster_backups(self.cluster_backups.context.catalog.view, [row]))

    async def _one(self, row_id: str) -> admin_pb2.BackupListing:
        catalog = self.cluster_backups.context.catalog
        order = await catalog.fetch(RestoreOrderRow, row_id)
        backup = None if order else await catalog.fetch(ClusterBackupRow, row_id)
        await catalog.catch_up()  # the rows of its tables must not be older than its own
        if order is not None:
            return listings.restore_listing(catalog.view, order)
        if backup is None:
            raise NotFound(f"there is no cluster backup or restore {row_id} any more")
        return admin_pb2.BackupListing(cluster_backups=[self._shown(backup)])

    async def _all(self, cluster: str) -> admin_pb2.BackupListing:
        context = self.cluster_backups.context
        prefix = await find_store_prefix(context, cluster)
        if prefix == context.store_prefix:
            await context.catalog.catch_up()
            listing = listings.own_listing(context.catalog.view, context.now_ms())
        else:
            listing = listings.foreign_listing(await holdings_of(context, prefix), context.now_ms())
        listing.cluster = prefix
        try:
            listing.other_clusters.extend(
                each for each in await store_prefixes(context.store) if each != prefix
            )
        except (StoreError, Refused) as error:  # this is when the rest is needed most
            listing.problems.append(f"the store cannot be read: {error}")
        return listing


@asynccontextmanager
async def _refusals(context: Any) -> AsyncIterator[None]:
    try:
        yield
    except NotFound as error:
        await context.abort(grpc.StatusCode.NOT_FOUND, str(error))
    except Malformed as error:
        await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
    except (Refused, KeyringLocked) as error:
        await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
    except (Damaged, StoreError) as error:
        await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"the store: {error}")
    except (CatalogUnavailable, WriteConflict) as error:
        await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
    except HistoryUnavailable as error:
        await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
