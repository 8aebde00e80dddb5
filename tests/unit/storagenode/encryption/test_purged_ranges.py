"""The rewrite after an erasure takes all that a table may have left on a disk, and spares large neighbours."""

import asyncio
import os
from contextlib import closing
from types import SimpleNamespace

import pytest

from datamodel.items.key_encoding import table_range
from storagenode.engines.engine import DATA, TOMBSTONES, expiry_key, feed_key, token_key
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.workers.erasures.purges import SPARED_BYTES_MIN, ranges_to_purge
from tests.support.stored_bytes import found

GONE = b"an erased sort key"


def keys_of(table_id, group, rest=b"key"):
    """An item, an entry of a global index, an expiry, a record of the feed, and a tombstone."""
    item, entry = (table_range(table_id, index)[0] + rest for index in (0, 3))
    expiry = expiry_key(group, 1, 5, item)
    return [DATA + item, DATA + entry, expiry, feed_key(group, 9), TOMBSTONES + item]


@pytest.mark.parametrize("size", [SPARED_BYTES_MIN - 1, SPARED_BYTES_MIN])
def test_neighbours_are_spared_from_a_size_on_and_groups_that_have_left_never_are(size):
    engine = SimpleNamespace(approximate_size_bytes=lambda *_: size)
    ranges = ranges_to_purge(engine, [7], [14, 10, 11])

    def purged(keys):
        return [any(start <= key < end for start, end in ranges) for key in keys]

    for group in (9, 12, 13, 15):
        assert all(purged([*keys_of(7, group), token_key(1, b"primary", b"token")]))
    is_small = size < SPARED_BYTES_MIN
    for table_id, group in ((6, 10), (8, 11), (8, 14)):
        assert purged(keys_of(table_id, group)) == [False, False, *[is_small] * 3]
    assert ranges == sorted(ranges)


def test_a_purge_of_keys_rewrites_once_where_no_stop_key_is_removed(tmp_path, monkeypatch):
    keys, rewrites = keys_of(7, 12, os.urandom(8) + GONE), []
    with closing(LevelEngine(tmp_path)) as engine:
        monkeypatch.setattr(engine._stop_keys, "is_stop_key", lambda _: False)
        real = engine._rewrite
        monkeypatch.setattr(engine, "_rewrite", lambda *both: rewrites.append(both) or real(*both))
        engine.write([(key, GONE) for key in keys])
        engine._db.compact_range()
        engine.write([(key, None) for key in keys])
        assert found(tmp_path, [GONE])
        for each in (ranges := ranges_to_purge(engine, [7], [])):
            asyncio.run(engine.purge(*each, keys=True))
        assert (found(tmp_path, [GONE]), rewrites) == ({}, ranges)
