"""A cluster that has filled its own disks refuses more data, can delete a table, and then goes on."""

import os
import shutil
from contextlib import ExitStack
from itertools import count

import pytest
from botocore.exceptions import ClientError

from tests.chaos.disks import resize, small_disk, why_not_mount
from tests.cluster.harness import running_cluster
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("mount")

NODES = ("storage-az1-0", "storage-az2-0", "storage-az3-0")
RESERVE_MB = 1024
LARGE_MB = 4 * RESERVE_MB
"""The size of the disks at the start, so that nodes take the whole reserve. A tmpfs takes no memory yet."""
DISKS_MB = (RESERVE_MB // 2 + 120, RESERVE_MB + 330, RESERVE_MB + 330)
"""The first disk is full at once, and exhausted before the others are full."""
FREED_S = 45
"""Less than the minute after which a snapshot that pins the deleted table would expire by itself."""


def key(number):
    return {"pk": {"S": str(number)}}


def test_a_cluster_whose_disks_are_full_deletes_a_table_and_goes_on(tmp_path):
    assert not why_not_mount()
    data = tmp_path / "data"
    with ExitStack() as stack:
        for name in NODES:
            stack.enter_context(small_disk(data / name, LARGE_MB))
        cluster = stack.enter_context(running_cluster(data, "--no-restart"))
        for name, size_mb in zip(NODES, DISKS_MB, strict=True):
            resize(data / name, size_mb)
        client = cluster.client(retries={"total_max_attempts": 1})
        for table in ("large", "small"):
            client.create_table(**create_request(table, "S"))
            client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1})

        def put(table, number, size=1):
            """The error's message, or None."""
            try:
                client.put_item(TableName=table, Item={**key(number), "v": {"B": os.urandom(size)}})
            except ClientError as error:
                return error.response["Error"]["Message"]
            return None

        assert put("small", 0) is put("small", 1) is None
        for number in count():
            if "disks of the storage nodes are full" in (put("large", number, 390_000) or ""):
                break
            assert number < 3000
        first, *others = (shutil.disk_usage(data / name) for name in NODES)
        assert first.used < min(each.used for each in others), "the first one stopped following"
        assert "Item" in client.get_item(TableName="large", Key=key(0), ConsistentRead=True)
        client.delete_item(TableName="small", Key=key(0))

        client.delete_table(TableName="large")
        wait_until(lambda: put("small", 2) is None, FREED_S, "writes are taken again")

        # The last replicas of the deleted table have no leader until they are closed too.
        wait_until(cluster.is_ready, 60, "no process has ended")

        resize(data / NODES[0], LARGE_MB)
        # Without this node, a write needs the one that was exhausted.
        cluster.kill(NODES[1])
        wait_until(lambda: put("small", 3) is None, 60, "the first node has caught up")
        items = client.scan(TableName="small", ConsistentRead=True)["Items"]
        assert sorted(item["pk"]["S"] for item in items) == ["1", "2", "3"]
