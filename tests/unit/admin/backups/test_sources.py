"""The objects of a prefix are read once and in order, from any position."""

import asyncio
import gzip

import pytest

from admin.control.backups.sources import Survey, read_batches, survey
from catalog.backups.positions import Position
from datamodel.files.records import Layout
from runtime.objects.memory import MemoryStore
from runtime.objects.store import ObjectChanged, StoreUnavailable

LAYOUT = Layout("CSV", "GZIP", header=("id",))
PLAIN = {"in/a": b"1\n2\n3\n4\n5\n", "in/b": b"", "in2": b'6\nx"\n7\n', "other": b"8\n"}


@pytest.fixture
def store(monkeypatch):
    monkeypatch.setattr("datamodel.files.reading.BATCH_ENTRIES_MAX", 2)
    store = MemoryStore()
    store.content = {key: gzip.compress(data) for key, data in PLAIN.items()}
    store.content |= {"in/": b"", "in/c": b"not compressed"}
    return store


def batches(store, position, retry_s=()):
    async def collect():
        return [each async for each in read_batches(store, "in", LAYOUT, position, list, retry_s)]

    return asyncio.run(collect())


def entries(batches):
    return [(batch.source.key, entry) for batch in batches for entry in batch.content]


def test_reading_goes_on_from_every_position(store):
    whole = batches(store, Position())
    assert [(key, entry.line) for key, entry in entries(whole)] == [
        *(("in/a", line) for line in range(1, 6)),
        ("in/c", 0),
        *(("in2", line) for line in range(1, 4)),
    ]
    assert [each.source.key for each in whole if each.is_last] == [
        "in/",
        "in/a",
        "in/b",
        "in/c",
        "in2",
    ]
    sizes = [len(data) for key, data in store.content.items() if key != "other"]
    assert (whole[-1].stored_bytes, whole[-1].plain_bytes) == (sum(sizes), 17)
    assert asyncio.run(survey(store, "in")) == Survey(5, sum(sizes), max(sizes))
    for count, batch in enumerate(whole[:-1], 1):
        rest = batches(store, batch.position)
        assert entries(whole[:count] + rest) == entries(whole)
        assert rest[-1].position == whole[-1].position


def test_an_object_that_was_begun_must_not_change(store):
    position = next(each.position for each in batches(store, Position()) if each.content)
    store.content["in/a"] = gzip.compress(b"9\n")
    with pytest.raises(ObjectChanged):
        batches(store, position)


def test_a_read_that_breaks_off_goes_on_at_its_byte(store):
    expected, read = entries(batches(store, Position())), store.read

    async def breaking(key, etag, start):
        async for chunk in read(key, etag, start):
            yield chunk[:11]
            if len(chunk) > 11:
                raise StoreUnavailable("away")

    store.read = breaking
    assert entries(batches(store, Position(), retry_s=[0])) == expected
    with pytest.raises(StoreUnavailable):
        batches(store, Position())
