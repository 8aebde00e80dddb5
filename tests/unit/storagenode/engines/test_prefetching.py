"""Cursors over values in blob files that are not in the page cache."""

import random
from zlib import crc32

import pytest

from storagenode.engines.blobs import views
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.blobs.formats import MARK, REFERENCE
from tests.simulation.blobs.files import BlobFiles
from tests.support.memory_engine import MemoryEngine


class ColdFiles(BlobFiles):
    """Counts the waits for a disk that serves everything that it was asked for in one wait."""

    def __init__(self):
        super().__init__(lambda: False)
        self.cached, self.asked, self.waits = set(), set(), 0

    def read(self, number, offset, length):
        if offset not in self.cached:
            self.waits += 1
            self.cached |= {offset, *self.asked}
        return super().read(number, offset, length)

    def read_cached(self, number, offset, length):
        return self.read(number, offset, length) if offset in self.cached else None

    def prefetch(self, number, offset, length):
        self.asked.add(offset)


def filled(count, value_bytes=600):
    """An engine whose values are in a cold file, but for every seventh; its files; the same in memory."""
    store, files, plain = MemoryEngine(), ColdFiles(), MemoryEngine()
    engine = BlobEngine(store, files, large_bytes=0, queued_bytes_max=0)
    engine._files.has_references = True
    data = bytearray()
    for number in range(count):
        key, value = b"d%04d" % number, (b"%04d" % number).ljust(value_bytes)
        reference = REFERENCE.pack(MARK, 1, len(data), len(value), crc32(value))
        data += value
        store.write([(key, reference if number % 7 else value)])
        plain.write([(key, value)])
    files.files[1] = bytes(data)
    return engine, files, plain


@pytest.mark.parametrize("reverse", [False, True])
def test_a_cursor_waits_once_for_many_values(reverse):
    engine, files, plain = filled(240)
    expected = list(plain.walk(b"d", b"e", reverse=reverse))
    assert list(engine.walk(b"d", b"e", reverse=reverse)) == expected
    assert files.waits == 5


@pytest.mark.parametrize(("value_bytes", "most"), [(600, views.PREFETCH_KEYS_MIN), (400_000, 3)])
def test_a_short_page_asks_the_disk_for_little(value_bytes, most):
    engine, files, _ = filled(20, value_bytes)
    next(engine.walk(b"d0001", b"e"))
    assert 1 < len(files.asked) <= most


def test_a_cursor_skips_within_and_beyond_what_it_has_prefetched():
    for rng in map(random.Random, range(20)):
        engine, _, plain = filled(200)
        cursor, expected = engine.walk(b"d", b"e"), plain.walk(b"d", b"e")
        while (pair := next(expected, None)) is not None:
            assert next(cursor) == pair
            if rng.random() < 0.3:
                key = b"d%04d" % (int(pair[0][1:]) + rng.randrange(1, 12))
                cursor.skip_to(key)
                expected.skip_to(key)
        assert next(cursor, None) is None
