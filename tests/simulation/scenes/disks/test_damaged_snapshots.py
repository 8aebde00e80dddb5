"""A snapshot's file is damaged after it was received and checked, just as its installation begins."""

from pathlib import Path

import pytest

from storagenode.snapshots import snapshots


@pytest.mark.parametrize("is_readable", [True, False])
def test_the_node_sets_its_disk_aside_and_is_rebuilt(counters, monkeypatch, is_readable):
    world, node, note = counters.world, counters.cluster.nodes[0], snapshots.note

    def damage(engine, group, file, states):
        monkeypatch.setattr(snapshots, "note", note)
        if is_readable:
            Path(file).write_bytes(Path(file).read_bytes()[:-1])
        else:
            node.machine.unreadable_files.add(str(file))
        return note(engine, group, file, states)

    monkeypatch.setattr(snapshots, "note", damage)
    world.has_broken_disks = True
    node.end(machine=True)
    node.machine.wipe()
    node.restart()
    counters.wait(lambda: world.stats["disks set aside"])
    group = counters.group(counters.low)
    counters.wait(lambda: group in node.replicas and node.replicas[group].item_count)
    assert counters.values() == (1, 1)
