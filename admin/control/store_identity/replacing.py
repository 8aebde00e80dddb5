"""Answers `quorate replace-store`: makes the admin's store the cluster's, and gives up the backups that it lacks.

The marker is noted first. The former store is away from then on, so nothing in it is ever deleted. A call that is
cut off can be repeated.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

import grpc

from admin.control.cluster_backups.backup_jobs import BackupJobs
from admin.control.cluster_backups.context import NotFound, Refused
from admin.control.cluster_backups.stored import manifest_key
from admin.control.encryption.landmarks import Landmark, is_shown, landmarks
from admin.control.store_identity.keeper import StoreKeeper
from catalog.backups.rows import ArchiveRow, BackupRow, row_name
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.rows import BACKUP_STORE, SettingRow
from proto import admin_pb2
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    WriteConflict,
    WritePlan,
    update,
)
from runtime.objects.store import StoreError

ATTEMPTS_MAX: Final = 10
LOOKS_AT_ONCE: Final = 8
"""Concurrent looks for backups. Each takes the store's latency, which overlaps."""
NAMES_MAX: Final = 1000
"""Maximum names of losses in an answer, which must fit into one message."""


@dataclass(frozen=True, slots=True)
class StoreReplacement:
    """Replaces the store for one admin. `keeper` is None if that has no store."""

    catalog: CatalogClient
    keeper: StoreKeeper | None
    cluster_backups: BackupJobs

    async def replace(
        self, request: admin_pb2.ReplaceBackupStoreRequest, context: Any
    ) -> admin_pb2.ReplaceBackupStoreResponse:
        """Replace the store, unless that loses something without consent. A failure aborts the gRPC call."""
        answer = admin_pb2.ReplaceBackupStoreResponse()
        try:
            if self.keeper is None:
                raise Refused("this admin has no --backup-store")
            losses = await self._losses(self.keeper)
            answer.place, answer.lacking_count = self.keeper.place, len(losses)
            answer.lacking.extend(mark.name for mark, _ in losses[:NAMES_MAX])
            if request.gives_up_backups or not losses:
                await self.keeper.take()
                for mark, row in losses:
                    await self._give_up(mark, row)
                answer.is_replaced = True
        except Refused as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        except StoreError as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"the store: {error}")
        except (CatalogUnavailable, WriteConflict) as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
        return answer

    async def _losses(
        self, keeper: StoreKeeper
    ) -> list[tuple[Landmark, ClusterBackupRow | BackupRow | ArchiveRow]]:
        """Return the backups and recovery windows that the store lacks. A cluster backup stands for its tables'."""
        await self.catalog.fetch(SettingRow, BACKUP_STORE)
        await self.catalog.catch_up()
        view, turns = self.catalog.view, asyncio.Semaphore(LOOKS_AT_ONCE)
        rows: dict[str, ClusterBackupRow | BackupRow | ArchiveRow] = {}
        for whole in view.rows(ClusterBackupRow).values():
            rows[manifest_key(whole.home, whole.backup_id)] = whole
        for backup in view.rows(BackupRow).values():
            if not backup.cluster_backup:
                rows[backup.manifest] = backup
        for archive in view.rows(ArchiveRow).values():
            if archive.period_days:
                rows.update((f"{window.folder}/bases/", archive) for window in archive.windows)

        async def is_there(mark: Landmark) -> bool:
            async with turns:
                return await is_shown(keeper.unguarded, mark)

        marks = [each for each in landmarks(view) if each.place in rows]
        found = await asyncio.gather(*map(is_there, marks))
        # What has expired meanwhile may be missing for that reason.
        current = set(landmarks(view))
        return [
            (mark, rows[mark.place])
            for mark, is_found in zip(marks, found, strict=True)
            if not is_found and mark in current
        ]

    async def _give_up(
        self, mark: Landmark, row: ClusterBackupRow | BackupRow | ArchiveRow
    ) -> None:
        async def plan() -> WritePlan[None]:
            if isinstance(row, BackupRow):
                backup = await self.catalog.fetch(BackupRow, row.backup_id)
                if backup is None:
                    return [], None
                return [update(replace(backup, status="DELETED", version=backup.version + 1))], None
            assert isinstance(row, ArchiveRow), "a cluster backup is deleted by its service"
            archive = await self.catalog.fetch(ArchiveRow, row_name(row.table_id))
            if archive is None:
                return [], None
            # The acting admin opens a new window for a table whose row lacks the open one.
            kept = tuple(w for w in archive.windows if not mark.place.startswith(f"{w.folder}/"))
            return [update(replace(archive, windows=kept, version=archive.version + 1))], None

        if isinstance(row, ClusterBackupRow):
            with suppress(NotFound):
                await self.cluster_backups.delete(row.backup_id)
        else:
            await self.catalog.change(plan, ATTEMPTS_MAX)
