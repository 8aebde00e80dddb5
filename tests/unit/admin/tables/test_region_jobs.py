"""Jobs on replicas in other regions, whose routers are functions here; and what `quorate regions` shows."""

import asyncio
import json
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from admin.control.regions.known import RegionReconciler, remove_region
from admin.control.regions.states import region_states
from admin.control.status.cluster_status import job_progress
from admin.control.tables.region_jobs import ABSENCE_S
from cli.local.local_regions import region_arguments
from cli.regions.running import region_line, replica_line
from datamodel.catalog.global_tables.departures import departure_ms, with_departures
from datamodel.catalog.global_tables.new_replicas import with_copy_ended
from datamodel.catalog.regions import Replication, TableReplica
from datamodel.catalog.rows import REGIONS, SettingRow, setting_key
from datamodel.catalog.stored_rows import parse_row, row_item
from datamodel.catalog.tables.table_descriptions import StreamSetting
from proto.wire.region_messages import COPY_DONE, Sending, SentTo
from runtime.cluster.table_rules import table_rules
from tests.unit.admin.harness import LABEL, TABLE, is_settled, run

THERE = "eu-west-1"
A_YEAR_S = 365 * 86_400.0
WHERE = SettingRow(REGIONS, {"us-east-1": "a:1", THERE: "b:1"})
SMALL = replace(TABLE, tags=(("quorate:partitions", "2"),))


class Region:
    """Another region's answers: a table is made in two steps, and goes in two."""

    def __init__(self):
        self.status = ""
        self.requests = []

    def __call__(self, request):
        self.requests.append(request)
        if THERE in request.leaving:
            self.status = "DELETING" if self.status == "ACTIVE" else ""
        else:
            self.status = "ACTIVE" if self.status else "CREATING"
        return self.status


def replicated(status):
    return Replication("u", "us-east-1", (TableReplica(THERE, status),))


def copied(control, key):
    """How far the other region has the items of each partition."""
    for row in control.catalog.view.partitions(256):
        control.cluster.stats[row.group] = (0, 0, [], [], [SentTo(THERE, 5, key)], 7, [1], [
            Sending(2, 30_000, 1.0 if key == COPY_DONE else 0.25)
        ])  # fmt: skip


async def with_replica(control):
    region = control.regions["b:1"] = Region()
    await control.created(SMALL)
    control.ask(WHERE)
    stream = {"stream": StreamSetting(LABEL, "KEYS_ONLY"), "last_stream_label": LABEL}
    control.change(replication=replicated("CREATING"), status="UPDATING", **stream)
    return region


def test_a_replica_is_active_when_it_has_all_items():
    async def scenario(control):
        region = await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, b"d")
        await asyncio.sleep(0.15)
        table = control.table()
        assert (table.status, table.replication) == ("UPDATING", replicated("CREATING"))
        assert all(rules.replication.peers == [THERE] for rules in control.nodes.rules.values())
        copied(control, COPY_DONE)
        await control.until(is_settled)
        assert control.table().replication == replicated("ACTIVE")
        assert control.stream().status == "ENABLED"
        assert list(region.requests[0].regions) == [THERE, "us-east-1"]

    run(scenario)


@pytest.mark.parametrize("is_filled", [False, True])
def test_a_job_trusts_no_copy_from_before_this_replica_was_filled(is_filled):
    async def scenario(control):
        region = await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        begun_again = set()

        def begin_again(group, rules):
            if rules.replication.let_go and group not in begun_again:
                begun_again.add(group)
                copied(control, b"")

        def store(table):
            """No job comes with the row, as if the one that tells the partitions were late."""
            control.ask(replace(table, version=control.table().version + 1))

        async def check_waits():
            asked = len(region.requests)
            while len(region.requests) < asked + 3:
                await asyncio.sleep(0.01)
                assert not any(each.is_copied for each in region.requests)
                assert control.table().replication.replica(THERE).status == "CREATING"

        control.nodes.on_configured = begin_again
        table = control.table()
        store(replace(table, replication=replace(table.replication, awaits_copy=True)))
        await check_waits()
        copied(control, COPY_DONE)
        if not is_filled:
            await check_waits()
        store(with_copy_ended(control.table(), 5))
        await check_waits()
        assert len(begun_again) == 2
        copied(control, COPY_DONE)
        await control.until(is_settled)
        assert region.requests[-1].is_copied

    run(scenario)


def test_partitions_remember_deletions_before_another_region_can_write():
    async def scenario(control):
        await control.created(SMALL)
        region, known = Region(), []

        def answer(request):
            rules = control.nodes.rules.values()
            known.append([each.replication and each.replication.peers for each in rules])
            return region(request)

        control.regions["b:1"] = answer
        control.ask(WHERE)
        control.change(replication=replicated("CREATING"), status="UPDATING")
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        assert known[0] == [[THERE], [THERE]]

    run(scenario)


def test_a_replica_goes_when_its_region_has_let_go_of_the_table():
    async def scenario(control):
        region = await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, COPY_DONE)
        await control.until(is_settled)
        control.change(replication=replicated("DELETING"), status="UPDATING")
        await control.until(is_settled)
        assert control.table().replication is None
        assert region.status == ""
        assert all(rules.replication is None for rules in control.nodes.rules.values())

    run(scenario)


@pytest.mark.parametrize("missing", ["a change", "a copy", "an answer"])
def test_a_deleted_table_leaves_when_all_was_sent(missing):
    async def scenario(control):
        region = await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, COPY_DONE)
        await control.until(is_settled)
        region.requests.clear()
        control.seconds = 0.0
        *_, last = (row.group for row in control.catalog.view.partitions(256))
        for row in control.catalog.view.partitions(256):
            control.cluster.stats[row.group] = (0, 0, [], [], [SentTo(THERE, 7, COPY_DONE)], 7, [0])
        if missing == "an answer":
            del control.cluster.stats[last]
        elif missing == "a copy":
            control.cluster.stats[last] = (0, 0, [], [], [SentTo(THERE, 7, b"d")], 7, [0])
        else:
            control.cluster.stats[last] = (0, 0, [], [], [SentTo(THERE, 5, COPY_DONE)], 7, [1])
        control.delete_table()
        await asyncio.sleep(0.15)
        assert control.table().status == "DELETING", "something is to be sent"
        assert all(rules.is_closing for rules in control.nodes.rules.values())
        assert all(rules.replication.peers == [THERE] for rules in control.nodes.rules.values())
        assert not any(request.leaving for request in region.requests)
        for row in control.catalog.view.partitions(256):
            control.cluster.stats[row.group] = (0, 0, [], [], [SentTo(THERE, 7, COPY_DONE)], 7, [0])
        await control.until(lambda view: not view.jobs and not view.tables)
        told = region.requests[-1]
        assert (list(told.regions), list(told.leaving)) == ([THERE], ["us-east-1"])

    run(scenario)


def test_a_region_that_was_let_go_deletes_its_table_at_once():
    """The others take nothing of it any more."""

    async def scenario(control):
        await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, COPY_DONE)
        await control.until(is_settled)
        for row in control.catalog.view.partitions(256):
            control.cluster.stats[row.group] = (0, 0, [], [], [SentTo(THERE, 5, COPY_DONE)], 7, [1])

        def refuse(_request):
            meta = grpc.aio.Metadata()
            raise grpc.aio.AioRpcError(grpc.StatusCode.ALREADY_EXISTS, meta, meta, "let go")

        control.regions["b:1"] = refuse
        control.seconds = 0.0
        control.delete_table()
        await control.until(lambda view: not view.jobs and not view.tables)

    run(scenario)


def test_two_regions_that_delete_their_tables_do_not_wait_for_one_another():
    async def scenario(control):
        await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, COPY_DONE)
        await control.until(is_settled)
        control.seconds = 0.0
        control.regions["b:1"] = lambda _request: "DELETING"
        control.delete_table()  # with changes that the other region will never take
        await control.until(lambda view: not view.jobs and not view.tables)

    run(scenario)


async def progress(control):
    """What `quorate status` shows of the job that waits."""

    def shown(view):
        return "".join(job_progress(job, {}, {}) for job in view.jobs.values())

    await control.until(shown)
    return shown(control.catalog.view)


async def give_up(control, region):
    """`quorate regions remove --force`."""
    await remove_region(
        control.catalog, "us-east-1", region, lambda: int(control.seconds * 1000), is_gone=True
    )


@pytest.mark.parametrize("answer", ["none", "ACTIVE"])
def test_a_deleted_table_keeps_unsent_changes_until_an_operator_gives_them_up(answer, caplog):
    async def scenario(control):
        await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, COPY_DONE)
        await control.until(is_settled)
        control.regions["b:1"] = fail if answer == "none" else lambda _request: answer
        control.seconds = A_YEAR_S
        control.delete_table()
        assert await progress(control) == "waits: eu-west-1 lacks changes that were made here"
        assert control.table().status == "DELETING"
        states = await region_states(control.catalog, control.cluster, "us-east-1", 1)
        assert states.notes == ["orders waits: eu-west-1 lacks changes that were made here"]
        await give_up(control, THERE)
        await control.until(lambda view: not view.jobs and not view.tables)

    run(scenario)
    assert caplog.messages.count("the deletion of a replica waits") == 1
    assert "a replica goes with changes that an abandoned region may lack" in caplog.messages


@pytest.mark.parametrize("why", ["abandoned", "not made yet"])
def test_a_deleted_table_that_cannot_send_all_tells_the_others_to_copy(why):
    async def scenario(control):
        await control.created(SMALL)
        told = []
        control.regions["b:1"] = fail if why == "abandoned" else lambda _request: ""
        control.regions["c:1"] = lambda request: told.append(request) or "ACTIVE"
        control.ask(SettingRow(REGIONS, {THERE: "b:1", "ap-south-1": "c:1"}))
        replicas = TableReplica("ap-south-1", "ACTIVE"), TableReplica(THERE, "ACTIVE")
        control.ask(
            replace(control.table(), replication=Replication("u", "us-east-1", replicas), version=9)
        )
        for row in control.catalog.view.partitions(256):
            sent = [SentTo(THERE, 5, COPY_DONE), SentTo("ap-south-1", 7, COPY_DONE)]
            control.cluster.stats[row.group] = (0, 0, [], [], sent, 7, [1, 0])
        control.seconds = A_YEAR_S
        control.delete_table()
        if why == "abandoned":
            await progress(control)
            await give_up(control, THERE)
        await control.until(lambda view: not view.jobs and not view.tables)
        assert (list(told[-1].regions), list(told[-1].leaving)) == (["ap-south-1"], ["us-east-1"])
        if why == "abandoned":  # older releases copy on this note alone
            theirs = parse_row(json.loads(told[-1].description))
            assert departure_ms(theirs.replication, "us-east-1") == control.seconds * 1000

    run(scenario)


@pytest.mark.parametrize("endpoints", [{THERE: "b:1"}, {}], ids=["silent", "no address"])
def test_a_dropped_region_is_waited_for_until_an_operator_gives_it_up(endpoints):
    async def scenario(control):
        await control.created(SMALL)
        control.regions["b:1"] = fail
        control.ask(SettingRow(REGIONS, endpoints))
        control.seconds = A_YEAR_S
        control.change(replication=replicated("DELETING"), status="UPDATING")
        reason = "waits: eu-west-1 does not answer, and may have unsent changes"
        assert await progress(control) == reason
        assert control.table().replication == replicated("DELETING")
        await give_up(control, THERE)
        await control.until(is_settled)
        assert control.table().replication is None

    run(scenario)


def test_partitions_take_the_changes_of_a_dropped_replica_until_it_is_gone():
    async def scenario(control):
        await control.created(SMALL)
        control.regions["b:1"] = lambda _request: "DELETING"
        control.ask(WHERE)
        control.seconds = A_YEAR_S
        control.change(replication=replicated("DELETING"), status="UPDATING")
        assert await progress(control) == "waits: eu-west-1 is still sending its last changes"
        assert [each.replication.peers for each in control.nodes.rules.values()] == [[THERE]] * 2
        control.regions["b:1"] = lambda _request: ""
        await control.until(is_settled)
        assert [each.replication for each in control.nodes.rules.values()] == [None] * 2

    run(scenario)


def test_a_dropped_replica_that_was_made_again_is_a_peer_again():
    async def scenario(control):
        await control.created(SMALL)
        control.regions["b:1"] = lambda _request: "DELETING"
        control.ask(WHERE)
        gone = Replication("u", "us-east-1", (TableReplica(THERE, "DELETING", is_gone=True),))
        control.change(replication=gone, status="UPDATING")
        await control.until(lambda view: view.tables["orders"].replication.peers == [THERE])

    run(scenario)


@pytest.mark.parametrize("is_gone", [False, True])
def test_a_row_without_the_attribute_gone_keeps_a_dropped_replica_as_a_peer(is_gone):
    """Older releases write such rows."""
    replication = Replication("u", "us-east-1", (TableReplica(THERE, "DELETING", is_gone),))
    item = row_item(replace(TABLE, replication=replication))
    assert ("gone" in item["replication"]["M"]) == is_gone
    assert parse_row(item).replication == replication
    assert (table_rules(parse_row(item)).replication is None) == is_gone


def fail(_request):
    meta = grpc.aio.Metadata()
    raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, meta, meta, "away")


def test_a_replica_is_made_while_another_region_is_away_and_that_is_told_later():
    async def scenario(control):
        region = await with_replica(control)
        await control.until(lambda view: any(j.step == "copy" for j in view.jobs.values()))
        copied(control, COPY_DONE)
        await control.until(is_settled)
        control.regions["b:1"] = fail
        control.regions["c:1"] = third = Region()
        control.ask(SettingRow(REGIONS, {THERE: "b:1", "ap-south-1": "c:1"}, 2))
        for row in control.catalog.view.partitions(256):
            sent = [SentTo(THERE, 5, COPY_DONE), SentTo("ap-south-1", 5, COPY_DONE)]
            control.cluster.stats[row.group] = (0, 0, [], [], sent, 7, [1, 0])
        control.seconds = 0.0
        replicas = TableReplica("ap-south-1", "CREATING"), TableReplica(THERE, "ACTIVE")
        control.change(replication=Replication("u", "us-east-1", replicas), status="UPDATING")
        await asyncio.sleep(0.15)
        assert control.table().status == "UPDATING"
        control.seconds = ABSENCE_S + 1
        await control.until(lambda view: view.tables["orders"].status == "ACTIVE")
        assert {each.status for each in control.table().replication.replicas} == {"ACTIVE"}
        assert third.requests

        region.requests.clear()
        control.regions["b:1"] = region
        await control.until(is_settled)
        assert list(region.requests[-1].regions) == ["ap-south-1", THERE, "us-east-1"]

    run(scenario)


def test_the_others_note_that_a_region_was_let_go():
    async def scenario(control):
        await control.created(SMALL)
        told = []
        control.regions |= {"b:1": fail, "c:1": lambda request: told.append(request) or "ACTIVE"}
        control.ask(SettingRow(REGIONS, {THERE: "b:1", "ap-south-1": "c:1"}))
        control.seconds = A_YEAR_S
        replicas = TableReplica("ap-south-1", "ACTIVE"), TableReplica(THERE, "DELETING")
        control.change(replication=Replication("u", "us-east-1", replicas), status="UPDATING")
        await progress(control)
        await give_up(control, THERE)
        await control.until(is_settled)
        left = control.table().replication
        assert [each.region for each in left.replicas] == ["ap-south-1"]
        assert departure_ms(left, THERE) == control.seconds * 1000
        theirs = parse_row(json.loads(told[-1].description))
        assert theirs.replication.settings == left.settings
        # What the region wrote last may have reached one of the two that are left.
        rules = [each.replication.let_go for each in control.nodes.rules.values()]
        assert rules == [control.seconds * 1000] * 2

    run(scenario)


def test_a_region_that_another_one_has_let_go_is_not_waited_for():
    async def scenario(control):
        await control.created(SMALL)
        control.regions |= {"b:1": fail, "c:1": lambda _request: "ACTIVE"}
        control.seconds = 5.0
        control.ask(SettingRow(REGIONS, {THERE: "b:1", "ap-south-1": "c:1"}))
        replicas = TableReplica("ap-south-1", "ACTIVE"), TableReplica(THERE, "DELETING")
        control.change(replication=Replication("u", "us-east-1", replicas), status="UPDATING")
        await asyncio.sleep(0.15)
        assert control.table().status == "UPDATING"
        told = with_departures(control.table(), [THERE], int(control.seconds * 1000) + 1)
        control.change(replication=told.replication)
        await control.until(is_settled)
        assert [each.region for each in control.table().replication.replicas] == ["ap-south-1"]

    run(scenario)


def test_a_region_that_has_another_table_of_that_name_gets_no_replica():
    async def scenario(control):
        def refuse(request):
            meta = grpc.aio.Metadata()
            raise grpc.aio.AioRpcError(grpc.StatusCode.ALREADY_EXISTS, meta, meta, "taken")

        await control.created(SMALL)
        control.regions["b:1"] = refuse
        control.ask(WHERE)
        control.change(replication=replicated("CREATING"), status="UPDATING")
        await control.until(is_settled)
        assert control.table().replication == replicated("CREATION_FAILED")
        assert all(rules.replication is None for rules in control.nodes.rules.values())

    run(scenario)


def test_an_admin_tells_the_catalog_where_regions_are():
    async def scenario(control):
        reconciler = RegionReconciler(control.catalog, {"us-east-1": "a:2"})
        control.ask(WHERE)
        await reconciler.reconcile()
        await control.until(lambda view: view.settings[REGIONS].values == {"us-east-1": "a:2"})
        assert control.cluster.row(setting_key(REGIONS)).version == 2

    run(scenario)


def test_what_is_shown_of_regions():
    async def scenario(control):
        await with_replica(control)
        await control.until(
            lambda view: REGIONS in view.settings and len(view.partitions(256)) == 2
        )
        copied(control, b"d")
        answer = await region_states(control.catalog, control.cluster, "us-east-1", 2_500_001)
        there, here = answer.regions
        assert (there.tables, there.pending_changes, there.behind_ms) == (1, 4, 2500)
        assert region_line(there) == (
            THERE, "b:1", "1", "4", "2.5 s", "2 partitions are being copied"
        )  # fmt: skip
        assert region_line(here)[-1] == "this one"
        assert replica_line(THERE, there.replicas[0]) == (
            "orders", THERE, "4", "2.5 s", "30.0 ms", "25 % copied"
        )  # fmt: skip
        copied(control, COPY_DONE)
        answer = await region_states(control.catalog, control.cluster, "us-east-1", 2_500_001)
        assert region_line(answer.regions[0])[-1] == "behind"
        assert replica_line(THERE, answer.regions[0].replicas[0])[-1] == "behind"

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
