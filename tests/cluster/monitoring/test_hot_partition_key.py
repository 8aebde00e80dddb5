"""A partition key with 30 % of a table's puts and gets, under many sort keys, is named with its share."""

import json
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from admin.control.console import survey
from cli import main as cli
from runtime.process.relay import ANY_TABLE
from tests.cluster.harness import running_cluster
from tests.conformance.tables import create_request
from tests.local.console.calls import call
from tests.local.console.test_admin import relay
from tests.local.database import on_loop, started
from tests.support.waiting import wait_until

SHARE = pytest.approx(0.3, rel=0.2)
TABLE = create_request("items", "SS", Tags=[{"Key": "quorate:partitions", "Value": "4"}])


def traffic(seed, count):
    """The names of operations, each with its members."""
    chance = random.Random(seed)
    for _ in range(count):
        partition = "big-tenant" if chance.random() < 0.3 else f"tenant-{chance.randrange(5_000)}"
        key = {"pk": {"S": partition}, "sk": {"S": str(chance.randrange(1_000))}}
        yield ("PutItem", {"Item": key}) if chance.random() < 0.5 else ("GetItem", {"Key": key})


def check_heat_map(found):
    whole = found["whole"]
    total = sum(whole["bands"])
    assert max(whole["bands"]) / total == SHARE
    first, *others = whole["partition_keys"]
    assert first["name"] == [["pk", "big-tenant"]]
    assert first["load"] / total == SHARE
    assert whole["bands"][first["band"]] == max(whole["bands"])
    assert all(each["load"] / total < 0.03 for each in others + whole["keys"])


def check_advice(advice):
    (finding,) = (each for each in advice["findings"] if each["kind"] == "hot_partition_key")
    assert int(finding["title"].split()[4].rstrip("%")) / 100 == SHARE
    assert finding["keys"] == ["big-tenant"]


@on_loop
async def test_the_heat_map_and_advice_name_it_now_and_hours_later(monkeypatch):
    monkeypatch.setattr(survey, "FRESH_S", 0)
    monkeypatch.setattr("storagenode.replicas.load.POLL_S", 1e-6)
    async with started() as database:
        await database.call("CreateTable", **TABLE)
        await relay(database, "Overview")  # rates count from the first look
        for operation, members in traffic(seed=1, count=900):
            await database.on_table(operation, **members)
        check_heat_map(
            await relay(database, "HeatMap", {"table": "items"}, readable_table_id=ANY_TABLE)
        )
        check_advice(await relay(database, "Advise", {"table_name": "items", "days": 1}))

        # Only one stored minute, a sixth of which had load, may name the key from here on.
        monkeypatch.setattr("services.advice.hot_keys.LOAD_MIN", 0.1)
        monkeypatch.setattr("services.advice.hot_keys.LASTING_S", 60)
        monkeypatch.setattr("admin.control.monitoring.advice.key_loads.LOAD_MIN", float("inf"))
        monkeypatch.setattr("admin.control.console.heat.RATE_MIN", float("inf"))
        await database.advance(7_200)
        request = {"table": "items", "minutes": 360}
        check_heat_map(await relay(database, "HeatMap", request, readable_table_id=ANY_TABLE))
        check_advice(await relay(database, "Advise", {"table_name": "items", "days": 1}))


def test_it_is_named_on_a_cluster_where_its_items_span_partitions(tmp_path, capsys):
    with running_cluster(tmp_path) as cluster, closing(cluster.client()) as dynamodb:
        dynamodb.create_table(**TABLE)
        dynamodb.get_waiter("table_exists").wait(
            TableName="items", WaiterConfig={"Delay": 0.2, "MaxAttempts": 300}
        )
        methods = {"PutItem": dynamodb.put_item, "GetItem": dynamodb.get_item}

        def send(seed, count):
            with ThreadPoolExecutor(4) as pool:
                requests = traffic(seed, count)
                list(pool.map(lambda it: methods[it[0]](TableName="items", **it[1]), requests))

        def quorate(*arguments):
            assert cli.main([*arguments, "--data-dir", str(tmp_path), "--json"]) == 0
            return json.loads(capsys.readouterr().out)

        def busy_partitions():
            # Nodes renew their rates twice a second at most, so the first requests may not show yet.
            send(seed=1, count=400)
            return quorate("top", "items", "--once")["partitions"]

        busiest = wait_until(busy_partitions, 60, "the load shows")[0]["group"]
        quorate("split", str(busiest), "--at-load", "--wait")
        send(seed=2, count=1_200)
        found = call(cluster.http, "HeatMap", {"table": "items"}, key=None)
        band = found["whole"]["partition_keys"][0]["band"]
        assert band in [int(bound * found["bands"]) for bound in found["bounds"]]
        check_heat_map(found)
        check_advice(quorate("advise", "items"))
        first = quorate("top", "items", "--once", "--partitions", "1")["partition_keys"][0]
        assert json.loads(first["key"]) == {"pk": {"S": "big-tenant"}}
        assert (first["share"], first["partitions"]) == (SHARE, 2)
