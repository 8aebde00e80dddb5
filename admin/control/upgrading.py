"""Ends an upgrade: raises the cluster version (`catalog.cluster_version`) once no older process is left.

That takes two steps. First the storage nodes adopt the version: they store it, and refuse older processes. Only
then does the catalog get it. So no process uses a new format while an older one could still join and meet it.

Once one node has adopted the version there is no way back, and the rest waits for nothing. That also restores the
setting in a catalog that was set back. A node that is down meanwhile adopts the version when it registers.

A version below `OLDEST` waits for nothing either, because this admin writes the formats of that one in any case.
"""

import asyncio
import logging
from collections.abc import Mapping
from math import ceil
from typing import Final, TypeAlias

from admin.control.features import AdminContext, Feature
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes
from admin.control.placing.drains import disks_of
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.cluster_version import NEWEST, OLDEST, SETTING, Version, raised, version_in
from catalog.rows import NodeRow, SettingRow
from proto import control_pb2
from runtime.cluster.catalog import CatalogClient, insert, update
from runtime.cluster.catalog_view import CatalogView
from runtime.settings.setting import ADMIN, ROUTER

log = logging.getLogger(__name__)

INTERVAL_S: Final = 3.0
UPGRADED_S_MIN: Final = 60.0
"""For how long no node may have seen an older process. One that is just restarting has no link, and is not seen."""

Reports: TypeAlias = Mapping[str, control_pb2.ClusterVersionResponse | None]
"""The storage nodes' answers by their names; None for a node that gave none."""


def obstacles(reports: Reports) -> list[str]:
    """Return a sentence for each thing that the newest version waits for; none if it may be adopted now. Pure."""
    answers = [each for each in reports.values() if each is not None]
    if any(each.version >= NEWEST for each in answers):
        return []
    older = {
        f"{each.role if each.role in (ROUTER, ADMIN) else 'storage node'} {each.name}": each.release
        for answer in answers
        for each in answer.older
    }
    found = [f"{process} runs {release}" for process, release in sorted(older.items())]
    for name, answer in reports.items():
        if (node := f"storage node {name}") in older:
            continue
        if answer is None:
            found.append(f"{node} is down")
        elif answer.newest != NEWEST:
            found.append(f"{node} runs another release than the admin")
    left_s = UPGRADED_S_MIN - min((each.upgraded_s for each in answers), default=0.0)
    if not found and left_s > 0:
        found.append(f"no older process may turn up for another {ceil(left_s)} s")
    return found


async def fetch_reports(view: CatalogView, nodes: StorageNodes, adopt: int = 0) -> Reports:
    """Ask every storage node that has not left the cluster. With `adopt`, each first adopts that version."""

    async def ask(node: NodeRow) -> control_pb2.ClusterVersionResponse | None:
        try:
            return await nodes.cluster_version(node, adopt)
        except (NodeUnreachable, NodeRefused):
            return None

    asked = disks_of(view)
    answers = await asyncio.gather(*map(ask, asked))
    return {node.name: answer for node, answer in zip(asked, answers, strict=True)}


class VersionReconciler(Reconciler):
    """The reconciler that raises the cluster version."""

    name = "cluster version"

    def __init__(self, catalog: CatalogClient, nodes: StorageNodes) -> None:
        self.schedule = Schedule(INTERVAL_S, settle_s=0)
        self._catalog, self._nodes = catalog, nodes
        catalog.watch(SettingRow, self._wake)

    def _wake(self, old: SettingRow | None, _new: SettingRow | None) -> None:
        if old is not None and old.name == SETTING:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether the cluster's version is not the newest."""
        return not self._catalog.view.is_at_least(NEWEST)

    async def reconcile(self) -> None:
        """Raise the version if nothing is in the way."""
        view = self._catalog.view
        setting = view.settings.get(SETTING)
        # A node of the previous release may still have a lower version, and admit processes that are too old.
        before = await fetch_reports(view, self._nodes, OLDEST)
        if version_in(setting) < OLDEST:
            await self._store(setting, OLDEST)
            return
        if obstacles(before):
            return
        after = await fetch_reports(view, self._nodes, NEWEST)
        adopters = {name for name, each in after.items() if each and each.version >= NEWEST}
        if adopters >= {name for name, each in before.items() if each is not None}:
            await self._store(setting, NEWEST)
            log.info(
                "all processes are upgraded: the cluster version is now %d. Requests go on, new features work, "
                "and the previous release no longer starts. Take the changelog's steps for after the upgrade",
                NEWEST,
            )

    async def _store(self, setting: SettingRow | None, version: Version) -> None:
        await self._catalog.write([(update if setting else insert)(raised(setting, version))])


class UpgradingFeature(Feature):
    """Ends upgrades."""

    def __init__(self, context: AdminContext) -> None:
        self.reconcilers = (VersionReconciler(context.catalog, context.nodes),)
