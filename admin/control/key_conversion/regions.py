"""The part of a key conversion that concerns a table's other regions.

Each region converts its own replica, when the shared settings of `catalog.global_tables.key_secrets` ask for it.
"""

import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final
from uuid import UUID

from admin.control.key_conversion.requests import starting_writes, why_no_copy
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.global_tables.disassociation import with_protection_kept
from catalog.global_tables.key_secrets import (
    Inheritance,
    committed_replica,
    wanted_secret,
)
from catalog.jobs import replication_job, sharing_job
from catalog.rows import NEXT_TABLE_ID, SettingRow
from catalog.tables.table_descriptions import TableDescription
from proto.wire.copy_messages import CopyReport
from runtime.cluster.catalog import CatalogClient, RowWrite, WriteConflict, insert

log = logging.getLogger(__name__)

INTERVAL_S: Final = 3.0
"""Seconds between two attempts to begin a conversion that must wait, as for a KMS key."""
_UUID_BYTES: Final = 16


class ReplicaConversions(Reconciler):
    """The reconciler that begins the conversion of each replica whose keys are not the agreed ones."""

    name = "replica_keys"

    def __init__(
        self,
        catalog: CatalogClient,
        wall_clock: Callable[[], float],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, settle_s=0.0)
        self._catalog, self._wall_clock, self._random_bytes = catalog, wall_clock, random_bytes

        def handle(_old: TableDescription | None, new: TableDescription | None) -> None:
            if new is not None and _is_due(new):
                self.schedule.wake()

        catalog.watch(TableDescription, handle)

    @property
    def has_work(self) -> bool:
        """Whether a replica lacks its job."""
        return any(map(_is_due, self._catalog.view.tables.values()))

    async def reconcile(self) -> None:
        """Begin the conversions that can begin."""
        view = self._catalog.view
        for table in [each for each in view.tables.values() if _is_due(each)]:
            secret = wanted_secret(table)
            if secret is None or why_no_copy(table):
                continue
            counter = await self._catalog.fetch(SettingRow, NEXT_TABLE_ID)
            uuid = str(UUID(bytes=self._random_bytes(_UUID_BYTES), version=4))
            now_ms = int(self._wall_clock() * 1000)
            with suppress(WriteConflict):
                await self._catalog.write(
                    starting_writes(view, table, counter, uuid=uuid, secret=secret, now_ms=now_ms)
                )
                log.info("a replica's keys are being converted", extra={"table": table.name})


def _is_due(table: TableDescription) -> bool:
    return table.serves_items and not table.converts_to and wanted_secret(table) is not None


def at_commit_point(
    table: TableDescription, copy: TableDescription, reports: Collection[CopyReport], now_ms: int
) -> tuple[TableDescription, list[RowWrite]]:
    """Return the row whose settings the copy takes, and the jobs that tell the other regions.

    Args:
        table: The fenced replica as it is stored.
        copy: Its copy.
        reports: Of its partitions, behind the fence.
        now_ms: Wall clock.
    """
    repairs = [each.repairs for each in reports]
    inheritance = Inheritance(
        min(each.complete_us or each.floor_us or table.created_ms * 1000 for each in repairs),
        all(each.is_whole for each in repairs),
        any(each.awaits_items for each in repairs),
    )
    committed = committed_replica(
        with_protection_kept(table, copy.uuid, now_ms), copy, inheritance, now_ms
    )
    moved = replace(table, table_id=copy.table_id)
    return committed, [insert(replication_job(moved, now_ms)), insert(sharing_job(moved, now_ms))]
