"""A conversion of hidden keys whose process ends after every step, and what it has synced when it returns."""

import asyncio
from contextlib import closing
from types import SimpleNamespace

import pytest

from datamodel.items.key_encoding import partition_prefix
from storagenode.engines.hidden import conversion
from storagenode.engines.hidden.conversion import ConvertingStore, is_converted
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.stepped_writes import SteppedWrite
from tests.support.hidden_store import NODE_KEYS, convert_once

HEAD = b"d" + partition_prefix(7, bytes(32), b"owner")
# A step ends just behind a key. So the next key lies on the bound, or begins with the one that has moved.
KEYS = [HEAD + tail for tail in (b"a", b"a\0", b"a\0\0", b"ab", b"b")]


def opened(path, generation):
    cipher = SimpleNamespace(node_keys=NODE_KEYS[: generation + 1], allows_plain_keys=True)
    return closing(ConvertingStore(LevelEngine(path), cipher))


def write_in_steps(store, mutations):
    SteppedWrite(store.write_steps(mutations)).complete()


def check(store, model):
    assert {key: store.get(key) for key in KEYS} == model
    with closing(store.snapshot()) as snapshot:
        assert {key: snapshot.get(key) for key in KEYS} == model
    assert list(store.iterate(b"d", b"e")) == list(model.items())
    assert list(store.iterate(b"d", b"e", reverse=True)) == list(model.items())[::-1]


@pytest.mark.parametrize("generation", [0, 1], ids=["from plain", "in a rotation"])
def test_keys_around_the_bound_are_read_and_written_after_each_start(
    tmp_path, monkeypatch, generation
):
    monkeypatch.setattr(conversion, "STEP_RECORDS", 1)
    model, bounds = dict.fromkeys(KEYS, b"first"), []
    with opened(tmp_path, 0) as store:
        if generation:
            asyncio.run(store.hide_keys(None))
        store.write(model.items())
    while b"" not in bounds:
        with opened(tmp_path, generation) as store:
            check(store, model)
            convert_once(store, generation)
            bounds.append(store.state.layout.bound)
            check(store, model)
            for write in (ConvertingStore.write, write_in_steps):
                model = dict.fromkeys(KEYS, f"{write.__name__} {len(bounds)}".encode())
                write(store, list(model.items()))
                check(store, model)
    with opened(tmp_path, generation) as store:
        check(store, model)
        assert is_converted(store, generation)
        assert store.state.layout.has_old_files, "the old files would never be cleaned"
    assert bounds == [*(key + b"\0" for key in KEYS), b""]


def test_the_last_layout_is_synced_before_the_key_file_may_say_that_all_is_hidden(
    tmp_path, monkeypatch
):
    synced = []
    with opened(tmp_path, 0) as store:
        monkeypatch.setattr(store.level, "make_durable", lambda: synced.append(store.state.layout))
        asyncio.run(store.hide_keys(None))
        assert synced[-1:] == [store.state.layout]
