"""What watches cost their router and the storage nodes, and when they get heartbeats."""

import pytest

from proto.wire.feed_messages import DescribeFeed, ReadFeed
from router.streams import page_cache, shared_reader
from router.streams.follow import BATCHES_QUEUED_MAX
from storagenode.feed import readers
from tests.simulation.clusters import processes
from tests.simulation.scenes.watches.stage import KEYS, staged


@pytest.fixture
def stage(tmp_path, monkeypatch):
    """Its shards stay open, because watches that begin a new shard meet there in any case."""
    monkeypatch.setattr(processes, "SHARD_AGE_S", 3600.0)
    with staged(tmp_path) as running:
        yield running


def cost_of_writing(stage, *arguments):
    stage.asked.clear()
    stage.write(*arguments)
    return stage.asked.copy()


def test_fifty_watches_cost_the_nodes_what_one_does(tmp_path):
    with staged(tmp_path) as stage:
        watchers = [stage.watch()]
        one = cost_of_writing(stage, 6)
        watchers += [stage.watch(KEYS[n % 10 :], start="TRIM_HORIZON") for n in range(49)]
        stage.run(1)
        fifty = cost_of_writing(stage, 6)
        for kind in (ReadFeed, DescribeFeed):
            assert 0 < fifty[kind] <= 1.3 * one[kind], (one, fifty)
        stage.until(lambda: all(each.has(stage.written) for each in watchers))

        for each in watchers:
            each.leave()
        stage.run(0.1)
        assert not cost_of_writing(stage, 2)
        assert stage.cache.size_bytes == 0


def test_a_stalled_watch_holds_up_no_other_and_shares_again_once_it_has_caught_up(
    stage, monkeypatch
):
    monkeypatch.setattr(page_cache, "CACHED_BYTES_MAX", 20_000)
    fetched, read = [], shared_reader.read

    async def counted(*arguments, **options):
        page = await read(*arguments, **options)
        fetched.extend(page.records)
        return page

    monkeypatch.setattr(shared_reader, "read", counted)
    quick = stage.watch()
    slow = stage.watch(start="TRIM_HORIZON")
    slow.is_stalled = True
    stage.write(4)
    stage.until(lambda: quick.has(stage.written))
    assert not slow.has(stage.written)
    assert 0 < stage.cache.size_bytes <= 20_000

    slow.is_stalled = False
    stage.write(0.3, 0.003)
    # The number of reads follows that of log entries, which varies from second to second. So records are counted.
    fetched.clear()
    delivered = len(quick.changes)
    stage.write(2, 0.003)
    assert 100 < len(fetched) <= 1.1 * (len(quick.changes) - delivered)
    stage.until(lambda: quick.has(stage.written) and slow.has(stage.written))


def test_watches_that_are_out_of_step_in_a_backlog_come_to_share_their_reads(stage, monkeypatch):
    monkeypatch.setattr(readers, "PAGE_RECORDS_MAX", 10)
    watchers = []
    for _ in range(5):
        watchers.append((stage.watch(), len(stage.written)))
        watchers[-1][0].leave()
        stage.write(0.3, 0.1)
    stage.write(4, 0.01)
    stage.run(0.5)
    stage.asked.clear()
    for watcher, _ in watchers:
        watcher.call(stage.router)
    stage.until(lambda: all(each.has(stage.written[first:]) for each, first in watchers))
    assert stage.asked[ReadFeed] <= 1.5 * len(stage.written) / 10


def test_a_stalled_watch_reads_only_a_few_pages_ahead(stage, monkeypatch):
    monkeypatch.setattr(readers, "PAGE_RECORDS_MAX", 1)
    stage.write(3)
    watcher = stage.watch(start="TRIM_HORIZON", is_stalled=True)
    stage.run(3)
    assert stage.asked[ReadFeed] == BATCHES_QUEUED_MAX
    watcher.is_stalled = False
    stage.until(lambda: watcher.has(stage.written))


def test_latest_is_the_time_of_the_call_although_the_reader_is_older(stage):
    stage.watch()
    stage.write(0.3, 0.1)
    late = stage.watch()
    stage.write(0.5)
    stage.until(lambda: late.has(stage.written[3:]))


def heartbeats_within(stage, watchers, seconds):
    for each in watchers:
        each.messages.clear()
    stage.write(seconds, 0.2)
    return [sum(message.is_heartbeat for message in each.messages) for each in watchers]


def test_heartbeats_come_as_asked_and_only_while_the_router_reaches_storage(stage):
    granted = {0: 0, 249: 250, 500: 500, 1001: 1000}
    watchers = [stage.watch(heartbeat_ms=asked) for asked in granted]
    assert [each.messages[0].heartbeat_ms for each in watchers] == list(granted.values())
    none, *others = heartbeats_within(stage, watchers, 4)
    assert none == 0
    for found, due in zip(others, (16, 8, 4), strict=True):
        assert due - 1 <= found <= 2 * due

    stage.cut_off(stage.router, 4)
    stage.run(1)
    assert heartbeats_within(stage, watchers, 2.8) == [0] * 4
    stage.run(3)
    assert all(heartbeats_within(stage, watchers[1:], 2))
    stage.until(lambda: all(each.has(stage.written) for each in watchers))


def test_a_watch_that_leaves_a_router_before_its_first_record_misses_none(stage):
    watcher = stage.watch(heartbeat_ms=250)
    stage.cut_off(stage.router, 3)
    stage.write(1)
    assert watcher.messages[-1].is_heartbeat
    assert not watcher.changes
    watcher.call(stage.cluster.routers[1])
    stage.until(lambda: watcher.has(stage.written))
