"""The migration of global tables, in the cases that the stored samples do not have."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from admin.control.jobs import NotYet
from admin.control.tables.migrations import MigrationReconciler
from catalog.global_tables.members import State, members_of
from catalog.global_tables.watching import WATCHED, Watched, next_row
from catalog.job_kinds import DISASSOCIATE, Step
from catalog.json_rows import table_text
from catalog.migrations.m1_members import adopted
from catalog.migrations.m4_peers import may_exchange
from catalog.regions import Replication, TableReplica
from catalog.rows import REGIONS, NodeRow, SettingRow
from runtime.cluster.catalog_view import CatalogView
from tests.unit.admin.harness import TABLE, run

HERE, THERE = "us-east-1", "eu-west-1"
NODE = NodeRow("id", "name", "az", "", can_repair=True)


def older_row(region, *others):
    replicas = tuple(TableReplica(each, "ACTIVE") for each in others)
    return replace(TABLE, status="ACTIVE", replication=Replication("g", region, replicas))


async def adapter(control, *rows, theirs=None):
    """Store rows, and return the adapter with its clients. The other region has the row `theirs`, or is away."""
    control.runner.act(False)
    control.ask(SettingRow(REGIONS, {THERE: "b:1"}), *rows)
    await control.until(lambda view: REGIONS in view.settings)
    peers = AsyncMock(caller=lambda _: {})
    peers.fetch_table.side_effect = NotYet() if theirs is None else lambda *_: theirs
    return MigrationReconciler(control.catalog, peers, None, lambda: control.seconds), peers


def member(control, region):
    return members_of(control.table().replication)[region]


@pytest.mark.parametrize(
    ("watched", "is_migrated"),
    [
        ([], False),
        ([SettingRow(WATCHED + THERE, {"beat": 3, "horizon_us": 0})], False),
        ([next_row(WATCHED + THERE, None, Watched(3))], True),
    ],
    ids=["no heartbeat", "one of 0.x", "one of this release"],
)
def test_a_replica_takes_part_once_this_release_has_stored_a_heartbeat(
    monkeypatch, watched, is_migrated
):
    async def scenario(control):
        ours, theirs = older_row(HERE, THERE), older_row(THERE, HERE)
        older, _ = await adapter(control, ours, *watched, theirs=theirs)
        for _ in range(3):
            await older.reconcile()
        assert member(control, HERE).can_repair == is_migrated
        assert not may_exchange(control.table().replication, THERE)

    monkeypatch.setattr(CatalogView, "current_nodes", lambda _: [NODE])
    run(scenario)


@pytest.mark.parametrize(
    ("stage", "state"), [("sweeping", State.STALE), ("receiving", State.ACTIVE)]
)
def test_a_replica_is_stale_if_its_sweep_had_not_ended(stage, state):
    async def scenario(control):
        watched = SettingRow(WATCHED + THERE, {"stage": stage, "horizon_us": 1, "next_key": "ab"})
        older, _ = await adapter(control, older_row(HERE, THERE), watched)
        await older.reconcile()
        assert member(control, HERE).state is state
        assert control.catalog.view.settings[watched.name].values["stage"] == "receiving"

    run(scenario)


def test_a_replica_that_nobody_lists_becomes_regional_and_tells_nothing():
    async def scenario(control):
        ours, theirs = adopted(older_row(HERE, THERE)), older_row(THERE, "ap-south-1")
        older, peers = await adapter(control, ours, theirs=theirs)
        await older.reconcile()
        assert control.table().replication is None
        assert not peers.call.called

    run(scenario)


def test_an_older_admins_disassociation_ends_with_new_rules():
    async def scenario(control):
        args = {"replica": table_text(older_row(HERE, THERE)), "sent": 0}
        job = replace(
            DISASSOCIATE.new((1,), TABLE.name, TABLE.table_id, 0, args), step=Step.CONFIGURE
        )
        older, peers = await adapter(control, TABLE, job, theirs=older_row(THERE, HERE))
        while job:
            job = await older.adopting(None)(job)
        assert not peers.call.called
        assert [each.kind for each in control.catalog.view.jobs.values()] == ["apply_rules"]

    run(scenario)


@pytest.mark.parametrize(("listed", "stays"), [("ACTIVE", False), ("CREATING", True)])
def test_a_missing_replica_is_created_only_if_a_client_has_asked_for_it(listed, stays):
    async def scenario(control):
        known = Replication("g", HERE, (TableReplica(THERE, listed),))
        ours = adopted(replace(TABLE, status="UPDATING", replication=known))
        assert may_exchange(ours.replication, THERE) == stays
        older, _ = await adapter(control, ours, theirs=TABLE)
        await older.reconcile()
        assert (control.table().replication is not None) == stays

    run(scenario)
