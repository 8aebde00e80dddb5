"""The times that an archive refuses begin at the last right stamp, however late an admin notices the wrong ones."""

import asyncio

import pytest

from admin.control.backups.future_stamps import spoiled_after_round
from catalog.backups.rows import ArchiveRow, Span, Window
from catalog.backups.times import AHEAD_US_MAX
from proto.wire.archive_messages import Archived, ArchiveReport
from runtime.archive.formats import SegmentName
from runtime.objects.memory import MemoryStore

RIGHT_US, NOW_US, FUTURE_US = 1_000_000_000, 2_000_000_000, 9_000_000_000
PARENT, GROUP = 6, 7


def spoiled(changes, closed_us=FUTURE_US, newest_us=FUTURE_US):
    """Return the spans after one round, with a segment in the store for each group and stamp in `changes`."""
    store = MemoryStore()
    for position, (group, stamp_us) in enumerate(changes):
        name = SegmentName(position + 1, position, stamp_us, stamp_us, stamp_us)
        asyncio.run(store.put(name.key("window", group), b""))
    row = ArchiveRow(1, "orders", "uuid", period_days=35, windows=(Window("window"),))
    archived = Archived("window", closed_us=closed_us, ancestors=[(PARENT, 1)])
    reports = {GROUP: ArchiveReport(0, b"a", b"z", archived, newest_us)}
    return asyncio.run(spoiled_after_round(store, row, reports, NOW_US))


@pytest.mark.parametrize("writer", [GROUP, PARENT], ids=["its own", "from before its split"])
def test_the_span_begins_at_the_last_right_stamp(writer):
    changes = [(writer, RIGHT_US), (GROUP, FUTURE_US)]
    assert spoiled(changes) == (Span(RIGHT_US, FUTURE_US, (GROUP,)),)


def test_changes_that_the_store_still_lacks_may_have_future_stamps():
    spans = spoiled([(GROUP, RIGHT_US)], closed_us=RIGHT_US)
    assert spans == (Span(RIGHT_US, FUTURE_US, (GROUP,)),)


def test_a_partition_without_a_change_since_the_jump_keeps_its_past():
    assert spoiled([(GROUP, RIGHT_US)]) == (Span(NOW_US, FUTURE_US, (GROUP,)),)


@pytest.mark.parametrize(("ahead_us", "spans"), [(AHEAD_US_MAX, 0), (AHEAD_US_MAX + 1, 1)])
def test_only_stamps_beyond_the_limit_spoil_a_span(ahead_us, spans):
    assert len(spoiled([], newest_us=NOW_US + ahead_us)) == spans


@pytest.mark.parametrize(("earliest_us", "spans"), [(FUTURE_US, 1), (FUTURE_US + 1, 0)])
def test_a_span_stays_while_a_window_has_its_times_whatever_the_clock_shows(earliest_us, spans):
    window = Window("window", earliest_us=earliest_us, latest_us=2 * FUTURE_US)
    row = ArchiveRow(
        1, "orders", "uuid", period_days=35, windows=(window,), spoiled=(Span(RIGHT_US, FUTURE_US),)
    )
    assert len(asyncio.run(spoiled_after_round(MemoryStore(), row, {}, 1000 * FUTURE_US))) == spans
