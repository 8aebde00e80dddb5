"""A poll of a queue with hidden keys stays cheap while 80,000 deletions pile up behind its stuck messages.

The records that LevelDB's iterators pass are counted as if none were ever compacted.
"""

import asyncio
from bisect import bisect_left
from contextlib import closing
from statistics import mean

import pytest

from datamodel.items.key_encoding import partition_prefix
from storagenode.engines.hidden.batches import Batch
from tests.integration.storagenode.test_dead_records import (
    DELETIONS,
    QUERY_RECORDS,
    ROUND,
    STUCK_MESSAGES,
    TOP,
    WAITING,
)
from tests.support.hidden_store import hidden_store

QUEUE = b"d" + partition_prefix(7, bytes(32), b"queue")
BATCH, POLLS = 50, 10


class Count:
    """The key of every record that was written, and how many of them iterators have passed."""

    def __init__(self, level):
        self.records, self.passed = [], 0
        commit, raw = level._commit, level.raw

        def recording(batch, mutations):
            self.records += [key for key, _ in mutations]
            commit(batch, mutations)

        def counting(reverse, pauses):
            cursor = raw(reverse, pauses)
            cursor._iterator = cursor.records = CountingIterator(cursor.records, reverse, self)
            return cursor

        level._commit, level.raw = recording, counting

    def add(self, start, end):
        self.passed += bisect_left(self.records, end) - bisect_left(self.records, start)


class CountingIterator:
    """plyvel's iterator. In either direction, its seek runs forwards to the next record."""

    def __init__(self, iterator, is_reverse, count):
        self._iterator, self._is_reverse, self._count = iterator, is_reverse, count
        self._at = b""

    def __getattr__(self, name):
        return getattr(self._iterator, name)

    def __iter__(self):
        return self

    def seek(self, key):
        self._iterator.seek(key)
        if self._is_reverse:
            try:
                self._count.add(key, self._iterator.prev()[0])
            except StopIteration:
                self._count.add(key, TOP)
            self._iterator.seek(key)
        self._at = key

    def __next__(self):
        pair = next(self._iterator, None)
        key = pair[0] if pair else b"" if self._is_reverse else TOP
        self._count.add(*sorted((self._at, key)))
        self._at = key
        if pair is None:
            raise StopIteration
        return pair


def passed_behind_stuck_messages(path, is_stuck, deletions):
    """For each direction, the dead records that a poll of the whole queue passes at the end of the load."""
    costs, live = {False: [], True: []}, set()
    with closing(hidden_store(path)) as store:
        count = Count(store.level)
        for first in range(0, deletions, ROUND):
            puts = [key(n) for n in range(first + WAITING if first else 0, first + ROUND + WAITING)]
            gone = [key(n) for n in range(first, first + ROUND) if not is_stuck(n)]
            for keys, value in ((puts, b"v"), (gone, None)):
                for at in range(0, len(keys), BATCH):
                    store.write([(each, value) for each in keys[at : at + BATCH]] + [(b"g", b"1")])
            live = live.union(puts).difference(gone)
            if first < deletions - POLLS * ROUND:
                continue
            if not costs[False]:
                asyncio.run(store.level.thin_stop_keys())
            count.records.sort()
            for reverse, cost in costs.items():
                before = count.passed
                with closing(store.walk(QUEUE, QUEUE + TOP, reverse=reverse)) as cursor:
                    found = [each for each, value in cursor if value is not None]
                assert found == sorted(live, reverse=reverse)
                cost.append(count.passed - before - len(found))
    return [mean(cost) for cost in costs.values()]


def key(number):
    return QUEUE + b"%06d" % number


@pytest.mark.parametrize("place", STUCK_MESSAGES)
def test_a_poll_behind_stuck_messages_costs_at_most_twice_what_it_did(tmp_path, place):
    deletions = DELETIONS if place == "in front" else DELETIONS // 5
    passed = passed_behind_stuck_messages(tmp_path, STUCK_MESSAGES[place], deletions)
    assert max(passed) <= QUERY_RECORDS, passed


def test_without_fences_a_tenth_of_those_deletions_cost_more(tmp_path, monkeypatch):
    monkeypatch.setattr(Batch, "_fence_gap", lambda *_: None)
    passed = passed_behind_stuck_messages(tmp_path, STUCK_MESSAGES["in front"], DELETIONS // 10)
    assert max(passed) > QUERY_RECORDS, passed
