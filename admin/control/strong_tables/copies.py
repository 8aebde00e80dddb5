"""Puts the strong tables of a stretch cluster into quarantine when it starts as a copy of its data directories.

The copy may be older than the regions' streams and conversions. Routers refuse its tables until this is done.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.tables.partitions import PartitionLifecycle
from catalog.jobs import rules_job
from catalog.rows import JobRow, SettingRow
from catalog.stretch import Quarantine
from catalog.strong_tables.quarantine import (
    IDENTITY,
    confirmers,
    identity_setting,
    is_new_copy,
    release_job,
    with_quarantine,
)
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import CatalogClient, insert, update

log = logging.getLogger(__name__)

INTERVAL_S: Final = 0.5
"""Seconds between attempts. None is made after one has succeeded."""


class CopyQuarantine(Reconciler):
    """Keeps the stretch cluster's id in its catalog, and acts when that is another one."""

    name = "stretch_identity"

    def __init__(
        self,
        catalog: CatalogClient,
        partitions: PartitionLifecycle,
        cluster_id: Callable[[], str],
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._partitions = partitions
        self._cluster_id = cluster_id
        self._wall_clock = wall_clock

    @property
    def has_work(self) -> bool:
        """Whether the id is still to be stored."""
        settings = self._catalog.view.settings
        return IDENTITY not in settings or is_new_copy(self._cluster_id(), settings)

    async def reconcile(self) -> None:
        """Begin the quarantines if the cluster is a new copy, and then store its id."""
        if not (cluster_id := self._cluster_id()):
            return
        stored = await self._catalog.fetch(SettingRow, IDENTITY)
        if stored is None:
            await self._catalog.write([insert(identity_setting(cluster_id, 1))])
        elif is_new_copy(cluster_id, {IDENTITY: stored}):
            try:
                for table in await self._catalog.fetch_all(TableDescription):
                    if table.strong and table.status != "DELETING" and confirmers(table):
                        await self._begin(table)
            except NotYet as error:
                log.info("a copy cannot begin its quarantine yet", extra={"reason": str(error)})
                return
            await self._catalog.write([update(identity_setting(cluster_id, stored.version + 1))])
            log.warning("this stretch cluster is a copy; its tables wait for their regions")

    async def _begin(self, table: TableDescription) -> None:
        now_ms = int(self._wall_clock() * 1000)
        quarantine = replace(table.quarantine or Quarantine(), unconfirmed=confirmers(table))
        table = with_quarantine(table, quarantine)
        # The feeds will use positions again that their readers have passed. These go back only for a new shard,
        # so all open shards are closed behind the fence, and the row's own rules open the next ones.
        assert table.strong is not None, "it is a stretch row"
        members = tuple(replace(each, streams=()) for each in table.strong.members)
        await self._partitions.configure(
            replace(table, strong=replace(table.strong, members=members))
        )
        table = replace(with_quarantine(table, quarantine), version=table.version + 1)
        writes = [update(table), insert(rules_job(table, now_ms))]
        release = release_job(table, now_ms)
        if await self._catalog.fetch(JobRow, release.job_id) is None:
            writes.append(insert(release))
        await self._catalog.write(writes)
