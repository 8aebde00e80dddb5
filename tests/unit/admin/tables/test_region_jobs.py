"""Jobs on the members of a global table, whose other regions are fakes."""

from dataclasses import replace
from pathlib import Path

import pytest

from admin.control.regions.known import RegionReconciler, remove_region
from admin.control.status.cluster_status import job_progress
from admin.control.tables.region_jobs import PATIENCE_S, QUIET_WAIT_S
from catalog.global_tables.disassociation import with_protection
from catalog.global_tables.ended_replicas import recorded_members
from catalog.global_tables.members import State
from catalog.global_tables.membership import own_member
from catalog.global_tables.repairs import epoch_of, with_repair_requested
from catalog.job_kinds import DISASSOCIATE
from catalog.regions import Replication, TableReplica
from catalog.rows import REGIONS, SettingRow, TableRow, setting_key
from catalog.stored_rows import parse_row, row_item
from catalog.tables.table_descriptions import StreamSetting
from cli.up.local_regions import region_arguments
from runtime.cluster.table_rules import table_rules
from tests.support.waiting import until
from tests.unit.admin import harness
from tests.unit.admin.harness import LABEL, TABLE, Region, global_table, is_settled, run

HERE, THERE, FAR = "us-east-1", "eu-west-1", "ap-south-1"
WHERE = SettingRow(REGIONS, {"us-east-1": "a:1", THERE: "b:1"})
SMALL = replace(TABLE, tags=(("quorate:partitions", "2"),))


@pytest.fixture(autouse=True)
def quick_polls(monkeypatch):
    monkeypatch.setattr("admin.control.jobs.WAIT_S", (0.01,))


async def shared(control, *names):
    """The table has ACTIVE replicas in these regions; return the first."""
    control.regions |= {name: Region() for name in names}
    control.ask(WHERE)
    await control.created(global_table(dict.fromkeys(names, State.ACTIVE), SMALL))
    return control.regions[names[0]]


def order(control, states, **changes):
    """What a router writes for ReplicaUpdates."""
    control.change(replication=global_table(states).replication, status="UPDATING", **changes)


def shown(control):
    table = control.table()
    replicas = table.replication.replicas if table.replication else ()
    return table.status, {each.region: each.status for each in replicas}


async def waits(control, reason):
    """Wait until `quorate status` shows this reason of a job."""
    await control.until(
        lambda view: f"waits: {reason}" in [job_progress(j, {}, {}) for j in view.jobs.values()]
    )


async def polled(region):
    """Wait until a job has decided on what a region says now."""
    asked = len(region.told)
    await until(lambda: len(region.told) >= asked + 2)


async def give_up(control, region):
    """`quorate regions remove --force`."""
    await remove_region(control.catalog, HERE, region, lambda: 5, is_gone=True)


def is_deleted(view):
    return not view.jobs and not view.tables


@pytest.mark.parametrize(
    ("state", "status"), [(State.ACTIVE, "ACTIVE"), (State.FAILED, "CREATION_FAILED")]
)
def test_a_table_is_updating_until_its_new_replica_says_how_it_is(state, status):
    async def scenario(control):
        (await shared(control, FAR)).is_away = True
        region = control.regions[THERE] = Region(State.FILLING)
        stream = {"stream": StreamSetting(LABEL, "KEYS_ONLY"), "last_stream_label": LABEL}
        order(control, {FAR: State.ACTIVE, THERE: State.FILLING}, **stream)
        await waits(control, f"{THERE} is still being filled")
        assert shown(control) == ("UPDATING", {FAR: "ACTIVE", THERE: "CREATING"})
        assert all(THERE in rules.replication.peers for rules in control.nodes.rules.values())
        region.state = state
        await control.until(is_settled)
        assert shown(control) == ("ACTIVE", {FAR: "ACTIVE", THERE: status})
        assert control.stream().status == "ENABLED"
        control.check_consistent()

    run(scenario)


@pytest.mark.parametrize("is_given_up", [False, True])
def test_a_dropped_replica_is_a_peer_until_it_is_gone(is_given_up):
    async def scenario(control):
        region = await shared(control, THERE)
        region.is_away = True
        order(control, {THERE: State.DROPPED})
        await waits(control, f"{THERE} does not answer, and may have unsent changes")
        region.is_away, region.state = False, State.LEAVING
        await polled(region)
        control.seconds += QUIET_WAIT_S
        await waits(control, f"{THERE} is still sending its last changes")
        assert [each.replication.peers for each in control.nodes.rules.values()] == [[THERE]] * 2
        if is_given_up:
            await give_up(control, THERE)
        else:
            region.state = State.GONE
        await control.until(is_settled)
        assert control.table().replication is None
        assert [each.replication for each in control.nodes.rules.values()] == [None] * 2

    run(scenario)


@pytest.mark.parametrize("end", ["proof", "removal", "deleted too"])
def test_a_deleted_replica_stays_while_another_lacks_its_writes(end, caplog):
    async def scenario(control):
        region = await shared(control, THERE)
        control.delete_table()
        await waits(control, f"{THERE} lacks changes that were made here")
        await polled(region)
        assert own_member(region.told[-1].replication).state == State.LEAVING
        assert all(rules.is_closing for rules in control.nodes.rules.values())
        control.check_consistent()
        if end == "proof":
            region.progress = 1.0
        elif end == "removal":
            await give_up(control, THERE)
        else:
            region.state = State.LEAVING
        await control.until(is_deleted)
        assert recorded_members(control.catalog.view.settings["ended/g"])[HERE].state == State.GONE

    run(scenario)
    assert caplog.messages.count("the deletion of a replica waits") == 1


def test_a_proof_of_another_epoch_hands_nothing_over(monkeypatch):
    async def scenario(control):
        region = await shared(control, THERE)
        region.progress, earlier = 1.0, epoch_of(control.table().replication)
        with monkeypatch.context() as patched:
            patched.setattr(harness, "epoch_of", lambda _: earlier)
            control.delete_table()
            await waits(control, f"{THERE} lacks changes that were made here")
        await control.until(is_deleted)

    run(scenario)


def test_a_request_for_a_repair_reaches_the_partitions_of_a_table_that_stays_active():
    async def scenario(control):
        (await shared(control, THERE)).is_away = True
        statuses = set()
        control.catalog.watch(TableRow, lambda _, new: statuses.add(new.status))
        requested = with_repair_requested(control.table(), "asked", 5).replication
        control.change(replication=requested)
        await control.until(is_settled)
        epochs = [rules.replication.repair.epoch for rules in control.nodes.rules.values()]
        assert (epochs, statuses) == ([epoch_of(requested)] * 2, {"ACTIVE"})

    run(scenario)


@pytest.mark.parametrize("stalls", [False, True])
def test_a_disassociation_goes_on_for_as_long_as_its_repair_makes_progress(stalls):
    async def scenario(control):
        region = await shared(control, THERE)
        leaving = with_protection(control.table(), 5, is_enabled=False).with_status("UPDATING")
        control.ask(leaving, DISASSOCIATE.new((256, leaving.version), "orders", 256, 1))
        await waits(control, f"{THERE} lacks changes that were made here")
        for region.progress in (0.3, 0.6):
            await polled(region)
            control.seconds += PATIENCE_S - 1
            await polled(region)
        assert shown(control) == ("UPDATING", {THERE: "ACTIVE"})
        if stalls:
            control.seconds += 1
        else:
            region.progress = 1.0
        await control.until(is_settled)
        assert shown(control) == ("ACTIVE", {THERE: "ACTIVE"} if stalls else {})
        assert own_member(region.told[-1].replication).has_ended != stalls

    run(scenario)


@pytest.mark.parametrize("is_gone", [False, True])
def test_a_row_without_the_attribute_gone_keeps_a_dropped_replica_as_a_peer(is_gone):
    """Older releases write such rows."""
    replication = Replication("u", "us-east-1", (TableReplica(THERE, "DELETING", is_gone),))
    item = row_item(replace(TABLE, replication=replication))
    assert ("gone" in item["replication"]["M"]) == is_gone
    assert parse_row(item).replication == replication
    assert (table_rules(parse_row(item)).replication is None) == is_gone


def test_an_admin_tells_the_catalog_where_regions_are():
    async def scenario(control):
        reconciler = RegionReconciler(control.catalog, {"us-east-1": "a:2"})
        control.ask(WHERE)
        await reconciler.reconcile()
        await control.until(lambda view: view.settings[REGIONS].values == {"us-east-1": "a:2"})
        assert control.cluster.row(setting_key(REGIONS)).version == 2

    run(scenario)


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
def test_each_region_of_up_is_a_cluster_of_its_own(host):
    ports = {"us-east-1": (8000, 50051), THERE: (8001, 50052)}
    found = region_arguments(["up", "--regions", "x,y", "--routers", "2"], Path("/d"), host, ports)
    assert list(found) == ["us-east-1", THERE]
    assert found[THERE][:5] == ["up", "--regions", "x,y", "--routers", "2"]
    assert found[THERE][5:] == [
        "--regions=",
        "--region=eu-west-1",
        "--region-endpoints=us-east-1=127.0.0.1:50051,eu-west-1=127.0.0.1:50052",
        "--data-dir=/d/eu-west-1",
        "--http-port=8001",
        "--grpc-port=50052",
    ]
