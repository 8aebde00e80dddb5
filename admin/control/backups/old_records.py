"""Removes the expired rows of exports, imports, bulk puts and client tokens, and their objects in the store."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, TypeVar

import msgspec

from admin.control.backups.bulk_puts.notes import Notes, noted_operations
from admin.control.backups.imports.error_lists import ErrorLists
from admin.control.backups.store_prefix import StorePrefix
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.bucket_jobs import RECORD_LIFE_MS, RECORDS_BYTES_MAX, RECORDS_MAX
from catalog.backups.bulk_puts import BulkRow
from catalog.backups.exports import ExportRow
from catalog.backups.imports import ImportRow
from catalog.backups.request_tokens import TokenRow
from catalog.row_kinds import Row
from runtime.cluster.catalog import CatalogClient, remove
from runtime.objects.store import StoreUnavailable

INTERVAL_S: Final = 600.0
"""Seconds between runs. Records are kept for hours or days, so ten more minutes do no harm."""
ROWS_PER_WRITE: Final = 25

_RecordT = TypeVar("_RecordT", ExportRow, ImportRow, BulkRow)


class OldRecords(Reconciler):
    """The reconciler that removes expired records."""

    name = "old_records"

    def __init__(
        self, catalog: CatalogClient, prefix: StorePrefix, deletion_clock: Callable[[], float]
    ) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._deletion_clock = deletion_clock
        self._prefix = prefix

    async def reconcile(self) -> None:
        """Remove the records that have expired."""
        view, now_ms = self._catalog.view, int(self._deletion_clock() * 1000)
        if not now_ms:
            self.schedule.postpone()  # deletions are paused
            return
        if view.rows(BulkRow):
            with suppress(StoreUnavailable):
                await self._sweep_notes()
        due: list[Row] = [row for row in view.rows(TokenRow).values() if row.expires_ms <= now_ms]
        due += _over(view.rows(ExportRow).values(), now_ms)
        due += _over(view.rows(BulkRow).values(), now_ms)
        with suppress(StoreUnavailable):
            for row in _over(view.rows(ImportRow).values(), now_ms):
                if row.status == "FAILED":
                    await ErrorLists(self._prefix).delete(row.import_id)
                due.append(row)
        for at in range(0, len(due), ROWS_PER_WRITE):
            await self._catalog.write([remove(row) for row in due[at : at + ROWS_PER_WRITE]])

    async def _sweep_notes(self) -> None:
        for operation_id in await noted_operations(self._prefix):
            row = await self._catalog.fetch(BulkRow, operation_id)
            if row is None or row.ended_ms:
                await Notes(self._prefix, operation_id).delete()


def _over(rows: Iterable[_RecordT], now_ms: int) -> list[_RecordT]:
    ended = [row for row in rows if row.status not in ("IN_PROGRESS", "CANCELLING")]
    ended.sort(key=lambda row: row.ended_ms, reverse=True)
    size_bytes = 0
    for place, row in enumerate(ended):
        size_bytes += len(msgspec.json.encode(row))
        is_beyond_limits = place >= RECORDS_MAX or size_bytes > RECORDS_BYTES_MAX
        if is_beyond_limits or row.ended_ms + RECORD_LIFE_MS <= now_ms:
            return ended[place:]
    return []
