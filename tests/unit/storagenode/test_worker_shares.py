"""Workers on a busy node neither fall behind its writes nor hold its loop."""

import asyncio
from types import SimpleNamespace

import pytest

from runtime.time_slice import SLICE_S
from storagenode.workers.archive import archiver
from storagenode.workers.global_indexes import feeder
from tests.support.turns import WorkClock
from tests.unit.storagenode.test_node import Rig


@pytest.mark.parametrize(
    ("cost_s", "written_per_turn", "turns"),
    [(SLICE_S / 249.5, 0, 20), (SLICE_S / 249.5, 500, 5), (SLICE_S / 10_000, 0, 1)],
)
def test_an_archive_reads_faster_than_its_partition_writes(
    monkeypatch, cost_s, written_per_turn, turns
):
    clock = WorkClock()
    feed = SimpleNamespace(rules=None)
    replica = SimpleNamespace(group_id=7, feed_position=5_000, feed=feed, start=b"", end=b"z")

    def write():
        replica.feed_position += written_per_turn

    def read(engine, group, after, last):
        asyncio.get_running_loop().call_soon(write)
        for position in range(after + 1, last + 1):
            clock.spend(cost_s)
            yield SimpleNamespace(key=b"k", new=b"", has_undo=False, position=position, cause=0)

    async def read_backlog():
        asyncio.get_running_loop().call_soon(write)
        archive = SimpleNamespace(
            replica=replica,
            is_wanted=lambda: True,
            _stands=SimpleNamespace(position=0),
            _dependencies=SimpleNamespace(engine=None),
        )
        return await archiver._Archive._read_changes(archive, 5_000)

    monkeypatch.setattr(archiver, "read_feed", read)
    assert len(clock.run(read_backlog())[0]) == 5_000
    assert len(clock.spent_s) == turns


def test_targets_that_all_want_a_batch_get_it_over_several_turns(tmp_path, monkeypatch):
    rig = Rig(tmp_path, open_group=False)
    environment, sent = rig.node.environment, []
    environment.turn()

    def send(target, batch, entries):
        environment.time += 0.4 * SLICE_S
        target._in_flight = True
        sent.append(target.group)

    monkeypatch.setattr(feeder.Target, "_send", send)
    source = SimpleNamespace(
        feeder=feeder.IndexFeeder(rig.node, rig.engine, environment, None),
        replica=SimpleNamespace(table_id=1, group_id=7, feed=SimpleNamespace(trimmed=0)),
        is_alive=True,
        targets={},
    )
    for group in range(7):
        row = SimpleNamespace(group=group, start=b"", end=b"z")
        source.targets[1, group] = feeder.Target(source, SimpleNamespace(number=1), row)
        source.targets[1, group].run()
    for count in (3, 6):
        assert sent == list(range(count))
        environment.soon.popleft()()
    assert sent == list(range(7))
