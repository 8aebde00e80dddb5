"""What work on all partitions costs an admin, in counts."""

import asyncio
from dataclasses import replace

import pytest

from admin import admin_api
from admin.control import nodes, reconcilers
from admin.control.node_reports import KnownReplicas
from admin.control.quiet import RunSkipper
from admin.control.schedule import SETTLE_S
from proto import admin_pb2
from runtime.cluster.catalog_view import CatalogView
from tests.support.modelled_cluster import PROCESS, THREAD, ModelledCluster, run

PARTITIONS = 60


def with_admin(scenario, storage_nodes=6):
    async def main():
        cluster = ModelledCluster(storage_nodes, PARTITIONS)
        cluster.is_busy = True
        admin = cluster.admin()
        await admin.start()
        await admin.catalog.ready()
        try:
            await scenario(cluster, admin)
        finally:
            await admin.stop()

    run(main())


def reconciler(admin, name):
    (found,) = (each for each in admin._reconcilers if each.name == name)
    return found


@pytest.mark.parametrize("work", ["take", "report"])
def test_long_reports_are_gone_through_in_turns_of_their_own(work, monkeypatch):
    monkeypatch.setattr(reconcilers, "MANY_PARTITIONS", 0)
    monkeypatch.setattr(nodes, "LONG_REPORT", 10)

    async def scenario(cluster, admin):
        turns, real = [], getattr(KnownReplicas, work)

        def noting(*args):
            turns.append(cluster.loop.turns)
            return real(*args)

        monkeypatch.setattr(KnownReplicas, work, noting)
        for _ in range(2):  # the second time, the answers are reused
            await nodes.fetch_statuses(admin._nodes, cluster.nodes)
        assert len(set(turns)) == len(turns) >= len(cluster.nodes)

    with_admin(scenario)


@pytest.mark.parametrize("name", ["repair", "balance", "moves", "splits", "heat", "gauges"])
def test_in_a_large_cluster_no_reconciler_goes_through_the_partitions_on_the_loop(
    name, monkeypatch
):
    monkeypatch.setattr(reconcilers, "MANY_PARTITIONS", PARTITIONS)

    async def scenario(cluster, admin):
        accounts = watch_replicas(cluster, monkeypatch)
        await reconciler(admin, name).reconcile()
        assert accounts
        assert PROCESS not in accounts

    with_admin(scenario)


def test_the_status_of_a_large_cluster_is_made_in_a_thread(monkeypatch):
    monkeypatch.setattr(reconcilers, "MANY_PARTITIONS", PARTITIONS)

    async def scenario(cluster, admin):
        accounts, make = [], admin_api.cluster_status

        def noting(*args, **options):
            accounts.append(cluster.loop.account)
            return make(*args, **options)

        monkeypatch.setattr(admin_api, "cluster_status", noting)
        status = await admin.api.ClusterStatus(admin_pb2.ClusterStatusRequest(), None)
        assert status.is_healthy
        assert len(status.partitions) == 1 + PARTITIONS
        assert accounts == [THREAD]

    with_admin(scenario)


def test_repair_goes_through_the_nodes_once_for_each_set_of_them(monkeypatch):
    async def scenario(cluster, admin):
        lost = cluster.nodes[-1]
        cluster.put(replace(lost, node_id=f"{lost.name}.new", grpc="", started_ms=2))
        await asyncio.sleep(1)
        calls, current_nodes = [], CatalogView.current_nodes

        def counted(view):
            calls.append(view)
            return current_nodes(view)

        monkeypatch.setattr(CatalogView, "current_nodes", counted)
        await reconciler(admin, "repair").reconcile()
        assert not admin.catalog.view.jobs, "no node answers that could take a replica"
        assert len(calls) == 2  # for the poll, and for the only set

    with_admin(scenario, storage_nodes=3)


def watch_replicas(cluster, monkeypatch):
    """Return a set that gets the account of each walk through all replicas of a node's report."""
    accounts = set()

    def watched(of):
        class Watched:
            def __init__(self, report):
                self._report = report

            def __getattr__(self, name):
                if name == "replicas":
                    accounts.add(cluster.loop.account)
                return getattr(self._report, name)

        return lambda known: Watched(of(known))

    monkeypatch.setattr(KnownReplicas, "report", watched(KnownReplicas.report))
    monkeypatch.setattr(KnownReplicas, "summary", watched(KnownReplicas.summary))
    return accounts


def test_in_a_large_cluster_all_but_repair_share_a_poll(monkeypatch):
    monkeypatch.setattr(reconcilers, "PAUSE_S_PER_PARTITION", 1.0)
    monkeypatch.setattr(reconcilers, "MANY_PARTITIONS", PARTITIONS - 30)

    async def scenario(cluster, admin):
        async def polls(*names):
            cluster.answers.clear()
            await asyncio.gather(*(reconciler(admin, name).reconcile() for name in names))
            return max(cluster.answers.values(), default=0)

        assert await polls("balance", "moves", "splits") == 1
        assert await polls("gauges") == 0
        assert await polls("repair") == 1
        await asyncio.sleep(15)
        assert await polls("gauges") == 1

    with_admin(scenario)


def test_runs_over_all_partitions_are_rarer_in_a_larger_cluster(monkeypatch):
    monkeypatch.setattr(reconcilers, "PAUSE_S_PER_PARTITION", 1.0)

    async def scenario(cluster, admin):
        repair, surveyor = reconciler(admin, "repair"), admin._views._surveyor
        skipper, now = (
            RunSkipper(admin._loop._quiet, repair.woken_by),
            asyncio.get_running_loop().time,
        )
        monkeypatch.setattr(admin._loop, "_acts", lambda: True)

        async def pause_after_a_run():
            await admin._loop.run_once(repair, skipper)
            began = now()
            repair.schedule.wake()
            await repair.schedule.sleep(has_work=True)
            return now() - began - SETTLE_S

        assert await pause_after_a_run() == pytest.approx(0, abs=0.1)
        monkeypatch.setattr(reconcilers, "MANY_PARTITIONS", PARTITIONS - 30)
        assert await pause_after_a_run() == pytest.approx(30, abs=0.1)
        survey = await surveyor.survey()
        await asyncio.sleep(30)
        assert await surveyor.survey() is survey
        await asyncio.sleep(5)
        assert await surveyor.survey() is not survey

    with_admin(scenario)
