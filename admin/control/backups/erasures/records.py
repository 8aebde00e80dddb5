"""Keeps the records of erasures in the catalog and in the backup store, so that either can be lost or set back."""

import logging
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.backups.store_prefix import StorePrefix
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.rows import Moment
from catalog.erasures.rows import ErasureRow, combined, rows_prefix
from runtime.archive.erasures import (
    erasure_key,
    newest_keys,
    read_erasure,
    read_erasures,
    write_erasure,
)
from runtime.archive.formats import Damaged, erasures_prefix, store_prefix_in
from runtime.archive.identity import watch_identity
from runtime.cluster.catalog import CatalogClient, WritePlan, insert, update
from runtime.objects.store import StoreError

log = logging.getLogger(__name__)

INTERVAL_S: Final = 3600.0
"""Seconds between runs that no change has caused. They only find copies that somebody has removed or damaged."""
RETRY_S: Final = (1.0, 5.0, 30.0)
WRITE_ATTEMPTS: Final = 5


class ErasureRecords(Reconciler):
    """The reconciler that gives each side the records that only the other has."""

    name = "records of erasures"

    def __init__(self, catalog: CatalogClient, prefix: StorePrefix) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self._catalog = catalog
        self._prefix = prefix
        self._read: dict[str, tuple[str, ErasureRow]] = {}  # by key: a copy's ETag and content
        self._learnt: set[str] = set()  # the keys of the copies that the catalog has been given
        catalog.watch(ErasureRow, self.schedule.wake)
        watch_identity(catalog, self.schedule.wake)

    async def publish(self, row: ErasureRow) -> None:
        """Return once the store, if there is one, has a record. Raises `StoreError` and `Damaged`."""
        if self._prefix.given is not None:
            await write_erasure(self._prefix.store, self._prefix.folder, row)

    async def adopt(self, moment: Moment, table_name: str) -> None:
        """Make the records of a table this cluster's own, if the moment is another cluster's.

        Raises `StoreError`, `Damaged`, `CatalogUnavailable` and `WriteConflict`.
        """
        source = store_prefix_in(moment.backup or moment.folder)
        if source and source != self._prefix.folder:
            for row in await read_erasures(self._prefix.store, source, table_name, 0):
                await self._learn(row)

    async def reconcile(self) -> None:
        """Compare the two sides."""
        if self._prefix.given is None:
            return
        if self._prefix.why_not:
            self.schedule.run_again()
            return
        try:
            await self._compare()
        except (StoreError, Damaged) as error:
            self.schedule.run_again()
            log.warning("the records of erasures are not copied", extra={"reason": str(error)})

    async def _compare(self) -> None:
        store, prefix = self._prefix.store, self._prefix.folder
        rows = {
            erasure_key(prefix, row): row for row in self._catalog.view.rows(ErasureRow).values()
        }
        etags = {each.key: each.etag async for each in store.objects(erasures_prefix(prefix))}
        for key, row in rows.items():
            if key in etags and self._read.get(key) != (etags[key], row):
                with suppress(Damaged):
                    self._read[key] = etags[key], await read_erasure(store, key)
            if self._read.get(key) != (etags.get(key), row):
                await self.publish(row)
        if etags.keys() - rows.keys():
            newest = set(await newest_keys(store, erasures_prefix(prefix)))
            # After a set-back, only an older copy may know when the erasure first ended.
            for key in sorted(etags.keys() - rows.keys(), reverse=True):
                if key not in newest and key in self._learnt:
                    continue
                try:
                    await self._learn(await read_erasure(store, key))
                except Damaged:
                    if key in newest:
                        raise
                self._learnt.add(key)

    async def _learn(self, row: ErasureRow) -> None:
        """Enter a record into the catalog, or add what it knows to the one that is there."""

        async def plan() -> WritePlan[None]:
            name = rows_prefix(row.table_name) + row.erasure_id
            known = await self._catalog.fetch(ErasureRow, name)
            if known is None:
                return [insert(replace(row, version=1))], None
            both = combined(known, row)
            return [update(replace(both, version=known.version + 1))] if both != known else [], None

        await self._catalog.change(plan, WRITE_ATTEMPTS)
