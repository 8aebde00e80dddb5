"""Advances the horizon of each global table: the time up to which its members may forget deletions.

A deletion is needed while any member may still have the item. So the horizon stays behind the time up to which all
members prove to be complete. It also stays a retention period behind the present, because a copy of a region from
before the horizon cannot rejoin. Each region moves it for its own deletions, and the others hear of that as of any
shared setting.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.features import AdminContext
from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.global_tables.members import State, members_of
from catalog.global_tables.repairs import (
    WAIVED_FROM,
    epoch_of,
    horizon_us,
    with_horizon,
    with_repair_requested,
)
from catalog.jobs import change_jobs
from catalog.regions import Replication
from catalog.rows import TableRow
from proto.replication_pb2 import Proof
from runtime.cluster.catalog import WriteConflict, insert, update
from runtime.cluster.proofs import read_proof

INTERVAL_S: Final = 60.0
ASK_TIMEOUT_S: Final = 5.0
MARGIN_US: Final = 600_000_000
"""How far the horizon stays behind the proofs: the clocks of a region's nodes differ, and calls take time."""
STEPS_PER_RETENTION: Final = 8
"""The horizon moves at most this often in a retention period. Each move costs a scan of the table's deletions."""


def provers(replication: Replication) -> list[str]:
    """Return the regions whose proofs the horizon needs, this one too; none if it cannot move now.

    A stale replica does not count, because nobody takes its items.
    """
    members = members_of(replication)
    counted = {r: m for r, m in members.items() if not m.has_ended and m.state != State.STALE}
    can_prove = all(each.is_source and each.can_repair for each in counted.values())
    are_known = members.keys() >= set(replication.peers)
    return sorted(counted) if can_prove and are_known and replication.region in counted else []


def complete_everywhere_us(replication: Replication, proofs: Mapping[str, Proof]) -> int:
    """Return the time up to which all members have all deletions, by the slowest clock; 0 if that is not proven.

    Only the ages of the proofs are compared, so the result holds however the regions' clocks differ.
    """
    needed = [proofs.get(region, Proof()) for region in provers(replication)]
    epoch = epoch_of(replication)
    if not needed or not all(p.is_current and p.epoch == epoch and p.complete_us for p in needed):
        return 0
    age_us = max(0, *(each.now_us - each.complete_us for each in needed))
    return min(each.now_us for each in needed) - age_us


def next_horizon_us(present_us: int, own: Proof, complete_us: int, retention_us: int) -> int:
    """Return where the horizon belongs if all members are complete up to `complete_us`; 0 if it stays."""
    safe_us = complete_us - MARGIN_US
    if own.deletion_fullness >= WAIVED_FROM:
        retention_us = 0
    due_us = min(safe_us, own.now_us - retention_us)
    step_us = max(retention_us // STEPS_PER_RETENTION, MARGIN_US // 2)
    if not 0 < own.oldest_deletion_us <= due_us or due_us < present_us + step_us:
        due_us = 0
    # Data from before the migration has forgotten deletions without a horizon. It must cover that at once, or an
    # old copy could bring items back.
    # The horizon is stored in milliseconds, so this is rounded up.
    forgotten_us = -(-own.forgotten_us // 1000) * 1000
    if own.is_forgotten_unknown and not present_us:
        forgotten_us = safe_us
    return max(due_us, forgotten_us if present_us < forgotten_us <= safe_us else 0)


def advanced(table: TableRow, proofs: Mapping[str, Proof], retention_us: int) -> TableRow:
    """Return a table, in the same version, with a later horizon or a request for the repair that allows one. Pure.

    The result is the table itself if neither is due. `proofs` are by region.
    """
    replication = table.replication
    assert replication is not None, "it is a global table"
    if not (complete_us := complete_everywhere_us(replication, proofs)):
        return table  # nor is a repair requested: one is due already, and a new epoch would need another
    own, present_us = proofs[replication.region], horizon_us(replication)
    if upto_us := next_horizon_us(present_us, own, complete_us, retention_us):
        return with_horizon(table, upto_us // 1000)
    are_old = min(each.now_us for each in proofs.values()) - complete_us >= MARGIN_US
    if own.deletion_fullness >= WAIVED_FROM and own.oldest_deletion_us > present_us and are_old:
        now_ms = own.now_us // 1000
        return with_repair_requested(table, f"deletions need space at {now_ms}", now_ms)
    return table


class HorizonReconciler(Reconciler):
    """Gathers the members' proofs for each global table that has deletions to forget, and writes what follows."""

    name = "deletion_horizon"

    def __init__(self, context: AdminContext, retention_s: float) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._context, self._catalog = context, context.catalog
        self._retention_us = int(retention_s * 1_000_000)

        def handle(old: TableRow | None, new: TableRow | None) -> None:
            if new is not None and new.replication and not (old and old.replication):
                self.schedule.wake()

        context.catalog.watch(TableRow, handle)

    @property
    def has_work(self) -> bool:
        """Whether there is a global table."""
        return any(each.replication for each in self._catalog.view.tables.values())

    async def reconcile(self) -> None:
        """Visit all global tables side by side, so that a silent region delays only its own."""
        tables = [each for each in self._catalog.view.tables.values() if each.replication]
        await asyncio.gather(*map(self._visit, tables))

    async def _visit(self, table: TableRow) -> None:
        with suppress(NotYet, WriteConflict):
            changed = advanced(table, await self._proofs(table), self._retention_us)
            now_ms = int(self._context.platform.deletion_clock() * 1000)
            if changed is not table and now_ms:
                # The row's version makes this fail if the members have changed since the proofs were asked for.
                changed = replace(changed, version=table.version + 1)
                jobs = change_jobs(table, changed, now_ms)
                await self._catalog.write([update(changed), *map(insert, jobs)])

    async def _proofs(self, table: TableRow) -> dict[str, Proof]:
        """Return the members' proofs; none if even the best would not move the horizon. Raises `NotYet`."""
        context, replication = self._context, table.replication
        assert replication is not None, "it is a global table"
        regions, now_us = provers(replication), int(context.platform.deletion_clock() * 1_000_000)
        if not (regions and now_us and table.serves_items):
            return {}
        own = await read_proof(context.client, self._catalog.view, table, now_us)
        if not next_horizon_us(horizon_us(replication), own, now_us, self._retention_us):
            return {}
        proofs = {replication.region: own}
        for region in regions:
            if region not in proofs:
                proofs[region] = await context.peers.prove(region, table, ASK_TIMEOUT_S)
        return proofs
