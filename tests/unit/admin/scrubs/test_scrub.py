"""Which leaders are asked to compare replicas, and what is said of the answers."""

import asyncio
from types import SimpleNamespace

import pytest

from admin.control.nodes import NodeUnreachable
from admin.control.scrubs.replicas import ATTEMPTS_MAX, describe, scrub_partitions
from proto import admin_pb2, control_pb2


class FakeNodes:
    """Three nodes; group n is led by node n % 3, and by none before `settled`."""

    def __init__(self):
        self.asked = []
        self.failures = 0
        self.leaderless = set()
        self.skips = 0

    async def status(self, row, groups=(), hot_keys=0):
        number = int(row.node_id[-1])
        return control_pb2.NodeStatusResponse(
            node_id=row.node_id,
            replicas=[
                control_pb2.ReplicaStatus(
                    partition=control_pb2.Partition(group=group),
                    role="leader" if group % 3 == number else "follower",
                    term=2,
                )
                for group in groups
                if group not in self.leaderless
            ],
        )

    async def scrub(self, row, group):
        self.asked.append((row.node_id, group))
        if self.failures:
            self.failures -= 1
            raise NodeUnreachable("UNAVAILABLE: led elsewhere now")
        verdict = control_pb2.ScrubResponse.Verdict
        replicas = [verdict(replica_id=1, node_id="n", verdict="same")]
        if len(self.asked) <= self.skips:
            replicas.append(verdict(replica_id=2, node_id="m", verdict="skipped"))
        return control_pb2.ScrubResponse(index=50, replicas=replicas)


VIEW = SimpleNamespace(
    tables_by_id={
        256: SimpleNamespace(name="a", global_indexes=[SimpleNamespace(name="by-day", number=4)]),
        257: SimpleNamespace(name="b"),
    },
    streams={},
    jobs={},
    rows=lambda kind: {},
    groups=lambda: [
        SimpleNamespace(group=1, table_id=256, index=0),
        SimpleNamespace(group=2, table_id=256, index=4),
        SimpleNamespace(group=3, table_id=257, index=0),
    ],
    current_nodes=lambda: [SimpleNamespace(node_id=f"node-{n}") for n in range(3)],
)


def scrub(nodes, table=""):
    async def collect():
        return {r.group: r async for r in scrub_partitions(nodes, VIEW, table)}

    return asyncio.run(collect())


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    monkeypatch.setattr("admin.control.scrubs.replicas.RETRY_S", 0)


def test_the_leader_of_every_partition_is_asked_and_of_the_catalog():
    nodes = FakeNodes()
    found = scrub(nodes)
    assert sorted(nodes.asked) == [("node-0", 0), ("node-0", 3), ("node-1", 1), ("node-2", 2)]
    assert {group: result.table_name for group, result in found.items()} == {
        0: "", 1: "a", 2: "a", 3: "b",
    }  # fmt: skip
    assert all(describe(result)[0] for result in found.values())
    assert describe(found[2])[1].startswith("group 2 of a, index by-day:")
    assert set(scrub(FakeNodes(), "b")) == {3}


@pytest.mark.parametrize(("skips", "said"), [(1, "are the same"), (2, "on m was not compared")])
def test_a_replica_that_made_no_digest_gets_a_second_chance(skips, said):
    nodes = FakeNodes()
    nodes.skips = skips
    is_well, line = describe(scrub(nodes, "b")[3])
    assert is_well == (skips == 1)
    assert said in line


def test_a_leader_that_changes_is_looked_for_again():
    nodes = FakeNodes()
    nodes.failures = 2
    assert describe(scrub(nodes, "b")[3])[0]
    nodes.failures = ATTEMPTS_MAX
    is_good, text = describe(scrub(nodes, "b")[3])
    assert not is_good
    assert "not compared: UNAVAILABLE: led elsewhere now" in text
    nodes.leaderless.add(3)
    assert describe(scrub(nodes, "b")[3]) == (
        False, "group 3 of b: not compared: it has no leader",
    )  # fmt: skip


def test_what_is_said():
    replica = admin_pb2.PartitionScrub.Replica
    result = admin_pb2.PartitionScrub(
        group=4,
        table_name="t",
        index=9,
        replicas=[
            replica(replica_id=1, node_id="a", verdict="same"),
            replica(replica_id=2, node_id="b", verdict="differs"),
            replica(replica_id=3, node_id="c", verdict="silent"),
        ],
    )
    assert describe(result) == (
        False,
        "group 4 of t: at 9 replica 2 on b differs and is repaired, replica 3 on c did not answer",
    )
    good = admin_pb2.PartitionScrub(index=9, replicas=[replica(verdict="same")] * 3)
    assert describe(good) == (True, "group 0 of (catalog): 3 replicas are the same at 9")


@pytest.mark.parametrize(
    ("verdicts", "words"),
    [
        ("undecided silent silent", "could not be compared with a majority"),
        ("undecided undecided skipped damaged", "could not be compared with a majority"),
        ("undecided undecided silent", "differs, but no majority agrees"),
    ],
)
def test_a_replica_is_said_to_differ_only_if_a_majority_was_compared(verdicts, words):
    replica = admin_pb2.PartitionScrub.Replica
    replicas = [replica(node_id="a", verdict=each) for each in verdicts.split()]
    is_good, line = describe(admin_pb2.PartitionScrub(replicas=replicas))
    assert not is_good
    assert f"replica 0 on a {words}, " in line
