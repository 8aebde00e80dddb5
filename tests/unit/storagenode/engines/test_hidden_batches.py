"""Moments in the building of a batch that random writes seldom reach, and in which a slip would lose a write."""

import asyncio
from contextlib import closing

import msgspec
import pytest

from datamodel.items.key_encoding import partition_prefix
from storagenode.engines.engine import STEP_MUTATIONS
from storagenode.engines.hidden import batches
from storagenode.engines.hidden.directories import Page
from storagenode.engines.hidden.formats import LABEL_BYTES, PAGES
from storagenode.engines.range_cache import behind
from storagenode.engines.stepped_writes import SteppedWrite
from tests.support.hidden_store import hidden_store

SECRET = bytes(range(32))
ONE = b"d" + partition_prefix(7, SECRET, b"one")
KEYS = [ONE + b"%07d" % number for number in range(200)]


def fill(store):
    """Write `KEYS` into several buckets, and leave no inspection due."""
    for at in range(0, len(KEYS), 25):
        store.write([(key, b"old") for key in KEYS[at : at + 25]])
    SteppedWrite(store.batch_steps(lambda _: ())).complete()


@pytest.fixture
def store(tmp_path):
    with closing(hidden_store(tmp_path)) as opened:
        fill(opened)
        yield opened


def bucket_of(store, key):
    return store.state.bucket(key, store.level.get)


def items(store):
    with closing(store.iterate(ONE, behind(ONE))) as cursor:
        return list(cursor)


def test_the_later_of_two_writes_wins_although_a_reader_loads_their_page_between_them(tmp_path):
    with closing(hidden_store(tmp_path)) as store:
        fill(store)
    with closing(hidden_store(tmp_path)) as store:  # with no page in memory
        key = KEYS[100]
        steps = store.write_steps([(key, b"earlier")] * STEP_MUTATIONS + [(key, b"later")])
        assert next(steps) is None
        assert store.get(key) == b"old"
        SteppedWrite(steps).complete()
        assert store.get(key) == b"later"


@pytest.mark.parametrize(
    ("neighbour", "offset", "is_made"),
    [(-1, -1, False), (-1, 1, True), (1, -1, True), (1, 1, False)],
)
def test_a_planned_move_is_made_only_if_it_passes_no_bucket(store, neighbour, offset, is_made):
    """A neighbour can get another label between the plan and the move. The batch's writes count either way."""
    buckets = sorted({bucket_of(store, key) for key in KEYS})
    moved, key = buckets[4], next(key for key in KEYS if bucket_of(store, key) == buckets[4])
    label = (int.from_bytes(buckets[4 + neighbour][-LABEL_BYTES:]) + offset).to_bytes(LABEL_BYTES)
    store.ledger.moves.append((moved, label))
    store.write([(key, b"new")])
    assert not store.ledger.moves
    assert bucket_of(store, key) == (moved[:-LABEL_BYTES] + label if is_made else moved)
    assert items(store) == [(each, b"new" if each == key else b"old") for each in KEYS]


def test_a_sweep_leaves_no_bound_that_quotes_a_deleted_key(store):
    def bounds():
        cipher, pages = store.state.layout.new.cipher, store.level.iterate(PAGES, behind(PAGES))
        opened = (
            msgspec.msgpack.decode(cipher.unseal(sealed, place), type=Page)
            for place, sealed in pages
        )
        return [low for page in opened for low in page.lows if low]

    quoted = [key for key in KEYS if key.endswith(tuple(bounds()))]
    assert len(quoted) > 3
    store.write([(key, None) for key in quoted])
    assert all(key.endswith(tuple(bounds())) for key in quoted)
    asyncio.run(store.sweep(ONE, behind(ONE)))
    assert not any(key.endswith(tuple(bounds())) for key in quoted)
    assert items(store) == [(key, b"old") for key in KEYS if key not in quoted]


def test_the_counts_of_buckets_stay_within_their_bound(store, monkeypatch):
    monkeypatch.setattr(batches, "COUNTS_MAX", 20)
    for number in range(100):
        store.write([(b"d" + partition_prefix(7, SECRET, b"%d" % number) + b"sort", b"v")])
        assert len(store.ledger.counts) <= 20
