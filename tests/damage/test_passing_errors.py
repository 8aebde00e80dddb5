"""One call fails once on all three nodes, for each kind of file. The cluster gets over it, and loses nothing."""

import errno
from pathlib import Path

import pytest

from storagenode.encryption.inventory import FILES
from tests.chaos.disks import set_asides
from tests.cluster.fault_table import create_table
from tests.cluster.harness import node_id, scrub
from tests.cluster.operators import quorate
from tests.damage.faulty_disk import Fault
from tests.damage.supervised import FINAL_STATUSES, NODES, Supervised, supervised_cluster

CALLS = {errno.EIO: "sync", errno.ENOSPC: "write", errno.EMFILE: "create"}

ENGINE_LOG = "engine/[0-9]*.log"
IN_USE = ("log/*.raftlog", "engine/[0-9]*.ldb", ENGINE_LOG, "engine/blobs/*.blob")
AT_A_START = (
    "log/*.raftlog",
    "engine/[0-9]*.ldb",
    "engine/MANIFEST-*",
    "engine/[0-9]*.dbtmp",  # the next CURRENT
    "start.json*",
    "watermarks.json*",
    "peers.json*",
    "time.json*",
)
AT_ENCRYPTION = ("keys*", "node.json*")
BESIDE_AN_ABSENT_NODE = ("log/*.held*",)
NEVER_SYNCED = ("lock", "crash", "failed", "engine/LOCK", "engine/LOG")
"""A node that does not crash writes into none of these but `failed` and, through the C library, `LOG`."""

FURTHER_IN_USE = {
    errno.EIO: [("sync", "engine/MANIFEST-*"), ("sync", "log"), ("read", "log/*.raftlog")],
    errno.ENOSPC: [("write", "engine/MANIFEST-*")],
    # The periodic checks.
    errno.EMFILE: [("open", "log/*.raftlog"), ("open", "engine/*.ldb"), ("list", "engine/blobs")],
}
FURTHER_AT_A_START = {
    errno.EIO: [("sync", "engine"), ("read", "node.json")],
    errno.ENOSPC: [("write", "failed")],
    errno.EMFILE: [
        *(("create", name) for name in NEVER_SYNCED),
        *(("open", name) for name in ("engine/CURRENT", "watermarks.json", "node.json")),
        ("list", "log"),
    ],
}


def test_every_entry_of_a_data_directory_meets_the_faults():
    patterns = (*IN_USE, *AT_A_START, *AT_ENCRYPTION, *BESIDE_AN_ABSENT_NODE, *NEVER_SYNCED)
    covered = {pattern.partition("/")[0].rstrip("*") for pattern in patterns}
    # Only a damaged node writes the first two, and the third is written before there is any data. The
    # last is only read.
    assert FILES.keys() - covered == {
        "damaged",
        "reason",
        ".gitignore",
        "snapshots",
    }
    assert {2, 77, 78} == FINAL_STATUSES


def arm(nodes: Supervised, number: int, calls: list[tuple[str, str]], lasts: bool = False) -> None:
    for name, disk in nodes.disks.items():
        path = nodes.directories[name]
        disk.set(*(Fault(number, call, f"{path}/{at}", lasts) for call, at in calls))


def get_over(nodes: Supervised, what: object) -> None:
    """Wait until each fault has failed a call on each node, and the cluster is as it was."""
    try:
        nodes.until(lambda: not any(each.unmet() for each in nodes.disks.values()), f"{what}", 300)
    finally:
        print(what, {name: disk.unmet() for name, disk in nodes.disks.items()})
    nodes.assert_serves(f"{what}")
    nodes.until(nodes.cluster.is_ready, f"all are ready: {what}")
    assert not [each for path in nodes.directories.values() for each in set_asides(path)], what
    print("    exits so far:", [len(each) for each in nodes.exits.values()])


@pytest.mark.needs("cc")
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("number", CALLS, ids=errno.errorcode.get)
def test_the_cluster_gets_over_one_failed_call_on_every_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int
):
    monkeypatch.setenv("QUORATE_BLOBS_FROM_MB", "0")
    call = CALLS[number]
    with supervised_cluster(tmp_path, "--encryption=off") as nodes:
        cluster = nodes.cluster
        disks = [node_id(cluster, name) for name in NODES]
        create_table(cluster, partitions=1, name="spare")

        for fault in [*((call, each) for each in IN_USE), *FURTHER_IN_USE[number]]:
            arm(nodes, number, [fault])
            if fault == ("sync", ENGINE_LOG):  # which is synced only where a replica ends
                cluster.client().delete_table(TableName="spare")
            get_over(nodes, fault)

        # Each start ends at the first fault that it cannot do without, and the next one meets the next.
        nodes.stop(*NODES)
        for path in nodes.directories.values():
            for name in ("peers.json", "time.json"):
                (path / name).unlink()  # or it would be long before they are written again
        arm(nodes, number, [*((call, each) for each in AT_A_START), *FURTHER_AT_A_START[number]])
        nodes.start(*NODES)
        get_over(nodes, "at a start")

        # The others cannot hold the log for the absent node, which therefore needs a copy.
        for absent in NODES:
            arm(nodes, number, [(call, BESIDE_AN_ABSENT_NODE[0])])
            nodes.stop(absent)
            others = [disk for name, disk in nodes.disks.items() if name != absent]
            nodes.until(lambda them=others: not any(each.unmet() for each in them), "held logs")
            arm(nodes, number, [])
            nodes.start(absent)
            get_over(nodes, f"{absent} was absent")

        arm(nodes, number, [(call, each) for each in AT_ENCRYPTION])
        status, said = nodes.run(quorate, cluster, "encryption", "on")
        assert status == 0, said
        get_over(nodes, "encryption")

        assert "is damaged" not in cluster.log_path.read_text(errors="replace")

        # An error that outlasts some restarts, as when a storage array is away or full.
        ends = {name: len(each) + 3 for name, each in nodes.exits.items()}
        arm(nodes, number, [("read" if number == errno.EIO else call, "*")], lasts=True)
        nodes.until(lambda: all(len(nodes.exits[n]) >= ends[n] for n in NODES), "three ends each")
        arm(nodes, number, [])
        get_over(nodes, "an outage")

        nodes.until(lambda: scrub(cluster)[0] == 0, "all replicas are the same")
        assert [node_id(cluster, name) for name in NODES] == disks
        assert {status for each in nodes.exits.values() for status in each} == {74}
