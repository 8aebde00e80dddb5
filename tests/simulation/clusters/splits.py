"""Partitions that are split while clients work and faults happen, by the jobs that the control plane leaves.

Often somebody dies in the very moment of a split, or soon after it, with many writes under way: what a node's log
has is done again, what waited there is asked again. Or the leader that is about to propose the split is cut off, so
that it may be lost. Writes that the old partition did come again to the new one (`clusters.retries`).

In the end, when nothing is wrong anywhere, one more partition is split: whoever has its upper part then is led at
once.
"""

from collections.abc import Callable
from dataclasses import dataclass

import storagenode.serving.splitting
from admin.control.splits.split_jobs import leave_split
from catalog.rows import PartitionRow
from raft.group import GroupId
from runtime.cluster.catalog import CatalogUnavailable
from storagenode.replicas.replica import Replica
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.clients import Clients
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.processes import SETTINGS, AdminProcess
from tests.simulation.clusters.retries import Retries
from tests.simulation.clusters.walks import TABLE
from tests.simulation.parts import Part, spawn

SPLITS_MAX = 8
POLL_S = 0.002
CROWD = 25
CROWD_S = 0.5
"""About so long after its job is left a partition is split."""
PREPARED_S = storagenode.serving.splitting.SETTLE_S - 0.03
"""From the count of what goes to just before the split."""
HELD_UP_S = 0.08
CALM_SPLIT_S = 10.0
LED_WITHIN_S = SETTINGS.election_min_s / (1 + 2 * AdminProcess.DRIFT)
"""Who is led later than that behind a split has waited for an election timeout."""


@dataclass(slots=True)
class _Plan:
    """What is to happen about a split.

    Attributes:
        row: The partition.
        count: How often it was split before.
        until: When the split is given up.
        is_struck: Whether somebody dies behind it.
        is_cut_off: Whether its leader is cut off when it proposes the split.
        is_followed: Whether all followers hear of the split in time.
        is_prepared: Whether what goes is being counted, or has been.
    """

    row: PartitionRow
    count: int
    until: float
    is_struck: bool
    is_cut_off: bool = False
    is_followed: bool = True
    is_prepared: bool = False


class Splits(Part):
    """Leaves a job every now and then, through whichever admin knows the catalog."""

    def __init__(self, cluster: Cluster, fate: Fate, clients: Clients) -> None:
        self._cluster = cluster
        self._clients = clients
        self._fate = fate
        self._world = cluster.world
        self._retries = Retries(cluster)
        self._left = cluster.world.rng.choice((0, 2, 4, SPLITS_MAX, SPLITS_MAX))
        self._strikes = cluster.world.rng.choice((0, 0.3, 0.7))

    def begin(self) -> None:
        """Leave jobs until told to end."""
        if self.is_on and self._left > 0:
            self._leave()
            self._world.after(0.1 + self._world.rng.expovariate(2.5), self.begin)

    def split_sources(self) -> None:
        """An index is about to be filled: split what it is filled from."""
        if self.is_on:
            self._world.after(0.8 * self._world.rng.random(), self._leave, True)

    def _leave(self, of_table: bool = False) -> None:
        """Have some partition split, or one of the clients' table, and something happen then."""
        rng = self._world.rng
        admin = rng.choice(self._cluster.admins)
        if not admin.is_running:
            return
        view = admin.product.catalog.view
        rows = sorted(view.groups(), key=lambda row: row.group)
        if of_table:
            table = view.tables.get(TABLE)
            rows = [
                row for row in rows if table and row.table_id == table.table_id and not row.index
            ]
        if not rows:
            return
        full = [row for row in rows if self._has_items(row.group)]
        row: PartitionRow = rng.choice(full if full and rng.random() < 0.8 else rows)
        self._ask(admin, row, lambda: self._begin(row))

    def split_any(self) -> None:
        """Ask for the split of some partition that has items, with no fault of its own."""
        rng, admin = self._world.rng, self._cluster.admins[0]
        if admin.is_running:
            rows = [
                row for row in admin.product.catalog.view.groups() if self._has_items(row.group)
            ]
            if rows:
                self._ask(admin, rng.choice(rows), lambda: None)

    def _begin(self, row: PartitionRow) -> None:
        """A partition is going to be split."""
        rng = self._world.rng
        self._left -= 1
        is_struck = rng.random() < self._strikes
        if is_struck:
            self._clients.crowd(CROWD, CROWD_S)
        plan = _Plan(row, self._count(row.group), self._world.now + 5.0, is_struck)
        plan.is_cut_off = is_struck and rng.random() < 0.2
        plan.is_followed = not is_struck or rng.random() < 0.5
        self._await(plan)

    def _ask(self, admin: AdminProcess, row: PartitionRow, then: Callable[[], None]) -> None:
        """Leave the job; `then` hears that it is there."""
        world, catalog = self._world, admin.product.catalog

        async def ask() -> None:
            try:
                is_left = bool(await leave_split(catalog, row, 0, reason="test"))
            except CatalogUnavailable:
                is_left = False
            world.log("SPLIT", row.group, is_left)
            world.stats["splits asked for" if is_left else "splits not asked for"] += 1
            if is_left:
                then()

        spawn(admin, ask)

    def _replicas(self, group: int) -> list[Replica]:
        found = (node.replicas.get(GroupId(group)) for node in self._cluster.nodes)
        return [replica for replica in found if replica is not None]

    def _has_items(self, group: int) -> bool:
        """Whether there is something to divide."""
        return any(replica.item_count > 1 for replica in self._replicas(group))

    def _count(self, group: int) -> int:
        """How often a partition was split, by what some replica of it has done."""
        return max((len(replica.past_splits) for replica in self._replicas(group)), default=0)

    def _await(self, plan: _Plan) -> None:
        """Look for the moments in which what goes is counted, and in which the first replica does the split."""
        group = plan.row.group
        if self._count(group) > plan.count:
            self._split(plan)
            return
        if not plan.is_prepared and any(
            replica.status.is_leading and replica.splitting.tally is not None
            for replica in self._replicas(group)
        ):
            plan.is_prepared = True
            if plan.is_cut_off:
                self._world.after(storagenode.serving.splitting.SETTLE_S, self._cut_off, group)
            elif not plan.is_followed:
                self._world.after(PREPARED_S, self._leave_behind, group)
        if self._world.now < plan.until and self.is_on:
            self._world.after(POLL_S, self._await, plan)

    def _cut_off(self, group: int) -> None:
        """The leader proposes the split in the next moments, and nobody hears of it."""
        if self.is_on:
            self._world.stats["splits cut off"] += 1
            if any(
                each.status.is_leading and each.splitting.tally is not None
                for each in self._replicas(group)
            ):
                took_effect("a leader was cut off amid its split")
            self._fate.cut_off(group)

    def _leave_behind(self, group: int) -> None:
        """A follower hears of the last writes and of the split at once, while it is asked for what it lacks; or so
        late that it gets a snapshot from behind the split.
        """
        if self.is_on:
            self._clients.crowd(CROWD, HELD_UP_S)
            if self._world.rng.random() < 0.6:
                self._fate.hold_up(group, HELD_UP_S * (0.5 + self._world.rng.random()))
            else:
                self._fate.end_follower(group)

    def _split(self, plan: _Plan) -> None:
        group = plan.row.group
        newest = max(self._replicas(group), key=lambda replica: len(replica.past_splits))
        self._retries.send(group, newest.past_splits[-1].child)
        if not plan.is_followed and any(
            len(each.past_splits) <= plan.count for each in self._replicas(group)
        ):
            took_effect("a follower that was held up lagged behind a split")
        if plan.is_struck:
            self._clients.crowd(CROWD, CROWD_S)
            # (Who feeds an index hears of its split from the catalog.)
            if self._world.rng.random() < (0.6 if plan.row.index else 0.2):
                self._fate.end_admins()
            else:
                self._fate.strike(group)

    # the end

    def split_in_calm(self) -> None:
        """Split a partition while nothing is wrong: nobody has to wait for an election timeout."""
        world = self._world
        admins = self._cluster.admins
        world.run(world.now + CALM_SPLIT_S, lambda: any(admin.is_running for admin in admins))
        admin = next(admin for admin in admins if admin.is_running)
        rows = [row for row in admin.product.catalog.view.groups() if self._has_items(row.group)]
        if not rows:
            return
        row = world.rng.choice(sorted(rows, key=lambda row: row.group))
        count = self._count(row.group)
        self._ask(admin, row, lambda: None)

        def is_split() -> bool:
            return any(
                replica.status.is_leading and len(replica.past_splits) > count
                for replica in self._replicas(row.group)
            )

        if not world.run(world.now + CALM_SPLIT_S, is_split):
            return  # it has one item, say
        child = (
            max(self._replicas(row.group), key=lambda r: len(r.past_splits)).past_splits[-1].child
        )

        def is_led() -> bool:
            return any(replica.status.is_leading for replica in self._replicas(child.group))

        world.stats["calm splits"] += 1
        # Between sites, the two rounds of votes take a good part of an election timeout themselves.
        voting_s = 2 * self._cluster.nodes[0].round_trip_ms / 1000
        if not world.run(world.now + LED_WITHIN_S + voting_s, is_led):
            world.violate("led-late", (row.group, child.group))
