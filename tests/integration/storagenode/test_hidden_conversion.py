"""An engine hides its keys while it serves: from plain files, and from under an older node key."""

import asyncio
import os
import random
from contextlib import asynccontextmanager, closing

import pytest

from datamodel.items.key_encoding import KeySchema, encode_key, table_range
from storagenode.encryption.cipher import DiskCipher
from storagenode.engines.blobs import engine as blobs
from storagenode.engines.engine import (
    DATA,
    TOMBSTONES,
    EngineDamage,
    Maintenance,
    data_range,
    expiry_key,
    token_key,
)
from storagenode.engines.hidden import conversion
from storagenode.engines.leveldb import engine as leveldb_engine
from storagenode.engines.opening import open_engine
from tests.support.hidden_keys import PAGES, RECORDS, blob_indexes
from tests.support.hidden_store import NODE_KEYS, shrink
from tests.support.old_forms import ReadableKeysCipher
from tests.support.stored_bytes import found, opened_records, stored_records, traces

SCHEMAS = {
    1: KeySchema("pk", "S", "sk", "S"),
    2: KeySchema("pk", "S", "sk", "S", secret=b"s" * 32),
    3: KeySchema("pk", "S", secret=b"s" * 32),
}
"""A table with plain keys, one with digests, and one that has nothing to hide."""
MARKS = traces(*({"S": each} for each in ("CUSTOMER-0", "CUSTOMER-1", "MARKED-ORDER")))
ITEMS = data_range(table_range(1)[0], table_range(4)[0])


@pytest.fixture(autouse=True)
def _small(monkeypatch):
    shrink(monkeypatch)
    monkeypatch.setattr(conversion, "STEP_RECORDS", 20)
    monkeypatch.setattr(blobs, "POLL_S", 0.01)
    monkeypatch.setattr(blobs, "REMOVAL_POLL_S", 0.01)
    monkeypatch.setattr(leveldb_engine, "PURGE_POLL_S", 0.01)


def item_key(table, number):
    item = {"pk": {"S": f"CUSTOMER-{number % 2}"}, "sk": {"S": f"MARKED-ORDER-{number:04}"}}
    return encode_key(table, SCHEMAS[table], item)


KEYS = [
    key
    for own in (item_key(table, number) for table in SCHEMAS for number in range(40))
    for key in (DATA + own, TOMBSTONES + own, expiry_key(5, 0, 9, own), token_key(1, own, b"t"))
]


def cipher_with(node_keys, *, hides_keys=True):
    cipher = DiskCipher() if hides_keys else ReadableKeysCipher()
    cipher.set_keys(NODE_KEYS[:node_keys], {}, {}, os.urandom)
    return cipher


@asynccontextmanager
async def running(path, cipher):
    with closing(open_engine(path, memory_mb=16, blobs_from_mb=0, cipher=cipher)) as engine:
        node = Maintenance(lambda: [ITEMS], lambda *_: ())
        tasks = [asyncio.create_task(each) for each in engine.maintenance(node)]
        try:
            yield engine
        finally:
            for task in tasks:
                task.cancel()
            ends = await asyncio.gather(*tasks, return_exceptions=True)
            await asyncio.to_thread(engine.make_durable)
        assert all(isinstance(each, asyncio.CancelledError) for each in ends), ends


async def at_once(_progress):
    pass


async def fill(engine):
    model = {key: b"v" * (600 if key.startswith(DATA) else 20) for key in KEYS}
    engine.expect(*ITEMS, 1)
    await engine.write_bulk(list(model.items()))
    while not engine.blob_figures().files:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    return model


def contents(engine):
    with closing(engine.iterate(DATA, b"l")) as cursor:
        return dict(cursor)


class Stopped(Exception):
    pass


def stopping_at(text, count=1):
    """Return a permit that ends the work at the `count`th step whose progress begins with a text."""

    async def permit(progress):
        nonlocal count
        if not (count := count - progress.startswith(text)):
            raise Stopped

    return permit


def generations(path):
    stored = (key for key, _ in stored_records(path) if key.startswith((RECORDS, PAGES)))
    return {int.from_bytes(key[2:4]) for key in stored if len(key) > 4}


@pytest.mark.parametrize("stop", [("hides its keys", 9), ("removes its old keys",)])
def test_plain_keys_leave_all_files_under_writes_and_across_a_restart(tmp_path, stop):
    async def main():
        chance = random.Random(1)
        async with running(tmp_path, cipher_with(1, hides_keys=False)) as engine:
            model = await fill(engine)
        assert {name.rpartition(".")[2] for name in found(tmp_path, MARKS)} >= {"ldb", "blob"}

        async def writing(progress):
            batch = [(key, chance.choice([None, b"w" * 700])) for key in chance.sample(KEYS, 5)]
            engine.write_behind(batch)
            model.update(batch)
            assert contents(engine) == {key: value for key, value in model.items() if value}
            await engine.drain()
            await permit(progress)

        async with running(tmp_path, cipher_with(1)) as engine:
            permit = stopping_at(*stop)
            with pytest.raises(Stopped):
                await engine.hide_keys(writing)
        async with running(tmp_path, cipher_with(1)) as engine:
            permit = at_once
            await engine.hide_keys(writing)
            assert found(tmp_path, MARKS) == {}
            assert contents(engine) == {key: value for key, value in model.items() if value}

    asyncio.run(main())


def test_a_rotation_leaves_nothing_under_the_old_node_key(tmp_path):
    async def main():
        async with running(tmp_path, cipher_with(1)) as engine:
            await engine.hide_keys(None)
            model = await fill(engine)
        assert (found(tmp_path, MARKS), generations(tmp_path)) == ({}, {0})
        async with running(tmp_path, cipher_with(2)) as engine:
            with pytest.raises(Stopped):
                await engine.hide_keys(stopping_at("hides its keys", 9))
        assert generations(tmp_path) == {0, 1}
        async with running(tmp_path, cipher_with(3)) as engine:
            await engine.hide_keys(at_once)
            assert contents(engine) == model

    asyncio.run(main())
    assert generations(tmp_path) == {2}
    # Whatever is under another key would not authenticate here.
    newest = [bytes([99]) * 32] * 2 + [NODE_KEYS[2]]
    assert any(b"MARKED-ORDER" in key for key, _, _ in opened_records(tmp_path, newest))
    files = [(int(each.stem), each.read_bytes()) for each in tmp_path.glob("blobs/*.blob")]
    assert b"MARKED-ORDER" in b"".join(i for each in files for i in blob_indexes(*each, newest))


@pytest.mark.parametrize("was_hidden", [False, True], ids=["from plain", "in a rotation"])
@pytest.mark.parametrize("stop", [("hides its keys", 2), ("removes its old keys",), None])
def test_a_purge_takes_deleted_keys_from_every_place_and_bound(tmp_path, was_hidden, stop):
    # The last of these is the one behind which the first step of a conversion ends.
    own = sorted(DATA + item_key(1, number) for number in range(40))
    erased = {key[-17:] for key in own[4:20]}

    def left():
        opened = b"\n".join(key + value for key, _, value in opened_records(tmp_path, NODE_KEYS))
        for file in tmp_path.glob("blobs/*.blob"):
            opened += b"".join(blob_indexes(int(file.stem), file.read_bytes(), NODE_KEYS))
        return {each for each in erased if each in opened}

    async def main():
        async with running(tmp_path, cipher_with(1, hides_keys=was_hidden)) as engine:
            if was_hidden:
                await engine.hide_keys(None)
            engine.expect(*ITEMS, 1)
            await engine.write_bulk([(key, b"v" * 600) for key in own])
        async with running(tmp_path, cipher_with(1 + was_hidden)) as engine:
            if stop is None:
                await engine.hide_keys(at_once)
            else:
                with pytest.raises(Stopped):
                    await engine.hide_keys(stopping_at(*stop))
            await engine.write_bulk([(key, None) for key in own[4:20]])
            assert left() == erased
            for each in (ITEMS, (b"e", b"\xff")):
                await engine.purge(*each, keys=True)
            assert list(contents(engine)) == own[:4] + own[20:]

    asyncio.run(main())
    assert left() == set()


@pytest.mark.parametrize(("freed_bytes", "frees"), [(200_000, True), (64 << 20, False)])
def test_space_returns_while_the_records_move(tmp_path, monkeypatch, freed_bytes, frees):
    monkeypatch.setattr(conversion, "FREED_BYTES", freed_bytes)
    monkeypatch.setattr(conversion, "STEP_RECORDS", 200)
    monkeypatch.setattr(leveldb_engine, "COMPACT_BYTES_MIN", 1)

    async def main():
        with closing(
            open_engine(tmp_path, memory_mb=16, blobs_from_mb=99, cipher=cipher_with(1))
        ) as engine:
            engine.write([(DATA + item_key(2, number), b"v" * 400) for number in range(3000)])
            engine.make_durable()
            size = engine._store.level.approximate_size_bytes
            before = size(*ITEMS)
            with pytest.raises(Stopped):
                await engine.hide_keys(stopping_at("removes its old keys"))
            assert (size(*ITEMS) < before / 4) == frees

    asyncio.run(main())


def test_a_plain_engine_on_a_disk_that_has_hidden_its_keys_is_damage(tmp_path):
    cipher = cipher_with(1)
    cipher.allows_plain_keys = False
    with pytest.raises(EngineDamage, match="does not hide its keys"):
        open_engine(tmp_path, memory_mb=16, blobs_from_mb=1, cipher=cipher)
