"""Both sides of an erasure's time, in the filter and in the store's listing."""

import asyncio
from dataclasses import replace

import pytest

from catalog.erasures.rows import ErasureRow, of_past
from catalog.tables.lineage import past_of
from datamodel.items.erased_keys import erased_keys
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import KeySchema
from proto.wire.archive_messages import Archived
from runtime.archive.erasure_bundles import RECORDS_MAX, RECORDS_MIN, Bundles, StoredBundle
from runtime.archive.erasure_records import (
    NAMED_VERSION,
    READS_AT_ONCE,
    RecordReader,
    erasure_key,
    past_prefix,
    write_erasure,
)
from runtime.archive.erasures import Erased, merged
from runtime.archive.formats import (
    ArchivedItem,
    Damaged,
    decode_document,
    encode_document,
    erasures_prefix,
)
from runtime.archive.reading import Difference
from runtime.objects.memory import MemoryStore
from storagenode.workers.archive.base_copies import is_due

ROW = ErasureRow("orders", "e1", erased_keys("S", bytes(16), [], [{"S": "t17#"}]), 100)
ERASED = Erased((ROW,), KeySchema("pk", "S"))
KEY, OLD, NEW, OTHER = (
    encode_item({"pk": {"S": key}, **more})
    for key, more in [
        ("t17#a", {}),
        ("t17#a", {"v": {"S": "old"}}),
        ("t17#a", {"v": {"S": "new"}}),
        ("t170#a", {}),
    ]
)


@pytest.mark.parametrize(("at_us", "kept"), [(100, [OTHER]), (101, [OLD, OTHER, OLD])])
def test_a_moment_up_to_the_erasure_loses_its_items(at_us, kept):
    items = [ArchivedItem(b"", body, 1) for body in (OLD, OTHER, OLD)]
    assert [each.body for each in ERASED.sort_out(items, at_us)[0]] == kept


@pytest.mark.parametrize(
    ("period", "bodies", "rewound", "exported"),
    [
        ((100, 101), (OLD, NEW), [(None, NEW)], [(None, NEW)]),
        ((101, 102), (OLD, NEW), [(OLD, NEW)], [(OLD, NEW)]),
        ((99, 100), (OLD, NEW), [], []),
        ((100, 101), (OLD, None), [], [(KEY, None)]),
        ((98, 99), (OLD, None), [], [(KEY, None)]),
        ((101, 102), (OLD, None), [(OLD, None)], [(OLD, None)]),
        ((98, 99), (OTHER, None), [(OTHER, None)], [(OTHER, None)]),
    ],
)
def test_each_end_of_a_period_is_judged_by_its_own_time(period, bodies, rewound, exported):
    for tells, expected in ((False, rewound), (True, exported)):
        found = ERASED.differences([Difference(b"", *bodies, 1)], *period, tells_deletions=tells)
        assert [(each.old, each.new) for each in found] == expected


@pytest.mark.parametrize(
    ("since_us", "old", "unproven"), [(50, OLD, None), (51, OLD, ""), (51, None, None)]
)
def test_an_old_item_from_while_the_erasure_ran_is_unproven(since_us, old, unproven):
    erased, change = (
        replace(ERASED, rows=(replace(ROW, asked_us=50),)),
        Difference(b"", old, NEW, 1),
    )
    (found,) = erased.differences([change], since_us, 101, tells_deletions=False)
    assert (found.old, found.new, found.unproven) == (None, NEW, unproven)


def test_the_store_gives_the_newest_copy_of_the_records_from_a_time_on():
    async def play():
        store, raised = MemoryStore(), replace(ROW, at_us=200)
        for row in (raised, ROW, replace(ROW, table_name="orders2")):
            await write_erasure(store, "r/c", row, NAMED_VERSION)
        found = [await RecordReader().named(store, "r/c", "orders", at) for at in (0, 200, 201)]
        assert found == [[raised], [raised], []]
        assert merged([raised, ROW, raised]) == (raised,)
        store.content[erasure_key("r/c", raised)] = store.content[erasure_key("r/c", ROW)]
        with pytest.raises(Damaged, match="another erasure"):
            await RecordReader().named(store, "r/c", "orders", 0)

    asyncio.run(play())


@pytest.mark.parametrize(
    ("base_us", "closed_us", "changed_bytes", "expected"),
    [(100, 101, 1, True), (101, 102, 1, False), (99, 100, 1, False), (99, 101, 0, False)],
)
def test_a_base_copy_is_due_once_the_deletions_are_archived(
    base_us, closed_us, changed_bytes, expected
):
    archived = Archived("w", closed_us=closed_us, base_us=base_us, changed_bytes=changed_bytes)
    assert is_due(archived, 0, 100) == expected


def test_a_reader_reads_no_record_twice_and_none_that_it_is_given(monkeypatch):
    async def play():
        store, reader, read = MemoryStore(), RecordReader(), []
        rows = [replace(ROW, erasure_id=f"e{n}", at_us=100 + n) for n in range(READS_AT_ONCE + 2)]
        for row in rows:
            await write_erasure(store, "r/c", row, NAMED_VERSION)
        get = store.get
        monkeypatch.setattr(store, "get", lambda key: read.append(key) or get(key))
        assert (await reader.named(store, "r/c", "orders", 0, rows), read) == ([], [])
        for _ in range(2):
            assert await reader.named(store, "r/c", "orders", 0) == rows
        assert len(read) == len(rows)
        # Only a record that is known to cover the moment can fail its reader.
        store.content[erasure_key("r/c", rows[0])] = b"damaged"
        found = await RecordReader().named(store, "r/c", "orders", 102, with_earlier=True)
        assert found == rows[1:]

    asyncio.run(play())


@pytest.mark.parametrize("past", [None, past_of("ancestor", b"secret", 50)])
@pytest.mark.parametrize(
    ("records", "reads"),
    [
        (RECORDS_MIN - 1, RECORDS_MIN - 1),
        (RECORDS_MIN, 1),
        (RECORDS_MAX + RECORDS_MIN - 1, RECORDS_MIN),
        (RECORDS_MAX + RECORDS_MIN, 2),
    ],
)
def test_bundles_save_reads_and_hide_no_record(monkeypatch, past, records, reads):
    store, read = MemoryStore(), []
    prefix = past_prefix(past) if past else erasures_prefix("r/c", "orders")
    rows = [
        replace(ROW, erasure_id=f"e{n:03d}", at_us=100 + n, pasts=(past,) if past else ())
        for n in range(records + 1)
    ]
    get = store.get
    monkeypatch.setattr(store, "get", lambda key: read.append(key) or get(key))

    async def found():
        read.clear()
        reader = RecordReader()
        return await (
            reader.of_past(store, past) if past else reader.named(store, "r/c", "orders", 0)
        )

    def expected():
        return [of_past(row, past) for row in rows] if past else rows

    async def play():
        for row in rows[:-1]:
            await write_erasure(store, "r/c", row, NAMED_VERSION)
        listed, before = [each async for each in store.objects(prefix)], set(store.content)
        await Bundles(store, prefix, past).keep(dict(zip(listed, await found(), strict=True)))
        bundles = store.content.keys() - before
        assert (await found(), len(read)) == (expected()[:-1], reads)
        for key in bundles:
            assert (
                b"orders" in decode_document(store.content[key], StoredBundle, key).entries
            ) != bool(past)

        # One record is new, and one has other content of the same size under its key.
        rows[0] = replace(rows[0], asked_us=1)
        for row in (rows[0], rows[-1]):
            await write_erasure(store, "r/c", row, NAMED_VERSION)
        assert await found() == expected()
        for content in (b"damaged", encode_document(StoredBundle(2, b"\x90"))):
            store.content |= dict.fromkeys(bundles, content)
            assert await found() == expected()

    asyncio.run(play())
