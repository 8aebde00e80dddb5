"""Moments from before a window's first base copy: the copy is taken back by the old items of the changes."""

import asyncio

import pytest

from catalog.backups.rows import BackupRow
from catalog.backups.times import is_unanswered, moment_of_call_us
from catalog.json_rows import table_text
from catalog.tables.system_tables import history_table
from proto.wire.archive_messages import Archived
from runtime.archive.formats import (
    BackupManifest,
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
from runtime.archive.reading import PlanReader
from runtime.objects.memory import MemoryStore
from tests.unit.runtime.test_archive import END, FOLDER, START, body, key

PARENT, CHILD, BEGUN_US = 7, 8, 10
CHANGES = [(1, 1, 11, 20), (2, 2, None, 30), (3, None, 3, 40), (1, 11, 12, 50), (4, None, 4, 25)]
"""Item, old value, new value and time. The split follows the second. The last was decided early."""


def archive(without_undo=()):
    """The window begins at position 100 with items 1 and 2. The child is copied after four changes."""
    store, base = MemoryStore(), BaseName(60, CHILD, 104)
    part = base.parts_prefix(FOLDER) + "0"
    store.content[part] = encode_document(Part([(key(1), body(12), 3), (key(3), body(3), 3)]))
    store.content[base.key(FOLDER)] = encode_document(
        Base(START, END, [PartEntry(part, key(1), key(3), 2, 6)])
    )
    for after, (item, old, new, time_us) in enumerate(CHANGES, 100):
        group = PARENT if after < 102 else CHILD
        undo = {} if time_us in (25, *without_undo) else {0: old and body(old)}
        segment = Segment(after, [(key(item), new and body(new), time_us)], group, undo)
        name = SegmentName(after + 1, after, time_us, time_us, 19)
        store.content[name.key(FOLDER, group)] = encode_document(segment)
    return store


def plan_of(store, at_us, begun_us=BEGUN_US):
    begun = {"begun_position": 100, "begun_us": begun_us}
    child = Archived(FOLDER, 105, 70, ancestors=[(PARENT, 102)], **begun)
    # The parent has kept no items.
    store.content[BaseName(5, PARENT, 102).key(FOLDER)] = encode_document(Base(START, key(0), []))
    partitions = [
        Covered(PARENT, START, key(0), Archived(FOLDER, 102, 70, **begun)),
        Covered(CHILD, key(0), END, child),
    ]
    return asyncio.run(WindowReader(store, FOLDER, Progress(partitions, 60, 70)).plan(at_us))


@pytest.mark.parametrize(
    ("at_us", "values"),
    [
        (10, [1, 2]),
        (19, [1, 2]),
        (20, [11, 2]),
        (25, [11, 2, 4]),
        (30, [11, 4]),
        (49, [11, 3, 4]),
        (59, [12, 3, 4]),
        (60, [12, 3, 4]),
    ],
)
def test_every_moment_since_the_window_began_is_read_from_its_manifest(at_us, values):
    store = archive()
    stored = encode_document(
        BackupManifest(
            BackupRow("id", "", 1, "", table_text(history_table("", 0)), 0), plan_of(store, at_us)
        )
    )
    assert stored[3] == (3 if at_us < 60 else 1), "older releases read only what needs no undo"
    plan = decode_document(stored, BackupManifest, "k").plan

    async def read():
        return [
            item.body
            async for some in PlanReader(store, plan, pytest.fail).items()
            for item in some
        ]

    assert (asyncio.run(read()), plan.losses) == (list(map(body, values)), [])


@pytest.mark.parametrize(("at_us", "begun_us"), [(BEGUN_US - 1, BEGUN_US), (30, 0)])
def test_a_moment_is_lost_unless_the_window_is_known_to_have_begun(at_us, begun_us):
    (loss,) = plan_of(archive(), at_us, begun_us).losses
    assert "no base copy from before the moment" in loss


def test_a_missing_first_segment_is_noticed():
    store = archive()
    del store.content[min(each for each in store.content if "/changes/" in each)]
    (loss,) = plan_of(store, 15).losses
    assert "changes 101 to 101 are missing" in loss


@pytest.mark.parametrize(("at_us", "count"), [(39, 1), (40, 0)])
def test_a_change_that_an_older_release_has_recorded_cannot_be_undone(at_us, count):
    store, losses = archive(without_undo=[40]), []
    asyncio.run(PlanReader(store, plan_of(store, at_us), losses.append).check_undo())
    assert ["lacks the old items" in each for each in losses] == [True] * count


def test_the_present_is_the_moment_only_of_a_recent_call():
    assert moment_of_call_us(1_000, 7, 56_000) == 7
    assert moment_of_call_us(1_000, 7, 56_001) == 56_000_000
    assert (is_unanswered(1_000, 3_999), is_unanswered(1_000, 4_000)) == (True, False)
