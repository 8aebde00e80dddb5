"""What the admin does for older members in the cases that real upgrades rarely meet."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from admin.control.jobs import NotYet
from admin.control.tables.older_regions import CLOCK_SLACK_US, DOWNGRADE_S, OlderRegions
from datamodel.catalog.global_tables.members import State, members_of
from datamodel.catalog.global_tables.watching import WATCH, WATCHED, Watch, next_row
from datamodel.catalog.job_kinds import DISASSOCIATE, Step
from datamodel.catalog.json_rows import table_text
from datamodel.catalog.migrations.adoption import adopted
from datamodel.catalog.regions import Replication, TableReplica
from datamodel.catalog.rows import REGIONS, SettingRow
from runtime.cluster.item_versions import VersionReader
from tests.unit.admin.harness import TABLE, global_table, run

HERE, THERE = "us-east-1", "eu-west-1"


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
    client = Mock(now=lambda: control.seconds)
    return OlderRegions(control.catalog, client, peers, AsyncMock(), client.now), peers


def member(control, region):
    return members_of(control.table().replication)[region]


@pytest.mark.parametrize("beat_us", [0, 5])
def test_a_region_counts_as_older_again_once_only_older_routers_answer(beat_us):
    async def scenario(control):
        watch = next_row(WATCH + THERE, None, Watch("cluster", 1, beat_us=beat_us))
        older, _ = await adapter(control, global_table({THERE: State.ACTIVE}), watch)
        for seconds in (0, DOWNGRADE_S - 1, 1):
            assert member(control, THERE).can_repair
            control.seconds += seconds
            await older.reconcile()
        assert member(control, THERE).can_repair == bool(beat_us)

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
        (job,) = filter(DISASSOCIATE.matches, control.catalog.view.jobs.values())
        while job:
            job = await older.adopting(None)(job)
        assert not peers.call.called

    run(scenario)


def test_an_older_admins_disassociation_ends_with_one_notice():
    async def scenario(control):
        args = {"replica": table_text(older_row(HERE, THERE)), "sent": 0}
        job = replace(
            DISASSOCIATE.new((1,), TABLE.name, TABLE.table_id, 0, args), step=Step.CONFIGURE
        )
        older, peers = await adapter(control, TABLE, job, theirs=older_row(THERE, HERE))
        while job:
            job = await older.adopting(None)(job)
        assert [each.args[2].leaving for each in peers.call.call_args_list] == [[HERE]]
        assert [each.kind for each in control.catalog.view.jobs.values()] == ["apply_rules"]

    run(scenario)


@pytest.mark.parametrize(
    ("status", "unsent_us", "has_all"),
    [
        ("DELETING", 0, True),
        ("DELETING", None, False),
        ("DELETING", CLOCK_SLACK_US + 1, False),
        ("UPDATING", CLOCK_SLACK_US + 1, True),
        ("UPDATING", CLOCK_SLACK_US, False),
    ],
)
def test_a_handover_waits_for_all_earlier_writes(monkeypatch, status, unsent_us, has_all):
    async def scenario(control):
        table = replace(adopted(older_row(HERE, THERE)), status=status)
        older, _ = await adapter(control, table)
        assert (await older.prove(table, THERE)).sources[0].is_current == has_all

    monkeypatch.setattr(VersionReader, "oldest_unsent", AsyncMock(return_value=unsent_us))
    run(scenario)
