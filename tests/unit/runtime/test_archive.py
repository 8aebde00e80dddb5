"""The archive's envelope, and which seconds and items a plan and its reader say to be lost."""

import asyncio
from unittest import mock

import msgspec
import pytest

from datamodel.items.key_encoding import table_range
from proto.wire.archive_messages import Archived
from runtime.archive import formats
from runtime.archive.formats import (
    Base,
    BaseName,
    Covered,
    Damaged,
    NewerArchive,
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

START, END = table_range(300)
SECOND = 1_000_000
FOLDER = "r/c/tables/t/w"


def key(number):
    return START + bytes([number]) * 8 + b"k\0\1"


def body(number):
    return b'{"v":{"N":"%d"}}' % number


def test_every_flipped_bit_and_every_cut_is_noticed():
    data = encode_document(Segment(3, [(key(1), body(1), 5)]))
    assert decode_document(data, Segment, "k") == Segment(3, [(key(1), body(1), 5)])
    harmed = [data[:size] for size in range(len(data))]
    harmed += [
        data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1 :]
        for at in range(len(data))
        for bit in range(8)
    ]
    for each in harmed:
        with pytest.raises(Damaged, match="k is damaged"):
            decode_document(each, Segment, "k")


def test_an_object_of_a_newer_release_is_no_damage():
    with mock.patch.object(formats, "FORMAT_VERSION", 2):
        data = encode_document({"anything": 1})
    with pytest.raises(NewerArchive, match="format 2, which needs a newer release"):
        decode_document(data, Segment, "k")


class Window:
    """One partition: item 1 in its base copy of second 10, and item N changed in second 10 N, a segment each."""

    def __init__(self):
        self.store = MemoryStore()
        content = self.store.content
        base = BaseName(10 * SECOND, 7, 0)
        self.part = base.parts_prefix(FOLDER) + "0"
        content[self.part] = encode_document(Part([(key(1), body(1), 3)]))
        self.base = base.key(FOLDER)
        content[self.base] = encode_document(
            Base(START, END, [PartEntry(self.part, key(1), key(1), 1, 3)])
        )
        self.segments = {}
        for number in (2, 3, 4):
            time_us = 10 * number * SECOND
            name = SegmentName(number - 1, number - 2, time_us, time_us, time_us + SECOND)
            self.segments[number] = name.key(FOLDER, 7)
            content[self.segments[number]] = encode_document(
                Segment(name.after, [(key(number), body(number), time_us)])
            )

    def read(self, second):
        async def read():
            partition = Covered(7, START, END, Archived(FOLDER, 3, 50 * SECOND))
            progress = Progress([partition], 10 * SECOND, 50 * SECOND)
            plan = await WindowReader(self.store, FOLDER, progress).plan(second * SECOND)
            losses = []
            reader = PlanReader(self.store, plan, losses.append)
            items = [item.key[0] async for some in reader.items() for item in some]
            return items, list(dict.fromkeys(plan.losses + losses))

        return asyncio.run(read())


def changes(first, last):
    return (
        f"changes from 1970-01-01T00:00:{first}.000Z to 1970-01-01T00:00:{last}.000Z to all items: "
    )


@pytest.mark.parametrize(
    ("second", "items"), [(10, [1]), (29, [1, 2]), (30, [1, 2, 3]), (50, [1, 2, 3, 4])]
)
def test_a_moment_has_the_changes_up_to_it(second, items):
    assert Window().read(second) == (items, [])


def test_a_damaged_segment_is_named_with_its_seconds_and_spares_earlier_moments():
    window = Window()
    window.store.content[window.segments[3]] += b"x"
    assert window.read(45) == ([1, 2, 4], [f"{changes(30, 30)}{window.segments[3]} is damaged"])
    assert window.read(29) == ([1, 2], [])


@pytest.mark.parametrize(
    ("missing", "items", "told"),
    [
        (3, [1, 2, 4], changes(21, 40) + "the segments with changes 2 to 2 are missing"),
        (4, [1, 2, 3], changes(31, 45) + "the segments with changes 3 to 3 are missing"),
    ],
)
def test_a_missing_segment_shows_in_the_middle_and_at_the_end(missing, items, told):
    window = Window()
    del window.store.content[window.segments[missing]]
    assert window.read(45) == (items, [told])
    assert window.read(21) == ([1, 2], [])


def test_another_partitions_segment_of_the_same_transaction_is_noticed():
    window = Window()
    place, change = window.segments[3], (key(3), body(3), 30 * SECOND)
    window.store.content[place] = encode_document(Segment(1, [change], 7))
    assert window.read(45) == ([1, 2, 3, 4], [])
    window.store.content[place] = encode_document(Segment(1, [change], 8))
    told = f"{changes(30, 30)}{place} holds changes of another partition"
    assert window.read(45) == ([1, 2, 4], [told])


def test_segments_with_and_without_their_partition_are_read_by_old_and_new():
    class Older(msgspec.Struct, array_like=True):
        after: int
        changes: list[formats.Change]

    changed = [(key(1), body(1), 5)]
    assert decode_document(encode_document(Older(3, changed)), Segment, "k") == Segment(
        3, changed, 0
    )
    assert decode_document(encode_document(Segment(3, changed, 7)), Older, "k") == Older(3, changed)


def test_a_lost_part_is_named_with_its_items():
    window = Window()
    del window.store.content[window.part]
    hashes = "from 0101010101010101 to 0101010101010101"
    told = f"up to 1 items whose partition keys hash {hashes}: {window.part} is missing"
    assert window.read(20) == ([2], [told])


def test_without_a_base_copy_all_is_lost():
    window = Window()
    window.store.content[window.base] = b""
    assert window.read(20) == ([], ["all items: no base copy from before the moment is whole"])


def test_time_that_a_partition_has_not_closed_is_not_guessed():
    assert Window().read(55) == (
        [1, 2, 3, 4],
        [changes(50, 55) + "partition 7 has not archived them"],
    )


def test_a_part_with_the_same_count_keys_and_size_is_told_from_the_right_one():
    window = Window()
    digest = formats.part_digest(Part([(key(1), body(1), 3)]))
    entry = PartEntry(window.part, key(1), key(1), 1, 3, digest)
    window.store.content[window.base] = encode_document(Base(START, END, [entry], window.base))
    assert window.read(20) == ([1, 2], [])
    window.store.content[window.part] = encode_document(Part([(key(1), body(9), 3)]))
    items, (loss,) = window.read(20)
    assert (items, loss.endswith(f"{window.part} holds other items")) == ([2], True)


def test_a_part_without_a_digest_is_checked_by_its_size():
    window = Window()
    window.store.content[window.part] = encode_document(Part([(key(1), body(10), 4)]))
    assert window.read(20)[1][0].endswith("holds other items")


@pytest.mark.parametrize("has_key", [True, False])
def test_another_base_copy_in_the_place_of_one_is_noticed(has_key):
    window, other = Window(), BaseName(5 * SECOND, 7, 0)
    entry = PartEntry(other.parts_prefix(FOLDER) + "0", key(1), key(1), 1, 3)
    window.store.content[entry.key] = window.store.content[window.part]
    base = Base(START, END, [], other.key(FOLDER)) if has_key else Base(START, END, [entry])
    window.store.content[window.base] = encode_document(base)
    assert window.read(20) == ([], ["all items: no base copy from before the moment is whole"])


def test_base_copies_with_and_without_digests_are_read_by_old_and_new():
    class OlderEntry(msgspec.Struct, array_like=True):
        key: str
        first: bytes
        last: bytes
        item_count: int
        size_bytes: int

    class Older(msgspec.Struct, array_like=True):
        start: bytes
        end: bytes
        parts: list[OlderEntry]

    fields = "p", key(1), key(2), 2, 6
    older = Older(START, END, [OlderEntry(*fields)])
    assert decode_document(encode_document(older), Base, "k") == Base(
        START, END, [PartEntry(*fields)]
    )
    assert (
        decode_document(
            encode_document(Base(START, END, [PartEntry(*fields, b"digest")], "k")), Older, "k"
        )
        == older
    )


def test_an_older_base_copy_stands_in_for_one_that_lacks_a_part():
    window, newer = Window(), BaseName(20 * SECOND, 7, 1)
    entry = PartEntry(newer.parts_prefix(FOLDER) + "0", key(1), key(2), 2, 6)
    window.store.content[newer.key(FOLDER)] = encode_document(Base(START, END, [entry]))
    assert window.read(30) == ([1, 2, 3], [])
