"""A node that is short of disk space sheds its replicas under writes, and its disk shows the space again."""

import random
import shutil
from contextlib import ExitStack

import pytest

from tests.chaos.disks import resize, small_disk, why_not_mount
from tests.cluster.fault_table import TABLE, create_table, wait_writable
from tests.cluster.harness import is_whole, running_cluster
from tests.cluster.operators import Writers, quorate, start_node
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("mount")

SHORT, SPARE = "storage-az1-0", "spare"
RESERVE_MB = 1024
SHED_MB = RESERVE_MB * 3 // 2
LACKING_MB = 10
PARTITIONS, ITEMS = 3, 150


def item(number):
    return {"pk": {"S": str(number)}, "v": {"B": random.Random(number).randbytes(300_000)}}


def held_by(cluster, name):
    """Count the table's replicas on a node."""
    status = cluster.status()
    ids = {node["node_id"] for node in status["nodes"] if node["name"] == name}
    (table,) = (each for each in status["tables"] if each["name"] == TABLE)
    return sum(r["node_id"] in ids for p in table["partitions"] for r in p["replicas"])


def test_a_nearly_full_node_sheds_replicas_until_its_disk_has_room(tmp_path):
    assert not why_not_mount()
    data = tmp_path / "data"
    with ExitStack() as stack:
        for name in (SHORT, SPARE):
            stack.enter_context(small_disk(data / name, 4 * RESERVE_MB))
        cluster = stack.enter_context(running_cluster(data, "--no-restart"))
        create_table(cluster, PARTITIONS)
        client = cluster.client()
        for number in range(ITEMS):
            client.put_item(TableName=TABLE, Item=item(number))

        def is_short():
            return f"short of disk space: {SHORT}" in quorate(cluster, "status")[1]

        # From here on, only a lack of space moves a replica.
        assert quorate(cluster, "balancing", "pause")[0] == 0
        assert not is_short()
        used_mb = shutil.disk_usage(data / SHORT).used >> 20
        resize(data / SHORT, used_mb + SHED_MB - LACKING_MB)
        wait_until(is_short, 60, "the status warns", 1.0)
        assert held_by(cluster, SHORT) == PARTITIONS, "its zone has no other node"

        with Writers(cluster, 1) as writers:
            spare = start_node(cluster, SPARE, "az1")
            stack.callback(spare.wait, 30)
            stack.callback(spare.terminate)
            wait_until(lambda: held_by(cluster, SHORT) < PARTITIONS, 120, "a replica has left", 1.0)
            wait_until(lambda: not cluster.status()["jobs"], 120, "the moves have ended", 1.0)
        assert writers.requests
        assert writers.failures == []

        wait_until(lambda: shutil.disk_usage(data / SHORT).free > SHED_MB << 20, 120, "free space")
        wait_until(lambda: not is_short(), 60, "the warning ends", 1.0)
        wait_until(lambda: is_whole(cluster, set()), 60, "three replicas of each partition", 1.0)
        assert held_by(cluster, SPARE) == PARTITIONS - held_by(cluster, SHORT) > 0
        status, text = quorate(cluster, "scrub")
        assert status == 0, text

        # Without this node, a majority needs the replicas that have moved.
        cluster.kill("storage-az2-0")
        wait_writable(cluster, 60)
        for expected in map(item, range(ITEMS)):
            key = {"pk": expected["pk"]}
            assert (
                client.get_item(TableName=TABLE, Key=key, ConsistentRead=True)["Item"] == expected
            )
