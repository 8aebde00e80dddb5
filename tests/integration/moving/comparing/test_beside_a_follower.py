"""A comparison and a repair beside a real follower, whose state tells the lag."""

import math
import threading

import pytest

from cli.copying.comparing import lags
from cli.copying.comparing.comparison import Comparison, Options
from cli.copying.comparing.results import Verdict
from cli.copying.following.options import Intervals
from cli.copying.following.stream import Page, Stream
from tests.integration.moving.comparing.scene import found, item, key, store
from tests.support.awkward_source import Quirks
from tests.support.awkward_source.following import NAME, Move

LONG_LEASE = Intervals(lease_s=10_000)
"""A lease that a busy machine cannot let lapse, although the clock runs fast."""


@pytest.fixture(autouse=True)
def _patience(monkeypatch):
    monkeypatch.setattr(lags, "REPLICATOR_WAIT_S", math.inf)


def compare(move, around=None, **options):
    stop = threading.Event()
    sides = (each.endpoint(stop, around) for each in (move.source, move.target))
    return Comparison(*sides, (NAME, NAME), Options(**options)).of_tables()


def test_changes_that_a_stalled_follower_has_not_applied_are_waited_for():
    with Move(quirks=Quirks()) as move:
        move.table.put(item("deleted"))
        life = move.start(intervals=LONG_LEASE)
        move.drain()
        life.pause()
        move.table.delete(key("deleted"))
        move.table.put(item("new"))
        wakes_at = move.clock.monotonic_s() + 4 * lags.DEFAULT_LAG_S

        def wake_later(_call, deliver):
            if move.clock.monotonic_s() >= wakes_at:
                life.pause(False)
            return deliver()

        result = compare(move, wake_later)
        assert (result.verdict, result.notes) == (Verdict.EQUAL, [])


@pytest.mark.parametrize("view", ["NEW_IMAGE", "KEYS_ONLY"])
def test_a_repair_that_the_follower_overtakes_neither_undoes_a_write_nor_a_deletion(view):
    changes = {"lost": None, "wrong": None, "stale": item("stale", 3), "stray": item("stray", 3)}
    with Move(view=view) as move:
        for name in ("lost", "wrong", "stale", "calm"):
            move.table.put(item(name, 2))
        move.start(intervals=LONG_LEASE)
        move.drain()
        target = move.target.tables[NAME]
        target.delete(key("lost"))
        for name in ("wrong", "stale", "stray", "calm"):
            target.put(item(name, 1))

        def overtake(call, deliver):
            """Let a change arrive between the repair's read of the source and its write."""
            if call.operation in ("PutItem", "DeleteItem"):
                name = (call.request.get("Item") or call.request["Key"])["pk"]["S"]
                if name in changes:
                    store(move.table, name, changes.pop(name))
                    move.drain()
            return deliver()

        result = compare(move, overtake, repairs=True, parallel=1)
        assert not changes
        assert set(found(result)) == {"lost", "wrong", "stale", "stray", "calm"}
        assert result.verdict is Verdict.EQUAL
        move.assert_equal()


def test_a_change_behind_empty_pages_is_no_difference(monkeypatch):
    read, hidden = Stream.read, []

    def read_late(stream, iterator):
        page = read(stream, iterator)
        if page.records and len(hidden) < move.options.empty_pages - 1:
            hidden.append(page)
            return Page([], iterator)
        return page

    monkeypatch.setattr(Stream, "read", read_late)
    with Move() as move:
        move.start(intervals=LONG_LEASE, empty_pages=40)
        move.drain()
        move.table.put(item("hidden"))
        move.target.tables[NAME].put(item("stray"))
        assert (found(compare(move)), len(hidden)) == ({"stray": "extra"}, 39)
