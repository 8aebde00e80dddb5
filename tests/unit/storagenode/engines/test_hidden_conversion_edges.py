"""A conversion of hidden keys beside what it seldom meets."""

import asyncio
from contextlib import closing
from types import SimpleNamespace

from datamodel.items.key_encoding import partition_prefix
from storagenode.engines.hidden import conversion
from storagenode.engines.hidden.conversion import ConvertingStore, is_converted
from storagenode.engines.hidden.heads import head_size_of
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.range_cache import behind
from tests.support.hidden_store import NODE_KEYS, convert_once

CIPHER = SimpleNamespace(node_keys=NODE_KEYS, allows_plain_keys=True)


def collection(table, owner):
    return b"d" + partition_prefix(table, bytes(32), owner)


def convert(store, generation):
    while not is_converted(store, generation):
        convert_once(store, generation)


def test_no_record_stays_behind_in_a_keyspace_whose_keys_suggest_different_heads(tmp_path):
    first, second, third = sorted(collection(7, owner) for owner in (b"a", b"b", b"c"))
    records = [(first + b"sort", b"1"), (second, b"2"), (third + b"sort", b"3")]
    assert [bool(head_size_of(key)) for key, _ in records] == [True, False, True]
    with closing(ConvertingStore(LevelEngine(tmp_path), CIPHER)) as store:
        store.write(records)
        convert(store, 0)
        assert list(store.iterate(b"d", b"e")) == records


def test_a_purge_reaches_the_old_places_of_a_rotation_that_begins_meanwhile(tmp_path, monkeypatch):
    erased, later = collection(7, b"a"), collection(8, b"a")
    with closing(ConvertingStore(LevelEngine(tmp_path), CIPHER)) as store:
        convert(store, 0)
        asyncio.run(store.rearrange(conversion._end_cleaning))
        store.write([(erased + b"1", b"to be erased"), (later + b"1", b"1"), (later + b"2", b"2")])
        store.write([(erased + b"1", None)])
        monkeypatch.setattr(conversion, "STEP_RECORDS", 1)
        rearrange, purged = store.rearrange, []
        place = store.state.place(erased + b"1", store.level.get)

        # So small a store has one table, which the purge of any range would rewrite.
        async def note_purge(start, end, keys=False):
            purged.append((start, end))

        async def then_rotate(fill):
            await rearrange(fill)
            if not store.state.layout.bound:
                convert_once(store, 1)

        store.rearrange, store.level.purge = then_rotate, note_purge
        asyncio.run(store.purge(erased, behind(erased), keys=True))
        assert store.state.layout.bound > later
        assert any(start <= place < end for start, end in purged)
