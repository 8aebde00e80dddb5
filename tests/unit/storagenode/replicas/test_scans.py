"""The order in which a node's loop works on long pages and on everything else."""

from itertools import pairwise

import pytest

from datamodel.items.stored_items import pack_record
from proto.wire.feed_messages import ReadFeed
from proto.wire.messages import Page, Query, Unavailable, Value
from runtime.time_slice import SLICE_S
from storagenode.engines.cold_reads import readers
from storagenode.engines.engine import DATA
from storagenode.replicas.reads import query_pages, scans
from tests.support.partition import World, body, get, put
from tests.unit.storagenode.replicas.slow_engine import SlowEngine
from tests.unit.storagenode.replicas.test_cold_reads import split_at

ITEMS = 1200
KEYS = [DATA + b"k%04d" % n for n in range(ITEMS)]


class CostlyEngine(SlowEngine):
    """Each item takes `item_s` of the one clock that engine and loop share."""

    item_s = 0.00001
    read = 0

    def _touch(self, key):
        super()._touch(key)
        self.time += self.item_s
        self.read += 1


class Node(World):
    """A leader with many items, on a loop that is turned by hand."""

    def __init__(self, item_bytes=10, *, feed=False):
        engine = CostlyEngine()
        super().__init__(engine=engine, read_threads=engine, feed=feed)
        self.environment.now = engine.now
        self.lead()
        self.replica._reads._scans = self.scans = scans.ScanRunner(self.environment)
        self.replica._feed_requests._scans = self.scans
        self.written(put("b"))
        engine.write([(key, pack_record(body("k"), item_bytes, 1, 1)) for key in KEYS])

    def query(self, limit=0, **more):
        number = self.next_id()
        self.replica.on_query(self.link, Query(number, 7, b"k", b"l", True, limit=limit, **more))
        return number

    def turn(self):
        """Run what was scheduled before this turn, and return the time that it took."""
        began, soon = self.engine.time, self.environment.soon
        for _ in range(len(soon)):
            soon.popleft()()
        return self.engine.time - began

    def finish(self):
        """Return the time of each turn until the loop is idle."""
        return list(iter(lambda: self.turn() if self.environment.soon else None, None))


@pytest.mark.parametrize("part", [-1, 0], ids=["table", "local index"])
def test_long_pages_take_short_slices_with_idle_turns_between_them(part, monkeypatch):
    monkeypatch.setattr("storagenode.replicas.reads.index_pages.part_of", lambda key, start: 0)
    node = Node()
    node.query(part=part)
    node.query(part=part)
    turns = node.finish()
    slices = [number for number, took in enumerate(turns) if took]
    assert max(turns) < 2 * scans.STEP_S
    assert {later - earlier for earlier, later in pairwise(slices)} == {scans.TURNS_BETWEEN}
    assert [page.count for page in node.link.take()] == [ITEMS, ITEMS]


def test_a_get_a_small_query_and_a_put_that_arrive_during_a_slice_pass_before_the_next():
    node = Node()
    for _ in range(8):
        node.query()
    while node.scans._new.tables:
        node.turn()
    node.turn()
    while not node.turn():
        pass
    get(node, "b")
    node.query(limit=20)
    node.write(put("c"))
    assert [type(answer) for answer in node.link.take()] == [Value, Page]
    read = node.engine.read
    while not node.group.proposals:
        node.turn()
    assert node.engine.read <= read + 1, "only the put's old item"
    assert node.scans.pages == 8


def test_long_pages_keep_a_third_of_a_loop_that_is_never_idle():
    node = Node()
    node.query()
    others_s = pages_s = 0
    while not node.link.sent:
        node.engine.time += 0.001
        others_s += 0.001
        pages_s += node.turn()
    assert 0.3 < pages_s / (pages_s + others_s) < 0.45


def test_a_slice_has_a_limit_however_long_it_has_waited():
    node = Node()
    node.query()
    node.engine.time += 1
    assert scans.LONG_SLICE_S <= node.turn() < scans.LONG_SLICE_S + 2 * scans.STEP_S


def test_a_flood_of_small_queries_is_spread_over_turns_in_its_order():
    node = Node()
    began = node.engine.time
    numbers = [node.query(limit=20) for _ in range(50)]
    assert max(node.engine.time - began, *node.finish()) < SLICE_S + scans.STEP_S
    assert [page.id for page in node.link.take()] == numbers


def test_pages_that_begin_together_end_apart_and_a_shorter_one_passes_them():
    node, ends = Node(), {}
    numbers = [node.query() for _ in range(4)]
    shorter = node.query(limit=150)
    while node.scans.pages:
        node.turn()
        ends |= {page.id: node.engine.read for page in node.link.take()}
    assert list(ends) == [shorter, *numbers]
    assert min(later - earlier for earlier, later in pairwise(map(ends.get, numbers))) > ITEMS / 4


def test_a_costly_page_takes_smaller_steps_and_larger_ones_when_it_gets_cheap():
    node = Node()
    node.engine.item_s = 0.0004
    node.query()
    slices = [took for _ in range(20 * scans.TURNS_BETWEEN) if (took := node.turn())]
    assert max(slices[5:]) <= 3 * scans.STEP_S
    node.engine.item_s = 0.000001
    assert sum(map(bool, node.finish())) < 10


@pytest.mark.parametrize("part", [-1, 0], ids=["table", "local index"])
def test_a_step_ends_after_a_few_large_items(part, monkeypatch):
    monkeypatch.setattr("storagenode.replicas.reads.index_pages.part_of", lambda key, start: 0)
    node = Node(item_bytes=query_pages.STEP_BYTES // 2)
    read = node.engine.read
    node.query(limit=5, part=part)
    assert (node.engine.read - read, node.link.sent) == (2, [])
    node.finish()
    assert node.link.take()[0].count == 5


@pytest.mark.parametrize("event", ["write", "lost lease", "split", "deleted items"])
def test_a_long_page_shows_the_state_in_which_it_began(event):
    node = Node()
    number = node.query()
    # The page stands still meanwhile, as it does on a busy loop.
    waiting = node.environment.soon.pop()
    {
        "write": lambda: node.written(put("k9")),
        "lost lease": node.group.follow,
        "split": lambda: split_at(node, b"k0500"),
        "deleted items": lambda: node.engine.write([(key, None) for key in KEYS]),
    }[event]()
    assert node.scans.pages == 1
    waiting()
    node.finish()
    (page,) = (answer for answer in node.link.take() if answer.id == number)
    assert page.count == ITEMS


def cold_node(pages):
    """Return a node whose pages have had their first steps in threads, and want more."""
    node = Node()
    node.engine.item_s = 0
    node.engine.cold = set(KEYS[: readers.FIRST_ITEMS])
    for _ in range(pages):
        node.query()
    node.finish()
    assert len(node.engine.jobs) == pages
    for done in [node.engine.work() for _ in range(pages)]:
        done()
    node.finish()
    return node


def test_long_pages_get_more_threads_only_while_their_steps_wait_for_the_disk():
    node = cold_node(6)
    assert len(node.engine.jobs) == scans.LONG_THREADS_MIN
    node.engine.time += 2.5 * scans.THREAD_STEP_S
    node.engine.work()()
    assert len(node.engine.jobs) == scans.LONG_THREADS_MIN + 2
    for _ in range(5):
        node.engine.work()()
        node.finish()
    assert len(node.engine.jobs) == scans.LONG_THREADS_MIN < node.scans.pages
    while node.engine.jobs:
        node.engine.finish()
        node.finish()
    assert [page.count for page in node.link.take()] == [ITEMS] * 6


def test_pages_that_wait_for_a_thread_count_towards_the_bound(monkeypatch):
    monkeypatch.setattr(scans, "PAGES_MAX", 3)
    node = cold_node(3)
    number = node.query()
    assert node.link.take() == [Unavailable(number, "too many pages in the making")]


def test_a_scan_of_cached_items_returns_to_the_loop(monkeypatch):
    monkeypatch.setattr(readers, "WARM_AFTER", readers.FULL_STEP_READS)
    node = cold_node(1)
    assert (node.engine.jobs, node.link.take()[0].count) == ([], ITEMS)


@pytest.mark.parametrize(
    ("record_s", "is_sliced"), [(SLICE_S / 100, True), (SLICE_S / 10_000, False)]
)
def test_a_page_of_the_feed_takes_slices_and_still_ends_at_its_limit(record_s, is_sliced):
    node = Node(feed=True)
    for number in range(7):
        node.written(*(put(f"c{number}-{each}") for each in range(100)))
    node.engine.item_s, began = record_s, node.engine.time
    node.replica.on_feed(node.link, ReadFeed(1, 7, 0, 600, 0))
    assert bool(node.link.sent) is not is_sliced
    assert max(node.engine.time - began, *node.finish()) < SLICE_S
    assert [record.position for record in node.link.take()[0].records] == list(range(1, 601))


def test_a_page_of_the_feed_that_finds_no_place_is_refused_for_now(monkeypatch):
    monkeypatch.setattr(scans, "PAGES_MAX", 1)
    node = Node(feed=True)
    node.query()
    node.replica.on_feed(node.link, ReadFeed(99, 7, 0, 0, 0))
    assert node.link.take() == [Unavailable(99, "too many pages in the making")]
