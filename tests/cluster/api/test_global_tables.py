"""Two regions, as `quorate up --regions` runs them: a table with replicas in both, and a region that goes and
returns.
"""

import json
import os
import re
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from cli.up.ports import PortBook
from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT
from tests.cluster.regions import HERE, ONE_NODE, THERE, Region, quorate, running_regions
from tests.support.waiting import wait_until

TABLE = "songs"


@pytest.fixture
def regions(tmp_path):
    with running_regions(tmp_path) as running:
        yield running


def items(client):
    pages = client.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
    return {item["pk"]["S"]: item["v"]["N"] for page in pages for item in page["Items"]}


def put(client, key, value):
    client.put_item(TableName=TABLE, Item={"pk": {"S": key}, "v": {"N": str(value)}})


def run_example(name, regions):
    """Run commands as the documentation has them, on these regions."""
    found = re.search(
        rf"<!-- example: {name} -->\n```sh\n(.*?)```", (ROOT / "docs/run/global-tables.md").read_text(), re.S
    )  # fmt: skip
    code = found[1].replace(".quorate", str(regions[0].data_dir.parent))
    for port, region in zip((50051, 50052), regions, strict=True):
        code = code.replace(f"127.0.0.1:{port}", region.grpc)
    path = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", **NO_AWS_ACCOUNT}
    done = subprocess.run(
        ["bash", "-euc", code], env=path, cwd=ROOT, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def statuses(table):
    return {each["RegionName"]: each["ReplicaStatus"] for each in table["Replicas"]}


def by_value():
    return {
        "IndexName": "by-value",
        "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "KEYS_ONLY"},
    }


def test_a_table_in_two_regions(regions):
    here, there = (region.region_client() for region in regions)
    assert f"{THERE} knows {HERE} at" in run_example("regions", regions)
    here.create_table(
        TableName=TABLE,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    here.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
    for number in range(250):
        put(here, f"old{number}", number)

    def add_replica():
        try:
            return here.update_table(
                TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE}}]
            )
        except ClientError as error:  # the catalog has the regions a moment after the start
            assert "is not supported" in str(error)

    added = wait_until(add_replica, 10, "the regions know each other")["TableDescription"]
    assert (added["TableStatus"], added["Replicas"]) == ("UPDATING", [])

    def is_active():
        table = here.describe_table(TableName=TABLE)["Table"]
        return table["TableStatus"] == "ACTIVE" and table

    table = wait_until(is_active, 30, "the replica is there")
    assert statuses(table) == {THERE: "ACTIVE"}
    assert table["GlobalTableVersion"] == "2019.11.21"
    assert len(items(there)) == 250, "ACTIVE: it has what there was"
    theirs = there.describe_table(TableName=TABLE)["Table"]
    assert statuses(theirs) == {HERE: "ACTIVE"}

    def are_same(expected=None):
        found = items(here)
        return found == items(there) and (expected is None or found.items() >= expected.items())

    # Both ways, and what is deleted stays so.
    put(here, "a", 1)
    put(there, "b", 2)
    here.delete_item(TableName=TABLE, Key={"pk": {"S": "old0"}})
    there.delete_item(TableName=TABLE, Key={"pk": {"S": "old1"}})
    wait_until(lambda: are_same({"a": "1", "b": "2"}) and len(items(here)) == 250, 10, "both same")
    assert "old0" not in items(there)
    shown = run_example("compare", regions)
    assert "songs in eu-west-1: 250 items, identical" in shown
    assert len(re.findall(r"\d+ s old +up to date", shown)) == 2

    def command(*arguments):
        return quorate(*arguments, "--data-dir", str(regions[0].data_dir))

    assert re.search(r"has everything, proof \d+ s old", command("regions").stdout)
    refused = command("regions", "accept-loss", TABLE)
    assert refused.returncode == 1
    assert "that refuses its clients" in refused.stderr

    # The same items at the same time: one write of each wins, in both regions.
    def write(client, sign):
        for number in range(100):
            put(client, f"c{number % 7}", sign * (number + 1))

    threads = [threading.Thread(target=write, args=each) for each in ((here, 1), (there, -1))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    wait_until(are_same, 10, "conflicts are decided alike")
    assert {abs(int(items(here)[f"c{number}"])) for number in range(7)} <= set(range(94, 101))

    # What all replicas have is changed in one region, whichever.
    here.update_table(
        TableName=TABLE,
        AttributeDefinitions=[{"AttributeName": "v", "AttributeType": "N"}],
        GlobalSecondaryIndexUpdates=[{"Create": by_value()}],
    )
    expiry = {"Enabled": True, "AttributeName": "expires"}
    there.update_time_to_live(TableName=TABLE, TimeToLiveSpecification=expiry)

    def has_index(client, status="ACTIVE"):
        indexes = client.describe_table(TableName=TABLE)["Table"].get("GlobalSecondaryIndexes", ())
        return [index["IndexStatus"] for index in indexes] == [status]

    wait_until(lambda: has_index(here) and has_index(there), 20, "both have the index")
    found = there.query(
        TableName=TABLE,
        IndexName="by-value",
        KeyConditionExpression="v = :v",
        ExpressionAttributeValues={":v": {"N": "249"}},
    )
    assert [item["pk"]["S"] for item in found["Items"]] == ["old249"]

    def time_to_live():
        return here.describe_time_to_live(TableName=TABLE)["TimeToLiveDescription"]

    enabled = {"TimeToLiveStatus": "ENABLED", "AttributeName": "expires"}
    wait_until(lambda: time_to_live() == enabled, 20, "this region has the time to live")

    # A region that is away, and returns.
    assert quorate("down", "--data-dir", str(regions[1].data_dir)).returncode == 0
    here.update_table(
        TableName=TABLE, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-value"}}]
    )
    for number in range(100):
        put(here, f"away{number}", number)
    here.delete_item(TableName=TABLE, Key={"pk": {"S": "a"}})

    def is_told():
        shown = command("regions").stdout
        assert THERE in shown
        return "behind" in shown

    wait_until(is_told, 20, "it is said to be behind")
    unproven = command("regions", "repair", TABLE, "--timeout", "8", "--json")
    assert unproven.returncode == 1
    assert [each["state"] for each in json.loads(unproven.stdout)] == ["unproven"] * 2
    assert f"unproven: {THERE} does not answer" in command("status").stdout
    assert command("wait", "--timeout", "60").returncode == 0
    regions[1].start()
    there = regions[1].region_client()
    wait_until(lambda: are_same({"away99": "99"}), 20, "it has caught up")
    assert "a" not in items(there)
    wait_until(
        lambda: "GlobalSecondaryIndexes" not in there.describe_table(TableName=TABLE)["Table"],
        20,
        "the index is gone there too",
    )

    # A replica is dropped, made anew, and deleted by its own region, whose last write is not lost.
    here.update_table(TableName=TABLE, ReplicaUpdates=[{"Delete": {"RegionName": THERE}}])
    assert "Replicas" not in wait_until(is_active, 20, "the replica is gone")
    assert there.list_tables()["TableNames"] == []
    add_replica()
    wait_until(is_active, 20, "the replica is there again")
    assert are_same({"away99": "99"})
    put(there, "last", 1)
    there.delete_table(TableName=TABLE)
    wait_until(lambda: "Replicas" not in (is_active() or {"Replicas": ()}), 20, "it is told")
    assert items(here)["last"] == "1"
    here.delete_table(TableName=TABLE)


@pytest.mark.needs("openssl")
def test_regions_talk_over_mutual_tls(tmp_path, monkeypatch):
    text = (ROOT / "docs/run/global-tables.md").read_text()
    code = re.search(r"<!-- example: certificates -->\n```sh\n(.*?)```", text, re.S)[1]
    subprocess.run(["bash", "-euc", code], cwd=tmp_path, check=True, capture_output=True)
    book = PortBook(tmp_path)
    ports = {name: book.reserve(name, "127.0.0.1") for name in (HERE, THERE)}
    endpoints = ",".join(f"{name}=127.0.0.1:{port}" for name, port in ports.items())
    flags = (*ONE_NODE, "--region-endpoints", endpoints)
    regions = [Region(tmp_path / f"data-{name}", name, flags) for name in ports]
    try:
        for region in regions:
            monkeypatch.setenv("QUORATE_REGION_TLS", str(tmp_path / region.name))
            monkeypatch.setenv("QUORATE_REGION_LISTEN", f"127.0.0.1:{ports[region.name]}")
            region.start()
        here, there = (region.region_client() for region in regions)
        here.create_table(
            TableName=TABLE,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        here.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        create = [{"Create": {"RegionName": THERE}}]
        here.update_table(TableName=TABLE, ReplicaUpdates=create)

        def is_there():
            return here.describe_table(TableName=TABLE)["Table"]["TableStatus"] == "ACTIVE"

        wait_until(is_there, 20, "the replica is there")
        put(there, "a", 1)
        wait_until(lambda: items(here) == {"a": "1"}, 10, "it is here")
        # The port for clients has nothing for regions any more.
        refused = quorate(
            "regions", "add", THERE, regions[1].grpc, "--data-dir", str(regions[0].data_dir)
        )
        assert "no region answers" in refused.stderr
    finally:
        for region in regions:
            region.stop()
        book.close()
