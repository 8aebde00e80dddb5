"""A page that only counts ends where the page of items does, and costs the same."""

import random
from zlib import crc32

import pytest
from msgspec.structs import replace

from datamodel.errors import Corruption
from datamodel.items.stored_items import NewerRecord, pack_record
from proto.wire.messages import Query
from storagenode.engines.engine import DATA, take_singly
from storagenode.replicas.reads import query_pages
from storagenode.replicas.reads.query_pages import PageScan


class Cursor:
    """Yields these pairs. One without a record is a pause."""

    def __init__(self, pairs):
        self._pairs, self.read, self.is_closed = iter(pairs), 0, False

    def __iter__(self):
        for pair in self._pairs:
            self.read += pair[1] is not None
            yield pair

    def take(self, records_max, bytes_max):
        return take_singly(self, records_max, bytes_max)

    def close(self):
        self.is_closed = True


def record(number, size):
    return pack_record(b'{"k":{"S":"%b"}}' % (b"%d" % number).ljust(size - 1), size, 1, 1)


def page_of(query, pairs, items_per_step=8):
    scan = PageScan(query, cursor := Cursor(pairs))
    while not scan.step(items_per_step):
        pass
    assert (cursor.is_closed, cursor.read) == (True, scan.page().scanned)
    return scan.page()


@pytest.mark.parametrize("step_bytes", [1, 5000, query_pages.COUNT_STEP_BYTES])
def test_it_agrees_with_the_page_of_items(monkeypatch, step_bytes):
    monkeypatch.setattr(query_pages, "COUNT_STEP_BYTES", step_bytes)
    chance = random.Random(step_bytes)
    for _ in range(300):
        sizes = [chance.choice((0, 5, 100, 3000)) for _ in range(chance.randrange(40))]
        pairs = [(DATA + b"k", record(at, size) if size else None) for at, size in enumerate(sizes)]
        size_limit = max(sum(sizes[: chance.randrange(60)]) + chance.choice((-1, 0, 1)), 1)
        limit = chance.choice((0, chance.randrange(1, 30)))
        query = Query(1, 7, b"a", b"z", True, limit=limit, size_limit=size_limit)
        counted = page_of(replace(query, count_only=True), pairs, chance.choice((1, 8, 400)))
        assert counted == replace(page_of(query, pairs), items=b"")


@pytest.mark.parametrize("size", [100, 3000])
def test_it_trusts_no_damaged_or_newer_record(size):
    query, sound = Query(1, 7, b"a", b"z", True, count_only=True), record(1, size)
    flipped = [sound[:at] + bytes([sound[at] ^ 1]) + sound[at + 1 :] for at in (*range(30), size)]
    for each in (*flipped, sound[:27], sound[:-1]):
        with pytest.raises(Corruption):
            page_of(query, [(DATA + b"k", each)])
    fields, body = b"\2" + sound[1:24], sound[28:]
    with pytest.raises(NewerRecord):
        page_of(query, [(DATA + b"k", fields + crc32(fields + body).to_bytes(4, "big") + body)])
