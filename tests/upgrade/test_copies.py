"""A cluster of the previous release is upgraded under writes, with copies of partitions under way."""

import random
import shutil
import sys
import threading

import pytest

from runtime.time_bounds import STOP_S
from tests.cluster.harness import (
    are_together,
    data_directory,
    http_get,
    is_whole,
    node_id,
    scrub,
    wait_until,
)
from tests.upgrade.load import create_table, numbers
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.rolling import STEP_S, UpgradedCluster

RECEIVED = "quorate_storagenode_snapshot_received_bytes_total"
ITEMS, ITEM_BYTES = 600, 10_000
SLOW = ("--snapshot-rate", str(512 << 10))
MID_COPY_BYTES = ITEMS * ITEM_BYTES // 4
OUTAGE_BYTES, LARGE_ITEM_BYTES = 200 << 20, 400_000
"""An outage misses more than the 128 MiB of log that a node keeps when it holds none for absent members."""


class MixedCluster(UpgradedCluster):
    """A cluster in which only the processes that were upgraded come back with today's code."""

    def start(self, timeout_s):
        super().start(timeout_s)
        self.gone_back = frozenset(each["name"] for each in self.processes())

    def copied_bytes(self, name):
        """Return the bytes of snapshots that a storage node has received since its start."""
        lines = http_get(self.process(name)["metrics"])[1].splitlines()
        return sum(float(each.split()[-1]) for each in lines if each.startswith(RECEIVED))


class Writer(threading.Thread):
    """Overwrites and deletes items all over a table, and keeps in `items` what it must hold."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.items, self.writes, self.failure = {}, 0, None
        self.stopping = threading.Event()
        self._client, self._random = cluster.client(), random.Random(1)
        create_table(self._client, "things")
        for key in range(ITEMS):
            self._put(key)

    def _put(self, key):
        self.items[key] = numbers(pk=key, sk=0) | {"v": {"B": self._random.randbytes(ITEM_BYTES)}}
        self._client.put_item(TableName="things", Item=self.items[key])

    def run(self):
        try:
            while not self.stopping.wait(0.05):
                key = self._random.randrange(ITEMS)
                if self.writes % 8:
                    self._put(key)
                else:
                    self.items.pop(key, None)
                    self._client.delete_item(TableName="things", Key=numbers(pk=key, sk=0))
                self.writes += 1
        except Exception as error:  # noqa: BLE001 - the main thread reports it
            self.failure = error


class Upgrade:
    """The steps of the test."""

    def __init__(self, cluster, writer):
        self._cluster, self._writer = cluster, writer
        self._lost = set()

    def lose_disk(self, name):
        """Start a node on an empty disk, and return in mid-copy."""
        self._lost.add(node_id(self._cluster, name))
        self._cluster.kill(name)
        shutil.rmtree(data_directory(self._cluster, name))
        self._begin_copy(name)
        assert not is_whole(self._cluster, self._lost)

    def miss_the_log(self, name):
        """Keep a node away until older peers have cut their logs, and return in mid-copy."""
        cluster, client = self._cluster, self._cluster.client()
        create_table(client, "churn")
        wait_until(lambda: are_together(cluster), STEP_S, "shared groups", every_s=1)
        cluster.terminate(name, STOP_S)
        for number in range(OUTAGE_BYTES // LARGE_ITEM_BYTES):
            item = numbers(pk=0, sk=0, n=number) | {"v": {"S": "x" * LARGE_ITEM_BYTES}}
            client.put_item(TableName="churn", Item=item)
        self._begin_copy(name)

    def _begin_copy(self, name):
        cluster, writer = self._cluster, self._writer
        cluster.restart(name, *SLOW)
        wait_until(lambda: cluster.copied_bytes(name), STEP_S, "a copy", 0.2)
        writes = writer.writes
        wait_until(lambda: cluster.copied_bytes(name) > MID_COPY_BYTES, STEP_S, "mid-copy", 0.2)
        wait_until(lambda: writer.writes > writes or writer.failure, STEP_S, "a write")

    def upgrade(self, name):
        assert self._cluster.interpreter(name) != sys.executable
        self._cluster.terminate(name, STOP_S)
        self._cluster.gone_back -= {name}
        self._cluster.restart(name)

    def compare(self, name, what):
        """Wait for the end of the copies to a node, and compare all replicas."""
        cluster = self._cluster
        wait_until(lambda: is_whole(cluster, self._lost), STEP_S, what, every_s=1)
        cluster.wait_for_replicas()
        assert cluster.copied_bytes(name), f"{what}: the copy had ended before"
        assert (cluster.interpreter(name) == sys.executable) != (name in cluster.gone_back)
        status, output = scrub(cluster)
        assert status == 0, f"{what}: {output}"
        assert self._writer.failure is None, what
        print(f"{what}: replicas agree after {self._writer.writes} writes", flush=True)


def upgrade_with_copies(cluster, writer):
    steps = Upgrade(cluster, writer)
    first, second, third = (each["name"] for each in cluster.processes("storagenode"))
    steps.lose_disk(first)
    steps.upgrade(first)
    steps.compare(first, "old sender, receiver upgraded in mid-copy")
    steps.lose_disk(first)
    steps.compare(first, "old sender, new receiver")
    steps.miss_the_log(first)
    cluster.kill(first)
    cluster.restart(first)
    steps.compare(first, "old sender, new receiver with stale data, killed in mid-copy")

    cluster.replace(second)
    # Admins come before their turn, so that today's admin also heals an old node.
    for admin in cluster.processes("admin"):
        cluster.replace(admin["name"])
    steps.lose_disk(third)
    steps.compare(third, "new sender, old receiver")
    steps.lose_disk(third)
    steps.upgrade(third)
    steps.compare(third, "new sender, receiver upgraded in mid-copy")
    for router in cluster.processes("router"):
        cluster.replace(router["name"])


@pytest.mark.timeout(1200)
def test_copies_between_releases_end_with_equal_replicas(tmp_path, monkeypatch):
    check_out(PREVIOUS, source := tmp_path / "source")
    monkeypatch.setenv("QUORATE_HELD_LOG_PERCENT", "0")
    cluster = MixedCluster(tmp_path / "data", "--no-restart", "--routers=2", source=source)
    cluster.start(STEP_S)
    try:
        writer = Writer(cluster)
        writer.start()
        try:
            upgrade_with_copies(cluster, writer)
        finally:
            writer.stopping.set()
            writer.join()
        assert writer.failure is None
        scans = cluster.client().get_paginator("scan")
        items = scans.paginate(TableName="things", ConsistentRead=True).search("Items")
        assert {int(item["pk"]["N"]): item for item in items} == writer.items
        assert "Traceback" not in cluster.log_path.read_text()
    finally:
        cluster.stop()
