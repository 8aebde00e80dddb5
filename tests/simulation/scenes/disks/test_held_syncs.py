"""Reads need no disk: a whole cluster answers them while syncs of its logs are held."""

from dataclasses import replace

import pytest

from raft.group import Settings
from tests.simulation.clusters import processes
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters, addition, place

HELD_S = 0.6
"""Three leases long, and short of a disk that counts as hung."""
QUICK_SYNC_S = 0.0002
PROMPT_S = 0.005
"""A few round trips on the calm network."""


def reads_of(name):
    """Return a strong get and a strong Query of a counter."""
    query = {
        "TableName": "counters",
        "KeyConditionExpression": "pk = :pk",
        "ExpressionAttributeValues": {":pk": {"S": name}},
    }
    strong = {"ConsistentRead": True}
    return ("GetItem", place(name) | strong), ("Query", query | strong)


def value_of(reply):
    status, answer = reply
    assert status == 200, answer
    return int((answer.get("Item") or answer["Items"][0])["n"]["N"])


@pytest.mark.parametrize("has_leases", [True, False])
@pytest.mark.parametrize("held", ["leader", "follower", "followers", "all"])
def test_reads_are_answered_during_a_held_sync(tmp_path, monkeypatch, held, has_leases):
    settings = Settings() if has_leases else replace(Settings(), clock_drift_margin=1.0)
    monkeypatch.setattr(processes, "SETTINGS", settings)
    with calm_cluster(tmp_path, 0.0001) as (world, cluster):
        for node in cluster.nodes:
            node.disk_delay = lambda: QUICK_SYNC_S
        counters = Counters(world, cluster)
        name = counters.low
        leader, replica = counters.leader(name)
        followers = [node for node in cluster.nodes if node is not leader]
        nodes = {"leader": [leader], "follower": followers[:1], "followers": followers}.get(
            held, cluster.nodes
        )
        until = world.now + HELD_S
        for node in nodes:
            node.disk_delay = lambda: max(until - world.now, QUICK_SYNC_S)
        written = counters.begin("UpdateItem", addition(name))
        world.run(world.now + 0.03)
        expected = 2 if held == "follower" else 1

        while world.now < until - 0.1:
            assert all(node.product.core.host.is_writing for node in nodes)
            assert bool(written) is (held == "follower")
            assert replica.status.group.lease_is_valid() is has_leases
            for operation, members in reads_of(name):
                began = world.now
                assert value_of(counters.call(operation, members)) == expected
                assert world.now - began < PROMPT_S
            assert value_of(counters.call("GetItem", place(name))) == expected
            assert counters.call("DescribeTable", {"TableName": "counters"})[0] == 200
            if held == "follower":
                assert counters.call("UpdateItem", addition(name))[0] == 200
                expected += 1
            assert world.now < until
            world.run(world.now + 0.01)

        counters.wait(lambda: written)
        assert written[0][0] == 200
        assert counters.values()[0] == max(expected, 2)
        assert counters.leader(name)[0] is leader
