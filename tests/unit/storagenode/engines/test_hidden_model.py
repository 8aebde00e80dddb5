"""Hidden keys against a sorted dict, while buckets are rearranged and the disk is converted and rotated."""

import asyncio
import os
import random
from contextlib import closing
from functools import partial

import pytest

from datamodel.items.key_encoding import partition_prefix
from storagenode.engines.engine import expiry_key, token_key
from storagenode.engines.hidden import conversion, cursors
from storagenode.engines.hidden.conversion import is_converted
from storagenode.engines.hidden.formats import FENCE_VALUE, PAGES, RECORDS
from storagenode.engines.hidden.store import HiddenStore
from storagenode.engines.leveldb import cursors as leveldb_cursors
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.range_cache import behind
from tests.support.hidden_store import NODE_KEYS, convert_once, shrink

SECRET = bytes(range(32))
ALL = (b"", b"\xff")
STEPS = 250


def some_key(rng, step):
    sort = b"SORTMARK" + rng.choice(
        [
            b"%04d" % rng.randrange(300),
            b"~%05d" % step,
            b"-%05d" % (99999 - step),
            bytes(rng.randrange(40)),
        ]
    )
    owner = b"OWNERS-%d" % min(rng.randrange(9), rng.randrange(9))
    item = rng.choice(
        [
            *[partition_prefix(7, SECRET, owner) + sort] * 4,
            partition_prefix(8, b"", owner) + sort,
            partition_prefix(9, SECRET, sort),
            partition_prefix(10, b"", sort),
        ]
    )
    others = [
        b"h" + item,
        expiry_key(1, 1, rng.randrange(3), item),
        token_key(1, item, b"t"),
        b"g%d" % (step % 3),
    ]
    return rng.choice([*[b"d" + item] * 8, *others])


def read_with_pauses(view, start, end, reverse):
    """Begin anew at each pause, as a caller may."""
    found = []
    while True:
        with closing(view.walk(start, end, reverse=reverse)) as cursor:
            for key, value in cursor:
                if value is None:
                    assert start <= key < end
                    start, end = (start, key) if reverse else (key + b"\0", end)
                    break
                found.append((key, value))
            else:
                return found


def check(view, model, rng, step):
    start, end = sorted(some_key(rng, step)[: rng.choice([1, 11, 19, 27, 99, 99])] for _ in "ab")
    expected = sorted(pair for pair in model.items() if start <= pair[0] < end)
    assert read_with_pauses(view, start, end, False) == expected
    assert read_with_pauses(view, start, end, True) == expected[::-1]
    for key in [some_key(rng, step), *rng.sample(list(model), min(len(model), 5))]:
        assert view.get(key) == model.get(key)


def some_batch(rng, model, step):
    batch = [
        (
            some_key(rng, step * 70 + n),
            None if rng.random() < 0.2 else b"v" + rng.randbytes(rng.choice([0, 9, 9, 700])),
        )
        for n in range(rng.choice([1, 1, 5, 60]))
    ]
    if model and rng.random() < 0.1:
        at = rng.randrange(len(model))
        batch += [(key, None) for key in sorted(model)[at : at + 150] if rng.random() < 0.95]
    return batch


def write_while_reading(store, batch, read):
    """Read before and after each blocking step, but not the batch's keys: the write buffer answers for those."""
    for step in store.write_steps(batch):
        if step is not None:
            read()
            step()
            read()


def check_others(store, model, batch, rng):
    written = dict(batch)
    others = {key: value for key, value in model.items() if key not in written}
    for key in rng.sample(list(others), min(len(others), 3)):
        assert store.get(key) == others[key]
        with closing(store.iterate(key, key + b"\0")) as cursor:
            assert list(cursor) == [(key, others[key])]


def check_held(snapshot, cursor, then, rng, step):
    check(snapshot, then, rng, step)
    to = b"d" + partition_prefix(7, SECRET, b"OWNERS-0") + b"SORTMARK01"
    cursor.skip_to(to)
    assert list(cursor) == sorted(
        pair for pair in then.items() if to <= pair[0] and pair[0][:9] == to[:9]
    )
    cursor.close()
    snapshot.close()


@pytest.mark.parametrize("seed", range(int(os.environ.get("QUORATE_HIDDEN_SEEDS", "4"))))
def test_the_store_is_a_sorted_dict(tmp_path, monkeypatch, seed):
    rng, model, held, generation = random.Random(seed), {}, [], None
    if seed % 3:
        shrink(monkeypatch)
    monkeypatch.setattr(leveldb_cursors, "PAUSE_S", 0)
    monkeypatch.setattr(conversion, "STEP_RECORDS", 60)
    monkeypatch.setattr(cursors, "STOP_KEYS_MAX", 2 + seed % 4)

    def opened():
        cache_bytes = rng.choice([0, 5000, 1 << 20])
        return HiddenStore(LevelEngine(tmp_path), lambda: NODE_KEYS, cache_bytes=cache_bytes)

    store, table = opened(), b"d" + (7 << 16).to_bytes(10)
    for step in range(STEPS):
        generation = {seed % 2 * 40: 0, 120: 1}.get(step, generation)
        if generation is not None:
            convert_once(store, generation)
        batch = some_batch(rng, model, step)
        if rng.random() < 0.5:
            store.write(batch)
        else:
            write_while_reading(store, batch, partial(check_others, store, model, batch, rng))
        model = {key: value for key, value in (model | dict(batch)).items() if value is not None}
        check(store, model, rng, step)
        if rng.random() < 0.1:
            held.append((store.snapshot(), store.iterate(table, behind(table)), model))
        if len(held) > 3:
            check_held(*held.pop(0), rng, step)
        if rng.random() < 0.03:
            start, end = sorted(some_key(rng, step)[: rng.choice([11, 19, 99])] for _ in "ab")
            asyncio.run(store.sweep(start, end))
        if rng.random() < 0.02:
            held.clear()
            store.close()
            store = opened()
    held.clear()
    while not is_converted(store, 1):
        convert_once(store, 1)
    assert list(store.iterate(*ALL)) == sorted(model.items())
    stored = b"".join(key + value for key, value in store.level.iterate(*ALL))
    assert b"SORTMARK" not in stored
    assert b"OWNERS" not in stored

    # Nothing is left of a generation's buckets once their records are gone.
    asyncio.run(store.delete_range(b"d", b"l", 100))
    assert not list(store.iterate(*ALL))
    for prefix in (PAGES + b"\0\1", RECORDS + b"\0\1"):
        assert not list(store.level.iterate(prefix, behind(prefix)))
    assert {value for _, value in store.level.iterate(RECORDS, behind(RECORDS))} <= {FENCE_VALUE}
    store.close()
