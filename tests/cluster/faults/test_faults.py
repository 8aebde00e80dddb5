"""The cluster's guarantees when its processes die: real processes, fsync on, kill -9."""

import random
import time

import pytest

from tests.cluster.fault_table import (
    TABLE,
    assert_linearizable,
    create_table,
    get,
    groups_of_table,
    put,
    wait_writable,
)
from tests.cluster.harness import LocalCluster
from tests.cluster.workload import Answer, WireClient, Workload
from tests.support.waiting import wait_until


@pytest.mark.parametrize("victim", ["leader", "follower", "catalog leader", "router", "admin"])
def test_kill_any_one_process_under_load(own_cluster: LocalCluster, victim: str):
    create_table(own_cluster)
    group = groups_of_table(own_cluster)[0]
    leader = wait_until(lambda: own_cluster.leader_of(group), 10, "a leader")
    others = [p["name"] for p in own_cluster.processes("storagenode") if p["name"] != leader]
    name = {
        "leader": leader,
        "follower": others[0],
        "catalog leader": wait_until(lambda: own_cluster.leader_of(0), 10, "a catalog leader"),
        "router": own_cluster.processes("router")[0]["name"],
        "admin": own_cluster.processes("admin")[0]["name"],
    }[victim]
    with Workload(lambda: own_cluster.http, TABLE, clients=6, keys=12, seed=1) as load:
        time.sleep(1.5)
        own_cluster.kill(name)
        if victim == "router":
            own_cluster.restart(name)
        killed = time.monotonic()
        # Writes go on within a few seconds: each client has had an answer after the kill.
        wait_until(
            lambda: sum(t > killed + 0.5 for t in list(load.acknowledged_at)) > 50,
            15,
            f"writes go on after {victim} died",
        )
        if victim != "router":
            own_cluster.restart(name)
        time.sleep(1.5)
    wait_writable(own_cluster)
    load.read_back()
    assert_linearizable(load)
    assert load.longest_write_gap_s() < 8


def test_kill_everything_at_once_and_restart(own_cluster: LocalCluster):
    create_table(own_cluster)
    chance = random.Random(5)
    with Workload(lambda: own_cluster.http, TABLE, clients=6, keys=12, seed=2) as load:
        time.sleep(1.0 + chance.random())
        names = [p["name"] for p in own_cluster.processes()]
        for name in names:
            own_cluster.kill(name)
        time.sleep(0.2)
        for name in names:
            own_cluster.restart(name)
        wait_until(own_cluster.is_ready, 30, "cluster ready again")
        wait_writable(own_cluster)
        time.sleep(1.0)
    load.read_back()
    assert sum(map(len, load.histories.values())) > 200
    assert_linearizable(load)


def test_leader_changes_one_after_the_other_keep_reads_linearizable(own_cluster: LocalCluster):
    create_table(own_cluster, partitions=1)
    (group,) = groups_of_table(own_cluster)
    with Workload(lambda: own_cluster.http, TABLE, clients=6, keys=8, seed=3) as load:
        for how in ("kill", "pause", "kill"):
            time.sleep(1.0)
            name = wait_until(lambda: own_cluster.leader_of(group), 15, "a leader")
            if how == "kill":
                own_cluster.kill(name)
                time.sleep(2.5)
                own_cluster.restart(name)
            else:
                # Longer than any lease: the old leader wakes up in a world that has moved on.
                own_cluster.pause(name)
                time.sleep(3.0)
                own_cluster.resume(name)
            wait_writable(own_cluster)
    load.read_back()
    assert_linearizable(load)


def test_with_two_of_three_zones_down_nothing_lies(own_cluster: LocalCluster):
    create_table(own_cluster)
    client = WireClient(own_cluster.http, timeout_s=30)
    for n in range(20):
        put(client, f"k{n}", n)
    down = [p["name"] for p in own_cluster.processes("storagenode") if p["az"] in ("az2", "az3")]
    for name in down:
        own_cluster.kill(name)
    for attempt in (
        lambda: put(client, "k1", 100),
        lambda: get(client, "k1"),
        lambda: client.call(
            "Query", TableName=TABLE, ConsistentRead=True, KeyConditionExpression="pk = :p",
            ExpressionAttributeValues={":p": {"S": "k1"}},
        ),
        lambda: client.call("Scan", TableName=TABLE, ConsistentRead=True),
    ):  # fmt: skip
        with pytest.raises(Answer) as raised:
            attempt()
        assert raised.value.status in (500, 503)
        assert raised.value.code in ("InternalServerError", "ServiceUnavailable")
    # The remaining replica still serves eventually consistent reads.
    assert get(client, "k2", strong=False) == 2
    own_cluster.restart(down[0])
    wait_writable(own_cluster, 30)
    for n in range(2, 20):
        assert get(client, f"k{n}") == n
    assert get(client, "k1") in (1, 100)  # its outcome was reported as unknown
    put(client, "k1", 101)
    assert get(client, "k1") == 101
