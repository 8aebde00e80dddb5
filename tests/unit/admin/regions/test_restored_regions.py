"""The rules by which a restored region is noticed, refused and repaired."""

from dataclasses import replace

import pytest

from catalog.global_tables.members import Member, State, with_member
from catalog.global_tables.repairs import with_repair_requested
from catalog.global_tables.restarts import COMPARED, has_restarted, silence_cause
from catalog.global_tables.watching import (
    OLDER,
    TAKEN_OVER,
    WATCH,
    Watch,
    Watched,
    after_beat,
    next_row,
    why_refused,
)
from catalog.regions import Replication
from catalog.rows import NodeRow, SettingRow
from runtime.cluster.copies import copy_id, stands_apart
from tests.unit.admin.harness import TABLE


def test_a_beat_whose_answer_was_lost_or_that_comes_late_is_no_alarm() -> None:
    for beat in (6, 2):
        assert after_beat(Watched(7), Watch("c", beat), "c", 5) == (Watched(7, beat_us=5), True)
    assert after_beat(Watched(7), Watch("c", 7), "c", 5) == (Watched(8, beat_us=5), True)


@pytest.mark.parametrize(("beat", "cluster_id"), [(6, "c"), (7, "another")])
def test_lost_time_is_told_until_the_watcher_knows_it(beat: int, cluster_id: str) -> None:
    own = Watched(beat, beat_us=600)
    assert after_beat(own, Watch("c", 7), cluster_id, 900) == (own, False)
    found = Watch("c", 7, 500, OLDER, 9)
    assert after_beat(own, found, cluster_id, 900) == (Watched(8, found_ms=9, beat_us=900), True)


@pytest.mark.parametrize(
    ("beat", "sent_s", "is_refused"),
    [
        (77, 80, False),
        (76, 80, True),
        (96, 100, True),
        (97, 200, False),
        (37, 1, False),
        (36, 1, True),
    ],
)
def test_a_slow_batch_is_told_from_a_copy_by_when_it_was_sent(beat, sent_s, is_refused):
    row = next_row(WATCH + "r", None, Watch("c", 100, beat_us=100_000_000))
    assert bool(why_refused({row.name: row}, "r", "c", beat, sent_s * 1_000_000)) == is_refused


def test_who_may_write() -> None:
    def is_refused(watch: Watch, cluster_id: str, beat: int) -> bool:
        settings = {WATCH + "r": next_row(WATCH + "r", None, watch)}
        return bool(why_refused(settings, "r", cluster_id, beat))

    assert not why_refused({}, "r", "c", 0)
    assert not is_refused(Watch("c", 10), "c", 7)
    assert not is_refused(Watch("c", 10), "", 0), "an older release"
    assert is_refused(Watch("c", 10), "c", 6)
    assert is_refused(Watch("c", 10), "another", 10)
    assert is_refused(Watch("c", 10, stage=OLDER), "c", 10)


def test_the_word_for_one_copy_does_not_hold_for_a_copy_of_it() -> None:
    first = copy_id("c", "one")
    settings = {TAKEN_OVER: SettingRow(TAKEN_OVER, {"cluster_id": first})}
    assert not stands_apart("c", {})
    assert stands_apart(first, {})
    assert not stands_apart(first, settings)
    assert stands_apart(copy_id(first, "two"), settings)


@pytest.mark.parametrize(
    ("silent", "current", "seconds"),
    [
        ("c", "b", [15, 30, 60, 120, 240, 480, 960, 1920, 3840, 7440]),
        ("c", "", []),  # the last repair is still under way
        ("bc", "bc", []),
        ("", "bc", []),
    ],
)
@pytest.mark.parametrize("has_answered", [True, False])
def test_while_one_member_is_silent_the_others_repair_ever_more_rarely(
    has_answered, silent, current, seconds
):
    replication = Replication("g", "a", ())
    for region in "abc":
        replication = with_member(replication, region, Member(1, State.ACTIVE))
    table, requested = replace(TABLE, replication=replication), []
    settings = {
        WATCH + r: next_row(WATCH + r, None, Watch("c", silent_ms=int(r in silent)))
        for r in "bc"
        if has_answered or r not in silent
    }
    for second in range(0, 8000, 5):
        if cause := silence_cause(settings, table.replication, list(current), second * 1000 + 1):
            table = with_repair_requested(table, cause, second * 1000 + 1)
            requested.append(second)
    assert requested == seconds


@pytest.mark.parametrize(
    ("versions", "is_due"),
    [((1, 1, 1), False), ((2, 1, 1), False), ((2, 2, 1), True), ((1, 1), True)],
)
def test_tables_are_repaired_once_half_of_the_nodes_have_restarted(versions, is_due):
    nodes = [NodeRow(f"n{i}.1", f"n{i}", "az", "", version=v) for i, v in enumerate(versions)]
    settings = {COMPARED: SettingRow(COMPARED, {"starts": 3, "257": "ab"})}
    assert has_restarted(settings, nodes), "an older admin has not finished its comparison"
    assert has_restarted({COMPARED: SettingRow(COMPARED, {"starts": 3})}, nodes) == is_due
