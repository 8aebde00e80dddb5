"""What the archive of a global table proves of an item at a time, with segments of each form."""

import asyncio

import msgspec
import pytest

from proto.wire.archive_messages import Archived, Watermark
from runtime.archive.dating import dated
from runtime.archive.formats import (
    Base,
    BaseName,
    Covered,
    Part,
    PartEntry,
    Progress,
    Segment,
    SegmentName,
    decode_document,
    encode_document,
)
from runtime.archive.plans import WindowReader
from runtime.archive.reading import ByStamps, PlanReader
from runtime.objects.memory import MemoryStore
from tests.unit.runtime.test_archive import END, FOLDER, START, body, key

GROUP, TIME, NOW = 7, 100, 900
BUSY = Watermark(NOW, NOW)
"""Other regions have written all along."""


class Released(msgspec.Struct, array_like=True):
    """A segment as 1.0.0rc1 writes and reads it."""

    after: int
    changes: list[tuple[bytes, bytes | None, int]]
    group: int = 0
    undo: dict[int, bytes | None] = {}


def change(value, time_us, stamp_us=None, *, after=None, item=1):
    """A segment with one change, made elsewhere at `stamp_us`, and the watermark that it came `after`."""
    foreign = {} if stamp_us is None else {0: (stamp_us, "b")}
    changes = [(key(item), value and body(value), time_us)]
    return Segment(0, changes, GROUP, {}, foreign, [(0, after)] if after else [])


def found(*segments, present=BUSY, until_us=NOW, by_arrival=False):
    """Return each written item's old value, new value and reason for suspicion. Item 1 has the value 1 at first."""
    store, base = MemoryStore(), BaseName(10, GROUP, 0)
    part = base.parts_prefix(FOLDER) + "0"
    store.content[part] = encode_document(Part([(key(1), body(1), 3)]))
    entry = PartEntry(part, key(1), key(1), 1, 3)
    store.content[base.key(FOLDER)] = encode_document(Base(START, END, [entry]))
    for after, segment in enumerate(segments):
        time_us = segment.changes[0][2]
        name = SegmentName(after + 1, after, time_us, time_us, time_us).key(FOLDER, GROUP)
        store.content[name] = encode_document(msgspec.structs.replace(segment, after=after))
    progress = Progress([Covered(GROUP, START, END, Archived(FOLDER, len(segments), NOW))], 10, NOW)
    values = {body(each): each for each in range(10)}

    async def read():
        plan = await WindowReader(store, FOLDER, progress).plan(NOW, TIME)
        by_stamps = None if by_arrival else ByStamps(until_us, present)
        pages = PlanReader(store, plan, pytest.fail).differences(TIME, b"", by_stamps)
        return [
            (values.get(e.old), values.get(e.new), e.unproven) async for it in pages for e in it
        ]

    return asyncio.run(read())


def test_a_late_write_is_no_change_but_an_export_still_dates_it_by_arrival():
    assert found(change(2, 200, TIME), change(None, 210, 50, item=2)) == []
    assert found(change(2, 200, TIME), by_arrival=True) == [(1, 2, None)]
    assert found(change(2, 200, TIME + 1)) == [(1, 2, "b")]


@pytest.mark.parametrize("late", [2, None])
@pytest.mark.parametrize(("stamp_us", "reason"), [(None, ""), (290, "b")])
def test_a_late_version_is_the_old_item_once_a_watermark_reaches_the_time(late, stamp_us, reason):
    for complete_us, unproven in ((TIME, None), (TIME - 1, reason)):
        spoiled = change(3, 300, stamp_us, after=Watermark(complete_us, complete_us))
        assert found(change(late, 200, 90), spoiled) == [(late, 3, unproven)]


def test_only_the_watermark_before_the_first_change_counts_and_a_new_leader_keeps_it():
    assert found(change(2, 200), change(3, 300, after=Watermark(250, 250))) == [(1, 3, "")]
    other = change(5, 200, after=Watermark(150, 150), item=2)
    assert found(other, change(3, 300)) == [(1, 3, None), (None, 5, None)]


def test_a_watermark_does_not_cover_the_changes_before_its_place():
    changes = [(key(1), body(2), 200), (key(2), body(2), 200)]
    segment = Segment(0, changes, GROUP, {}, {}, [(1, Watermark(150, 150))])
    assert [each.complete_us for each in dated(segment)] == [0, 150]


@pytest.mark.parametrize(("written_us", "unproven"), [(50, None), (51, "")])
def test_an_earlier_watermark_is_enough_if_no_other_region_wrote_since(written_us, unproven):
    own = change(2, 200, after=Watermark(50, 20))
    assert found(own, present=Watermark(NOW, written_us)) == [(1, 2, unproven)]
    assert found(own, change(3, 300, after=Watermark(TIME, written_us))) == [(1, 3, unproven)]
    assert found(own, change(3, 300, after=Watermark(TIME - 1, written_us))) == [(1, 3, "")]


def test_an_item_that_is_absent_at_both_ends_is_named_only_if_suspect():
    assert found(change(None, 200, 150, item=2)) == [(None, None, "b")]
    assert found(change(None, 200, 150, item=2, after=Watermark(TIME, TIME))) == []


def test_the_period_ends_by_stamps():
    late = change(2, 800, 300, after=Watermark(TIME, TIME))
    assert found(late, until_us=300) == [(1, 2, None)]
    assert found(late, until_us=299) == []


def test_a_table_that_has_left_its_regions_suspects_only_what_came_from_them():
    changes = change(2, 200), change(2, 210, 150, item=2), change(2, 220, 50, item=3)
    assert found(*changes, present=None) == [(1, 2, None), (None, 2, "b")]


def test_a_segment_without_stamps_proves_only_a_regional_tables_items():
    old = Released(0, [(key(1), body(2), 200)], GROUP)
    assert found(old, present=None) == [(1, 2, None)]
    assert found(old, present=Watermark(NOW, 0)) == [(1, 2, "")]
    upgraded = change(5, 300, after=Watermark(250, 250), item=2)
    assert found(old, upgraded) == [(1, 2, ""), (None, 5, None)]


def test_the_last_release_reads_a_segment_with_stamps():
    new = change(2, 200, 90, after=BUSY)
    assert decode_document(encode_document(new), Released, "k") == Released(0, new.changes, GROUP)
