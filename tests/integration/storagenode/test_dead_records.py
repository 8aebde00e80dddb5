"""A poll stays cheap while 100,000 deletions or updates pile up under its partition key.

The engine runs on LevelDB, but its clock counts the records that iterators pass, as if none were ever compacted. So
the outcome does not depend on the machine.
"""

from bisect import bisect_left, insort
from contextlib import closing
from itertools import islice
from statistics import mean

import pytest

from storagenode.engines.leveldb import seeking
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.range_cache import behind

CHANGES = 100_000
ROUND = 100
RECORD_S = 1e-7
QUERY_RECORDS = 500
"""The rest of a Query costs a storage node at least as much as passing this many records."""
TABLE = b"dtable...\0\0"
QUEUE = TABLE + b"hash...1"
TOP = b"\xff"


class CountingDatabase:
    """LevelDB, with the key of every record that was written, and a count of those that iterators have passed."""

    def __init__(self, database):
        self._database, self.close = database, database.close
        self.records, self.passed = [], 0

    def raw_iterator(self, **options):
        return CountingIterator(self._database.raw_iterator(**options), self)

    def count(self, start, end):
        self.passed += bisect_left(self.records, end) - bisect_left(self.records, start)


class CountingIterator:
    """An iterator of LevelDB. It meets the newest value of a key first, but last when it goes backwards."""

    def __init__(self, iterator, database):
        self._iterator, self._count = iterator, database.count
        self.valid, self.key, self.item = iterator.valid, iterator.key, iterator.item
        self.close = iterator.close

    def seek(self, key):
        self._iterator.seek(key)
        self._count(key, self.key() if self.valid() else TOP)

    def next(self):
        left = self.key()
        self._iterator.next()
        self._count(left, self.key() if self.valid() else TOP)

    def prev(self):
        left = self.key()
        self._iterator.prev()
        self._count(self.key() if self.valid() else b"", left)

    def seek_to_last(self):
        self._iterator.seek_to_last()
        self._count(self.key() if self.valid() else b"", TOP)


def key(number):
    return QUEUE + b"%06d" % number


def scattered(number):
    return key(number * 61_803 % 100_003)


# The items at the start, and the mutations of each change.
LOADS = {
    "empty queue": (0, lambda n: [(key(n), b"v"), (key(n), None)]),
    "long queue": (5000, lambda n: [(key(n + 5000), b"v"), (key(n), None)]),
    "taken from the top": (CHANGES // 4 + 1, lambda n: [(key(CHANGES // 4 - n), None)]),
    "random keys": (0, lambda n: [(scattered(n + 50), b"v"), (scattered(n), None)]),
    "one item": (1, lambda n: [(key(0), b"v")]),
    "one item among others": (3, lambda n: [(key(1), b"v")]),
}


def records_passed(path, load, changes):
    """For each kind of poll, the records that it passes on average in the second half of a load."""
    items, change = LOADS[load]
    costs = {}
    with closing(LevelEngine(path, now=lambda: database.passed * RECORD_S)) as engine:
        engine._db = database = CountingDatabase(engine._db)
        batch = [(key(number), b"v") for number in range(items)]
        for first in range(0, changes, ROUND):
            batch += [each for number in range(first, first + ROUND) for each in change(number)]
            engine.write(batch)
            for written, _ in batch:
                insort(database.records, written)
            batch = []
            polls = {
                "first": (QUEUE, QUEUE + TOP, False, 1),
                "last": (QUEUE, QUEUE + TOP, True, 1),
                "first three": (QUEUE, QUEUE + TOP, False, 3),
                "last until now": (QUEUE, key(2 * CHANGES + first), True, 1),
                "scan": (TABLE, behind(TABLE), False, 1),
            }
            for name, (start, end, reverse, limit) in polls.items():
                before = database.passed
                with closing(engine.walk(start, end, reverse=reverse)) as cursor:
                    list(islice((pair for pair in cursor if pair[1] is not None), limit))
                if first >= changes // 2:
                    costs.setdefault(name, []).append(database.passed - before)
    return {name: mean(each) for name, each in costs.items()}


@pytest.mark.parametrize("load", LOADS)
def test_a_poll_costs_at_most_three_times_what_it_did(tmp_path, load):
    # Counting is slow where keys are not written in ascending order.
    changes = (
        CHANGES if load in ("empty queue", "one item", "one item among others") else CHANGES // 4
    )
    passed = records_passed(tmp_path, load, changes)
    assert max(passed.values()) <= 2 * QUERY_RECORDS, passed


@pytest.mark.parametrize("load", ["empty queue", "one item"])
def test_without_the_cache_a_twentieth_of_the_load_costs_more(tmp_path, monkeypatch, load):
    monkeypatch.setattr(seeking, "SLOW_STEP_S", float("inf"))
    assert records_passed(tmp_path, load, CHANGES // 20)["last"] > 2 * QUERY_RECORDS


STUCK, WAITING, DELETIONS = 40, 10, 80_000
# Whether a message is never deleted.
STUCK_MESSAGES = {
    "in front": lambda n: n < STUCK,
    "far in front": lambda n: n < 10 * STUCK,
    "all along": lambda n: n % (DELETIONS // STUCK) == 0,
}


def passed_behind_stuck_messages(path, is_stuck, deletions, waiting=WAITING):
    """For each direction, the dead records that a poll of the whole queue passes in the last tenth of the load."""
    costs, live = {False: [], True: []}, {}
    with closing(LevelEngine(path, now=lambda: database.passed * RECORD_S)) as engine:
        engine._db = database = CountingDatabase(engine._db)
        for first in range(0, deletions, ROUND):
            puts = range(first + waiting if first else 0, first + ROUND + waiting)
            batch = [(key(n), b"v") for n in puts]
            batch += [(key(n), None) for n in range(first, first + ROUND) if not is_stuck(n)]
            engine.write(batch)
            for written, value in batch:
                insort(database.records, written)
                live[written] = value
                if value is None:
                    del live[written]
            for reverse, cost in costs.items():
                before = database.passed
                with closing(engine.walk(QUEUE, QUEUE + TOP, reverse=reverse)) as cursor:
                    found = [each for each, value in cursor if value is not None]
                assert found == sorted(live, reverse=reverse)
                cost.append(database.passed - before - len(found))
    return [mean(cost[-len(cost) // 10 :]) for cost in costs.values()]


@pytest.mark.parametrize("place", STUCK_MESSAGES)
def test_a_poll_behind_stuck_messages_costs_at_most_twice_what_it_did(tmp_path, place):
    passed = passed_behind_stuck_messages(tmp_path, STUCK_MESSAGES[place], DELETIONS)
    assert max(passed) <= 2 * QUERY_RECORDS, passed


def test_a_reverse_poll_stays_cheap_although_its_anchor_is_always_deleted(tmp_path):
    is_stuck = STUCK_MESSAGES["in front"]
    passed = passed_behind_stuck_messages(tmp_path, is_stuck, DELETIONS // 4, waiting=5 * STUCK)
    assert max(passed) <= 2 * QUERY_RECORDS, passed


def test_a_long_reverse_poll_does_not_step_onto_an_often_written_key_below_it(tmp_path):
    with closing(LevelEngine(tmp_path, now=lambda: database.passed * RECORD_S)) as engine:
        engine._db = database = CountingDatabase(engine._db)
        batch = 10_000 * [(TABLE + b"below", b"v")] + [(key(n), b"v") for n in range(STUCK)]
        engine.write(batch)
        database.records = [written for written, _ in batch]
        costs = []
        for _ in range(30):
            before = database.passed
            assert len(list(engine.walk(QUEUE, QUEUE + TOP, reverse=True))) == STUCK
            costs.append(database.passed - before)
    assert costs[0] > 10_000
    assert max(costs[15:]) <= STUCK


def test_without_anchors_a_twentieth_of_those_deletions_cost_more(tmp_path, monkeypatch):
    monkeypatch.setattr(seeking.SeekingCursor, "_begin_again", lambda *_: None)
    is_stuck = STUCK_MESSAGES["in front"]
    assert passed_behind_stuck_messages(tmp_path, is_stuck, DELETIONS // 20)[0] > 10 * QUERY_RECORDS
