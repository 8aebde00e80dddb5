"""`quorate partitions`, `top`, `split` and `jobs`, asked of an admin over gRPC whose nodes are in memory."""

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace

import grpc
import pytest

from admin.admin_api import AdminApi, AdminServer
from cli import main as cli
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import KeySchema, encode_key
from proto import control_pb2
from tests.unit.admin.harness import TABLE, index, run

SMALL = replace(
    TABLE,
    tags=(("quorate:partitions", "2"),),
    global_indexes=(index(1),),
    next_index_number=2,
)


def scenario_with(commands):
    """Run a scenario that is given the control plane, and how to run a command."""

    async def scenario(control):
        api = AdminApi(
            control.catalog,
            control.cluster,
            control.nodes,
            "us-east-1",
            "000000000000",
            lambda: control.seconds,
            admin_context=None,
            cluster_backups=None,
            encryption=None,
            triggers=SimpleNamespace(states=list),
            replicas=None,
            advisor=None,
            slow_requests=None,
            may_scan=lambda _name: True,
        )
        server = AdminServer(api, grpc.aio.server())
        port = await server.start("127.0.0.1:0")

        async def quorate(*arguments):
            return await asyncio.to_thread(cli.main, [*arguments, "--admin", f"127.0.0.1:{port}"])

        try:
            await control.created(SMALL)
            await commands(control, quorate)
        finally:
            await server.stop(0)

    run(scenario)


def test_partitions(capsys):
    async def commands(control, quorate):
        (first, second) = control.catalog.view.partitions(256).rows
        for open_ in control.nodes.replicas.values():
            open_[second.group].read_units_s = 4.0
            open_[second.group].write_units_s = 0.25
            open_[second.group].item_count = 7
        assert await quorate("partitions", "orders") == 0
        head, *rows = capsys.readouterr().out.splitlines()
        assert head.split() == [
            "GROUP", "TABLE", "HASHES", "ITEMS", "BYTES", "READS/S", "WRITES/S", "LEADER", "OTHERS",
        ]  # fmt: skip
        cells = [row.split() for row in rows]
        assert [row[1:7] for row in cells[:2]] == [
            ["orders", "00000000-80000000", "0", "0", "0", "0"],
            ["orders", "80000000-end", "7", "0", "12", "0.2"],
        ]
        assert cells[2][1] == "orders/by-1"
        assert len({*cells[0][7:]}) == 3, "the leader, and two others"
        assert await quorate("partitions", "--json") == 0
        found = json.loads(capsys.readouterr().out)
        assert [each["group"] for each in found] == [
            0, first.group, second.group, *(r.group for r in control.catalog.view.partitions(256, 1)),
        ]  # fmt: skip
        assert found[2]["read_units_s"] == 12
        assert await quorate("partitions", "nothing") == 1
        assert "there is no table nothing" in capsys.readouterr().err

    scenario_with(commands)


def test_a_table_is_split_and_a_partition_and_what_cannot_be_is_told(capsys):
    async def commands(control, quorate):
        (first, second) = control.catalog.view.partitions(256).rows
        control.nodes.unsplittable[first.group] = "one key has 80 % of the load"
        assert await quorate("split", "orders", "--wait") == 1
        refused, done = capsys.readouterr().out.splitlines()
        assert refused == f"group {first.group}: not split: one key has 80 % of the load"
        assert done.startswith(f"group {second.group}: split; group ")
        await control.until(lambda view: not view.jobs)
        rows = control.catalog.view.partitions(256).rows
        assert len(rows) == 3
        assert len(control.catalog.view.partitions(256, 1)) == 2, "its index is another matter"
        assert await quorate("partitions") == 0
        assert "not split: one key has 80 % of the load" in capsys.readouterr().out

        control.runner.act(False)
        assert await quorate("split", str(rows[2].group), "--at-load", "--json") == 0
        (asked,) = json.loads(capsys.readouterr().out)
        (job,) = control.catalog.view.jobs.values()
        assert (asked["group"], asked["child"]) == (rows[2].group, job.args["child"])
        assert job.args["by_load"] == 1
        assert "at" not in job.args
        assert await quorate("split", str(rows[2].group)) == 1
        assert "something else is being done with it" in capsys.readouterr().out
        assert await quorate("jobs") == 0
        _, line = capsys.readouterr().out.splitlines()
        assert f"group {rows[2].group} into it and {asked['child']}: asked" in line
        assert await quorate("jobs", "--json") == 0
        assert json.loads(capsys.readouterr().out)[0]["kind"] == "split"
        for nothing in ("0", "99", "nothing"):
            assert await quorate("split", nothing) == 1
            assert f"there is no table and no partition {nothing}" in capsys.readouterr().err

    scenario_with(commands)


def test_top(capsys):
    async def commands(control, quorate):
        assert await quorate("top", "--once") == 0
        assert capsys.readouterr().out == "nothing is being read or written\n"
        (first, second) = control.catalog.view.partitions(256).rows
        keys = [{"pk": {"S": name}} for name in ("hot", "warm")]
        for number, open_ in enumerate(control.nodes.replicas.values()):
            for row, units in ((first, 10.0), (second, 300.0)):
                open_[row.group].read_units_s = units
            # Each replica sees its own part of the reads.
            open_[second.group].hot_keys.extend(
                control_pb2.HotKey(
                    key=encode_key(256, KeySchema("pk", "S"), key),
                    share=share,
                    attributes=encode_item(key),
                )
                for key, share in zip(keys, (0.5, 0.3 if number else 0.0), strict=True)
            )
            open_[second.group].hot_partition_keys.extend(open_[second.group].hot_keys)
        assert await quorate("top", "--once", "--keys", "2") == 0
        of_tables, of_partitions = capsys.readouterr().out.split("\n\n")
        assert [line.split(maxsplit=3) for line in of_tables.splitlines()[1:]] == [
            ["orders", "48%", "1", '{"pk": {"S": "hot"}}'],
            ["orders", "19%", "1", '{"pk": {"S": "warm"}}'],
        ]
        _, *lines = of_partitions.splitlines()
        assert lines[0].split()[:4] == [str(second.group), "orders", "900", "0"]
        assert lines[0].endswith('50%  {"pk": {"S": "hot"}}')
        assert lines[1].split(maxsplit=1) == ["20%", '{"pk": {"S": "warm"}}']
        assert lines[2].split()[:3] == [str(first.group), "orders", "30"]
        assert await quorate("top", "orders", "--once", "--json", "--partitions", "1") == 0
        (found,) = json.loads(capsys.readouterr().out)["partitions"]
        assert found["group"] == second.group
        assert found["keys"][0]["share"] == pytest.approx(0.5)
        assert await quorate("top", "nothing", "--once") == 1
        assert "there is no table nothing" in capsys.readouterr().err

    scenario_with(commands)
