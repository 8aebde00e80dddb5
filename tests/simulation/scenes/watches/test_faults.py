"""Watches get each write once and in order, through splits, trims and faults in an order that a seed chooses."""

import pytest

from datamodel.errors import TrimmedDataAccessError
from router.streams import page_cache
from storagenode.feed import readers
from tests.simulation.clusters import processes
from tests.simulation.scenes.watches.stage import KEYS, staged

RETENTION_S = 15.0


def kill_node(stage, _):
    node = stage.world.rng.choice(stage.cluster.nodes)
    node.end(machine=True)
    stage.write(1.5)
    node.restart()


def restart_router(stage, watchers):
    router = stage.world.rng.choice(watchers).router
    (other,) = (each for each in stage.cluster.routers if each is not router)
    for each in watchers:
        if each.router is router:
            each.call(other)
    stage.run(0.05)  # only a running loop can close the generators of the lost calls
    router.end(machine=False)
    stage.write(0.5)
    router.restart()


def cut_off(stage, _):
    stage.cut_off(stage.world.rng.choice([*stage.cluster.nodes, *stage.cluster.routers]), 2)
    stage.write(2)


def split(stage, _):
    stage.split()


@pytest.mark.parametrize("seed", range(3))
def test_each_watch_gets_each_write_or_learns_of_the_trim(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(processes, "STREAM_RETENTION_S", RETENTION_S)
    monkeypatch.setattr(page_cache, "CACHED_BYTES_MAX", (0, 20_000, 1 << 30)[seed % 3])
    monkeypatch.setattr(readers, "PAGE_RECORDS_MAX", (3, 1000)[seed % 2])
    with staged(tmp_path, seed, is_calm=False) as stage:
        rng = stage.world.rng
        away, stalled = stage.watch(start="TRIM_HORIZON"), stage.watch()
        away.leave()
        watchers = [
            stage.watch("".join(rng.sample(KEYS, count)), start=start, heartbeat_ms=100 * count)
            for count in (0, 0, 1, 5)
            for start in ("LATEST", "TRIM_HORIZON")
        ]
        stalled.is_stalled = True
        for fault in rng.sample([kill_node, restart_router, cut_off, split] * 2, 8):
            slow = rng.choice(watchers)
            slow.is_stalled = True
            fault(stage, [*watchers, stalled])
            slow.is_stalled = False
            for _ in range(4):
                stage.write(0.5)
                assert not any(each.error for each in watchers)
                rng.choice(watchers).call(rng.choice(stage.cluster.routers))
        stage.until(lambda: all(each.has(stage.written) for each in watchers))
        assert len(stage.partitions()) == 4

        # These two have missed trimmed records. They must hear of it, and get nothing from behind the gap.
        stage.run(2 * RETENTION_S)
        stalled.is_stalled = False
        away.call(stage.router)
        stage.until(lambda: away.error and stalled.error)
        for each in (away, stalled):
            assert isinstance(each.error, TrimmedDataAccessError)
            newest = dict(each.changes)
            assert each.has([(key, n) for key, n in stage.written if n <= newest.get(key, 0)])
