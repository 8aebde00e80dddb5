"""`quorate regions add`, `list` and `remove`, asked of an admin over gRPC; another region's routers answer too."""

import asyncio
import json
import re
from dataclasses import replace
from unittest import mock

import grpc
import pytest

from admin.admin_api import AdminApi, AdminServer
from admin.control.peers import Peers
from admin.control.regions.known import RegionReconciler, merged
from admin.control.regions.survey import ReplicaSurvey
from catalog.global_tables.members import State
from catalog.global_tables.waiting import waiting_reason
from catalog.rows import REGIONS, SettingRow, setting_key
from cli import main as cli
from proto import replication_pb2_grpc
from proto.replication_pb2 import IdentifyRequest, IdentifyResponse
from runtime.process import channels
from runtime.process.channels import open_channel
from tests.support.ports import free_ports
from tests.unit.admin.harness import TABLE, global_table, is_settled, run

HERE, THERE = "us-east-1", "eu-west-1"
SMALL = replace(TABLE, tags=(("quorate:partitions", "2"),))


class Routers(replication_pb2_grpc.ReplicationServicer):
    """Of the other region."""

    def __init__(self):
        self.known = [THERE]

    async def Identify(self, _request, _context):  # noqa: N802
        return IdentifyResponse(region=THERE, known=self.known)


def scenario_with(commands):
    """Run a scenario that is given the control plane, how to run `quorate regions`, and the other region."""

    async def scenario(control):
        peers = Peers(control.catalog, HERE, lambda: "cluster", open_channel)
        api = AdminApi(
            control.catalog,
            control.cluster,
            control.nodes,
            HERE,
            "000000000000",
            lambda: 1.0,
            admin_context=None,
            may_scan=None,
            cluster_backups=None,
            encryption=None,
            triggers=None,
            replicas=ReplicaSurvey(control.catalog, control.cluster, peers, lambda: 1.0),
            advisor=None,
            slow_requests=None,
        )
        server, routers = AdminServer(api, grpc.aio.server()), grpc.aio.server()
        port = await server.start("127.0.0.1:0")
        there = Routers()
        replication_pb2_grpc.add_ReplicationServicer_to_server(there, routers)
        there.endpoint = f"127.0.0.1:{routers.add_insecure_port('127.0.0.1:0')}"
        await routers.start()

        async def regions(*arguments):
            return await asyncio.to_thread(
                cli.main, ["regions", *arguments, "--admin", f"127.0.0.1:{port}"]
            )

        try:
            await commands(control, regions, there)
        finally:
            await peers.close()
            await routers.stop(0)
            await server.stop(0)

    run(scenario)


def known(control):
    row = control.cluster.row(setting_key(REGIONS))
    return {} if row is None else dict(row.values)


def test_a_region_is_added_shown_and_removed(capsys):
    async def commands(control, regions, there):
        assert await regions("add", THERE, there.endpoint) == 0
        said = capsys.readouterr().out.splitlines()
        assert said[0] == f"{HERE} knows {THERE} at {there.endpoint}"
        assert said[1] == f"{THERE} does not know {HERE} yet: tell it in the same way"
        assert known(control) == {THERE: there.endpoint}

        await control.until(lambda view: REGIONS in view.settings)
        for arguments in ((), ("list",)):
            assert await regions(*arguments, "--json") == 0
            found = {each["name"]: each for each in json.loads(capsys.readouterr().out)}
            assert found[THERE]["endpoint"] == there.endpoint
            assert found[HERE]["is_local"]

        there.known.append(HERE)
        assert await regions("add", THERE, there.endpoint, "--json") == 0
        assert json.loads(capsys.readouterr().out) == {"known": [THERE, HERE], "asked": HERE}

        assert await regions("remove", THERE) == 0
        assert capsys.readouterr().out == f"{THERE} is not known any more\n"
        assert known(control) == {}
        assert await regions("remove", THERE) == 1
        assert capsys.readouterr().err.splitlines()[1:] == [f"quorate: there is no region {THERE}"]

    scenario_with(commands)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("add", "EU", "a:1"), "'EU' is no name of a region"),
        (("add", THERE, "somewhere"), "'somewhere': expected host:port"),
        (("add", THERE, "a:0"), "'a:0': expected the host and port of a region's routers"),
        (("add", THERE, ":1"), "':1': expected the host and port of a region's routers"),
        (("add", "ap-south-1", "{there}"), "at {there} is eu-west-1, not ap-south-1"),
        (("add", THERE, "127.0.0.1:1"), "no region answers at 127.0.0.1:1 (UNAVAILABLE)"),
        (("remove", HERE), "us-east-1 is this region"),
    ],
)
def test_what_is_refused(capsys, arguments, message):
    async def commands(control, regions, there):
        before = known(control)
        assert await regions(*(each.format(there=there.endpoint) for each in arguments)) == 1
        assert message.format(there=there.endpoint) in capsys.readouterr().err
        assert known(control) == before

    scenario_with(commands)


def test_a_region_that_has_just_started_is_added_while_older_channels_wait_to_connect_again():
    (port,) = free_ports(1)
    endpoint, routers = f"127.0.0.1:{port}", Routers()

    async def commands(control, regions, _there):
        server = grpc.aio.server()
        replication_pb2_grpc.add_ReplicationServicer_to_server(routers, server)
        async with open_channel(endpoint) as older:
            with pytest.raises(grpc.aio.AioRpcError, match="UNAVAILABLE"):
                await replication_pb2_grpc.ReplicationStub(older).Identify(IdentifyRequest())
            server.add_insecure_port(endpoint)
            await server.start()
            try:
                assert await regions("add", THERE, endpoint) == 0
            finally:
                await server.stop(0)
        assert known(control) == {THERE: endpoint}

    long_wait = dict.fromkeys(
        ("grpc.initial_reconnect_backoff_ms", "grpc.max_reconnect_backoff_ms"), 60_000
    )
    real = channels._channel_options
    with mock.patch.object(
        channels, "_channel_options", lambda options: real((*options, *long_wait.items()))
    ):
        scenario_with(commands)


def test_a_region_that_does_not_answer_can_be_added_unchecked():
    async def commands(control, regions, _there):
        assert await regions("add", THERE, "127.0.0.1:1", "--unchecked") == 0
        assert known(control) == {THERE: "127.0.0.1:1"}

    scenario_with(commands)


def test_a_region_that_is_gone_for_good_is_let_go(capsys):
    async def commands(control, regions, _there):
        await control.created(SMALL)
        control.ask(SettingRow(REGIONS, {THERE: "127.0.0.1:1"}))
        replication = global_table({THERE: State.ACTIVE}).replication
        row = control.table()
        control.ask(replace(row, replication=replication, rules_version=2, version=row.version + 1))
        await control.until(lambda view: view.tables["orders"].replication is not None)
        assert await regions("remove", THERE) == 1
        assert "eu-west-1 has replicas of orders" in capsys.readouterr().err
        assert known(control) == {THERE: "127.0.0.1:1"}

        assert await regions("remove", THERE, "--force") == 0
        assert "replicas let go: orders" in capsys.readouterr().out
        await control.until(is_settled)
        assert control.table().replication is None

    scenario_with(commands)


@pytest.mark.parametrize("dropped", [HERE, THERE])
def test_the_changes_of_one_table_are_abandoned(capsys, dropped):
    async def commands(control, regions, _there):
        await control.created(SMALL)
        control.ask(SettingRow(REGIONS, {THERE: "b:1"}))
        replication = global_table({THERE: State.ACTIVE}).replication
        row = control.table()
        control.ask(replace(row, replication=replication, rules_version=2, version=row.version + 1))
        await control.until(lambda view: view.tables["orders"].replication is not None)
        for name, reason in (("orders", "no replica of orders is being"), ("", "no table ''")):
            assert await regions("abandon-changes", name) == 1
            assert reason in capsys.readouterr().err

        control.seconds = 3600.0
        if dropped == HERE:
            control.delete_table()
        else:
            going = global_table({THERE: State.DROPPED}).replication
            control.change(replication=going, status="UPDATING")
        await control.until(lambda view: any(map(waiting_reason, view.jobs.values())))
        assert await regions("abandon-changes", "orders") == 0
        out, err = capsys.readouterr()
        assert f"orders no longer waits for {THERE}" in out
        assert re.search(rf"{THERE} lacks (at least )?\d+ changes of orders", err)
        await control.until(lambda view: not view.jobs)
        left = [table.replication for table in control.catalog.view.tables.values()]
        assert left == ([] if dropped == HERE else [None])
        assert known(control) == {THERE: "b:1"}

    scenario_with(commands)


def test_a_stranded_replica_cannot_be_repaired_but_its_loss_can_be_accepted(capsys):
    async def commands(control, regions, _there):
        await control.created(SMALL)
        for name, reason in (
            ("orders", "with replicas"),
            ("other", "no table other"),
            ("", "no table ''"),
        ):
            assert await regions("repair", name) == 1
            assert reason in capsys.readouterr().err
        control.change(
            replication=global_table({HERE: State.FILLING, THERE: State.GONE}).replication
        )
        await control.until(lambda view: view.tables["orders"].replication is not None)
        assert await regions("repair", "orders") == 1
        shown = capsys.readouterr()
        assert "stranded" in shown.out
        assert f"orders is not proven in {HERE}" in shown.err

        assert await regions("accept-loss", "orders") == 0
        assert "as a regional table" in capsys.readouterr().out
        await control.until(lambda view: view.tables["orders"].replication is None)

    scenario_with(commands)


def test_an_interrupted_repair_is_no_success(monkeypatch, capsys):
    def interrupt(*_):
        raise KeyboardInterrupt

    async def commands(_control, regions, _there):
        assert await regions("repair", "orders") == 1
        assert "interrupted before the proof" in capsys.readouterr().err

    monkeypatch.setattr("cli.regions.running.ask_admin", interrupt)
    scenario_with(commands)


@pytest.mark.parametrize(
    ("known", "before", "told", "expected"),
    [
        ({}, {}, {"a": "1"}, {"a": "1"}),
        ({"a": "1"}, {"a": "1"}, {"a": "2"}, {"a": "2"}),
        ({"a": "1", "b": "1"}, {"a": "1", "b": "1"}, {"a": "1"}, {"a": "1"}),
        # What an operator said stays: another address, a region more, one less.
        ({"a": "9"}, {"a": "1"}, {"a": "1"}, {"a": "9"}),
        ({"a": "1", "b": "1"}, {"a": "1"}, {"a": "1", "c": "1"}, {"a": "1", "b": "1", "c": "1"}),
        ({}, {"a": "1"}, {"a": "1", "c": "1"}, {"c": "1"}),
    ],
)
def test_what_admin_processes_are_told_is_merged(known, before, told, expected):
    assert merged(known, before, told) == expected


def test_what_an_operator_said_outlives_admin_processes():
    async def commands(control, regions, there):
        told = {HERE: "a:1"}

        async def start(endpoints, holds):
            await RegionReconciler(control.catalog, endpoints).reconcile()
            await control.until(
                lambda view: REGIONS in view.settings and holds(view.settings[REGIONS].values)
            )

        await start(told, lambda values: values == told)
        assert await regions("add", THERE, there.endpoint) == 0
        both = {HERE: "a:1", THERE: there.endpoint}
        await start(told, lambda values: values == both)
        await start({HERE: "a:2"}, lambda values: values == both | {HERE: "a:2"})

    scenario_with(commands)
