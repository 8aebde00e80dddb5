"""A replica that a copy had half overwritten when all nodes were killed ends equal to the others.

Releases from 1.0.0rc1 on copy in place. 0.17.6 was installing a staging file that it had received whole.
"""

import os
import re

import pytest

from runtime.process.leveldb_binding import plyvel
from runtime.time_bounds import STOP_S
from storagenode.engines.engine import COPYING, DATA, INSTALLING
from tests.cluster.harness import are_together, http_get, is_alive, is_whole, scrub, wait_until
from tests.support import triggers
from tests.upgrade.rolling import STEP_S
from tests.upgrade.samples import commits_of, opened, serving

pytestmark = pytest.mark.timeout(600)

# Without encryption the padding compresses.
FLAGS = ("--routers=1", "--encryption=off")
WITH_STAGING_FILES = "732bc981"
AWAY, *OTHERS = "storage-az1-0", "storage-az2-0", "storage-az3-0"
KEYS = [f"item {n}" for n in range(60)]
DELETED = KEYS[::6]
ITEMS = DATA + (256).to_bytes(8) + bytes(2)
"""How the engine's keys of the table's only partition begin."""
ITEM_BYTES = 300_000
OLD, NEW = ({"text": {"S": letter * ITEM_BYTES}} for letter in "on")
RECEIVED = re.compile(r"^quorate_storagenode_snapshot_received_bytes_total\S* (\S+)", re.M)
DIES_HALFWAY = """
def steps(engine, group, installation, file, *more, whole=steps):
    for step in whole(engine, group, installation, file, *more):
        yield step
        if "steps.<locals>.read" == step.func.__qualname__ and file.stat().st_size > 1 << 20:
            engine.make_durable()
            os._exit(1)
"""
"""Appended to the source of 0.17.6, whose installation is too short for a kill from outside."""


def make(source, data):
    is_in_place = (source / "storagenode/snapshots/installing.py").exists()
    if not is_in_place:
        with (source / "storagenode/snapshots/snapshots.py").open("a") as code:
            code.write(DIES_HALFWAY)
    os.environ["QUORATE_HELD_LOG_PERCENT"] = "0"
    with serving(data, *FLAGS, source=source) as old:

        def received():
            return sum(map(float, RECEIVED.findall(http_get(old.process(AWAY)["metrics"])[1])))

        client = old.api("dynamodb")
        triggers.create_table(
            client, stream=None, Tags=[{"Key": "quorate:partitions", "Value": "1"}]
        )
        triggers.put(client, KEYS, **OLD)
        wait_until(lambda: scrub(old)[0] == 0, STEP_S, "all replicas are level")
        old.terminate(AWAY, STOP_S)
        triggers.put(client, KEYS, **NEW)
        for key in DELETED:
            client.delete_item(TableName="orders", Key={"pk": {"S": key}})
        # A planned stop takes a checkpoint, behind which the log is cut.
        for name in OTHERS:
            old.terminate(name, STOP_S)
        for name in (*OTHERS, AWAY):
            old.restart(name, *["--snapshot-rate=1000000"] * is_in_place)
        if is_in_place:
            wait_until(lambda: received() > len(KEYS) * ITEM_BYTES / 3, STEP_S, "a part", 0.2)
        else:
            wait_until(lambda: not is_alive(old.pid(AWAY)), STEP_S, "the installation")
        for name in (AWAY, *OTHERS):
            old.kill(name)
    return {}


@pytest.mark.parametrize("commit", commits_of("killed_copies"))
def test_the_sample_is_half_overwritten_and_has_its_notes(tmp_path, commit):
    with (
        opened("killed_copies", commit, tmp_path),
        plyvel().DB(str(tmp_path / AWAY / "engine")) as engine,
    ):
        notes = [len(list(engine.iterator(prefix=each))) for each in (COPYING, INSTALLING)]
        items = len(list(engine.iterator(prefix=ITEMS, include_value=False)))
    assert notes == [commit != WITH_STAGING_FILES, 1]
    assert items not in (0, len(KEYS), len(KEYS) - len(DELETED))


@pytest.mark.parametrize("commit", commits_of("killed_copies"))
def test_the_copy_is_finished(tmp_path, commit):
    with (
        opened("killed_copies", commit, data := tmp_path / "data"),
        serving(data, *FLAGS) as cluster,
    ):
        wait_until(lambda: is_whole(cluster, set()), STEP_S, "all replicas serve", 0.5)
        wait_until(lambda: "snapshot installed" in cluster.log_path.read_text(), STEP_S, "the copy")
        # A scrub gets no answers from a partition that is just joining a shared group.
        wait_until(lambda: are_together(cluster), STEP_S, "a shared group", 0.3)
        code, report = scrub(cluster)
        assert code == 0, report
        pages = cluster.api("dynamodb").get_paginator("scan")
        items = pages.paginate(TableName="orders", ConsistentRead=True).search("Items")
        found = {item.pop("pk")["S"]: item == NEW for item in items}
        assert found == {key: True for key in KEYS if key not in DELETED}
