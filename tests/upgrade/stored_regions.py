"""Two regions of an earlier commit, killed with their work half done.

`python -m tests.upgrade.stored_regions COMMIT` makes `stored/regions-COMMIT.tar.xz`. It has the storage nodes'
directories, an earlier copy of the second region, and `expected.json`: by table and region, the items that the
clients' writes and requests must leave in the end. The tables are:

    backlog      each region has puts and deletes that the other lacks
    filling      the second replica has only some items, of which some are deleted since
    asked        the second region has not heard that it is to have a replica
    deleted      the first region is deleting its table, and has unsent changes
    dropped      the second region has unsent changes, and has not heard that its replica is dropped
    abandoned    the first region has deleted its table without waiting, which the second has not heard
    let-go       the first region has dropped the second's replica without waiting
    large        a storage node of the first region is receiving a copy of it
"""

import argparse
import json
import os
import re
import shutil
import tempfile
from pathlib import Path

from tests.cluster.harness import LocalCluster, data_directory, http_get
from tests.damage.old_data import MASTER_KEY, pack
from tests.upgrade.regions import (
    A,
    B,
    Region,
    await_deletion,
    await_items,
    await_replicas,
    introduce,
    linked,
    live,
    until,
)
from tests.upgrade.releases import check_out
from tests.upgrade.samples import STORED

EARLIER = "earlier"
"""The folder of the second region's copy from before the first deletions."""
THREE_NODES = ("--storage-nodes", "3")
NOWHERE = "unix:1"
"""The address of a socket file that does not exist. A stored port could be anybody's when the sample is opened."""

FEW = {f"item {n}": n for n in range(20)}
MANY = {f"item {n}": n for n in range(3000)}
"""Far more than a node copies at once after its start."""
BEFORE_THE_CUT = dict.fromkeys(["item 18", "item 19"])
IN_A = {"from a": 1, "item 0": None, "item 1": 101}
IN_B = {"from b": 2, "item 2": None, "item 3": 103}
SENT_BYTES = re.compile(r"^quorate_storagenode_snapshot_sent_bytes_total (\S+)", re.M)
SHARED = ("backlog", "deleted", "dropped", "abandoned", "let-go")


class OldRegion(Region):
    """A region whose processes come back with the code that they had."""

    process = LocalCluster.process


def _cut(one, other):
    one.regions("add", other.region, NOWHERE, "--unchecked")


def _share(a, b, directory):
    """Make the tables that are whole in both regions, and the earlier copy."""
    for table in (*SHARED, "large"):
        a.create(table, FEW)
        a.update(table, "Create", b)
    for table in (*SHARED, "large"):
        await_replicas(table, a, b)
    _cut(a, b)
    _cut(b, a)
    b.stop()
    shutil.copytree(b.data_dir, directory / EARLIER)
    b.start()
    introduce(a, b)
    for table in SHARED:
        a.write(table, BEFORE_THE_CUT)
        await_items(table, live(FEW | BEFORE_THE_CUT), b)


def _leave_half_done(a, b):
    """Cut the link during a fill, go on writing and changing replicas, and return the expected items."""
    a.create("asked", FEW)
    a.create("filling", MANY)
    a.update("filling", "Create", b)
    until(lambda: b.is_half_filled("filling", len(MANY)), "a replica is being filled")
    # The request needs an answer from the other region, which the admin must not reach afterwards.
    (admin,), (router,) = a.processes("admin"), b.processes("router")
    a.pause(admin["name"])
    a.update("asked", "Create", b)
    b.kill(router["name"])
    a.resume(admin["name"])
    _cut(a, b)
    _cut(b, a)
    b.restart(router["name"])
    b.wait_process_ready(router["name"])
    thinned = dict.fromkeys(list(MANY)[::7]) | IN_A
    a.write("filling", thinned)
    for table in SHARED:
        a.write(table, IN_A)
        b.write(table, IN_B)
    for table in ("deleted", "abandoned"):
        a.db.delete_table(TableName=table)
    for table in ("dropped", "let-go"):
        a.update(table, "Delete", b)
    for table in ("abandoned", "let-go"):
        a.regions("abandon-changes", table)
    await_deletion("abandoned", a)
    await_replicas("let-go", a)

    before = FEW | BEFORE_THE_CUT
    of_a, of_b, of_both = live(before | IN_A), live(before | IN_B), live(before | IN_A | IN_B)
    assert (a.items("backlog"), b.items("backlog")) == (of_a, of_b)
    assert a.shown("deleted")[0] == a.shown("dropped")[1][B] == "DELETING"
    assert b.is_half_filled("filling", len(MANY))
    assert b.shown("asked") is None
    return {
        "backlog": {A: of_both, B: of_both},
        "filling": dict.fromkeys((A, B), live(MANY | thinned)),
        "asked": {A: FEW, B: FEW},
        "deleted": {B: of_both},
        "dropped": {A: of_both},
        "abandoned": {B: of_b},
        "let-go": {A: of_a, B: of_b},
        "large": {A: FEW, B: FEW},
    }


def _begin_a_copy(region):
    """Replace a storage node's disk, and return when a part of `large` has arrived on the new one."""
    for key, number in FEW.items():
        item = {"pk": {"S": key}, "n": {"N": str(number)}, "padding": {"S": "x" * 350_000}}
        region.db.put_item(TableName="large", Item=item)
    name = region.processes("storagenode")[-1]["name"]
    region.kill(name)
    shutil.rmtree(data_directory(region, name))
    region.restart(name)

    def sent_bytes():
        texts = (http_get(each["metrics"])[1] for each in region.processes("storagenode"))
        return sum(float(found) for text in texts for found in SENT_BYTES.findall(text))

    until(lambda: sent_bytes() > 3_000_000, "a part of the copy")


def make(commit):
    """Run that commit's code, and keep what it stores."""
    target = STORED / f"regions-{commit}.tar.xz"
    os.environ.update(QUORATE_MASTER_KEY=MASTER_KEY, QUORATE_SNAPSHOT_RATE="400000")
    with tempfile.TemporaryDirectory(prefix="quorate-old-") as name:
        source, data, kept = (Path(name) / each for each in ("source", "data", "kept"))
        check_out(commit, source)
        # Without encryption the padding compresses.
        flags = "--region-copy-rate", "1024", "--encryption", "off"
        regions = (
            OldRegion(data, A, source, *flags, *THREE_NODES),
            OldRegion(data, B, source, *flags),
        )
        with linked(*regions) as (a, b):
            _share(a, b, data)
            expected = _leave_half_done(a, b)
            _begin_a_copy(a)
            for region in regions:
                for node in region.processes("storagenode"):
                    region.kill(node["name"])
            for folder in data.glob("*/storage-*/"):
                shutil.copytree(folder, kept / folder.relative_to(data))
        (kept / "expected.json").write_text(json.dumps(expected))
        pack(kept, target, "*")
    return target


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="as `git` knows it; the file is named after it")
    made = make(parser.parse_args().commit)
    print(f"{made}: {made.stat().st_size} bytes")
