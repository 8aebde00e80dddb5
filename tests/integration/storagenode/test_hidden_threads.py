"""Threads that read hidden keys see whole batches in their order, while the loop rearranges and converts."""

import asyncio
import os
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from datamodel.items.key_encoding import partition_prefix
from storagenode.engines.blobs.directory import FileDirectory
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.hidden import conversion
from storagenode.engines.hidden.store import HiddenStore
from storagenode.engines.leveldb.engine import LevelEngine
from tests.support.hidden_store import NODE_KEYS, shrink

PREFIX = b"d" + partition_prefix(7, bytes(32), b"owner")
KEYS = [PREFIX + b"%03d" % number for number in range(120)]
WHOLE = (PREFIX, PREFIX + b"\xff")
BATCHES = 150


def read_until(has_ended, engine, states, done, seed):
    """Each read must show a state between the last that was written before it, and the last begun after it."""
    rng, reads = random.Random(seed), 0
    while not (has_ended.is_set() and reads):
        first, key, reverse = done[0], rng.choice(KEYS), rng.random() < 0.5
        value = engine.get(key)
        assert value in [state.get(key) for state in states[first:]]
        with closing(engine.snapshot()) as snapshot:
            view = rng.choice((engine, snapshot))
            with closing(view.walk(*WHOLE, reverse=reverse)) as cursor:
                found = [pair for pair in cursor if pair[1] is not None]
            assert found == sorted(dict(found).items(), reverse=reverse)
            assert dict(found) in states[first:]
            assert view is engine or snapshot.get(key) == dict(found).get(key)
        reads += 1


async def write_and_convert(engine, store, states, done, rng):
    for number in range(BATCHES):
        at, deleted_share = rng.randrange(len(KEYS)), rng.choice((0, 0.3, 1))
        keys = KEYS[at : at + rng.choice((1, 3, 30))]
        batch = [(key, None if rng.random() < deleted_share else b"%d" % number) for key in keys]
        states.append({key: value for key, value in (states[-1] | dict(batch)).items() if value})
        await engine.write_bulk(batch)
        done[0] += 1
        if generation := number * 4 // BATCHES:
            await store.rearrange(partial(conversion.conversion_step, store, generation - 1))


@pytest.mark.parametrize("seed", range(int(os.environ.get("QUORATE_HIDDEN_SEEDS", "2"))))
def test_threads_read_one_state_while_records_move(tmp_path, monkeypatch, request, seed):
    shrink(monkeypatch)
    monkeypatch.setattr(conversion, "STEP_RECORDS", 10)
    request.addfinalizer(partial(sys.setswitchinterval, sys.getswitchinterval()))
    sys.setswitchinterval(1e-5)
    store = HiddenStore(LevelEngine(tmp_path), lambda: NODE_KEYS, cache_bytes=3000 * (seed % 4))
    blobs = FileDirectory(tmp_path / "blobs", 1)
    engine = BlobEngine(store, blobs, large_bytes=1 << 40, queued_bytes_max=1 << 20)
    states, done, has_ended = [{}], [0], threading.Event()
    with closing(engine), ThreadPoolExecutor(2) as threads:
        read = partial(read_until, has_ended, engine, states, done)
        readers = [threads.submit(read, 2 * seed + each) for each in range(2)]
        try:
            asyncio.run(write_and_convert(engine, store, states, done, random.Random(seed)))
        finally:
            has_ended.set()
        for each in readers:
            each.result()
        assert store.state.layout.new.number == 2
        assert store.ledger.moved_records
