"""The rules by which a restored region is noticed, refused and swept."""

import pytest

from admin.control.regions.sweeper import judged
from cli.regions.running import region_line, replica_line
from datamodel.catalog.global_tables.restarts import COMPARED, awaits_comparison
from datamodel.catalog.global_tables.watching import (
    OLDER,
    RECEIVING,
    SWEEPING,
    TAKEN_OVER,
    WATCH,
    WATCHED,
    Watch,
    Watched,
    after_beat,
    next_horizon,
    next_row,
    why_refused,
    with_start,
)
from datamodel.catalog.rows import NodeRow, SettingRow
from proto import admin_pb2
from proto.wire.region_messages import ItemState
from runtime.cluster.copies import copy_id, stands_apart


def test_a_beat_whose_answer_was_lost_or_that_comes_late_is_no_alarm() -> None:
    for beat in (6, 2):
        assert after_beat(Watched(7), Watch("c", beat), "c", 5) == (Watched(7, beat_us=5), True)
    assert after_beat(Watched(7), Watch("c", 7), "c", 5) == (Watched(8, beat_us=5), True)


@pytest.mark.parametrize(("beat", "cluster_id"), [(6, "c"), (7, "another")])
def test_lost_time_is_told_until_the_sweep_is_done(beat: int, cluster_id: str) -> None:
    own = Watched(beat, beat_us=600)
    assert after_beat(own, Watch("c", 7), cluster_id, 900) == (own, False)
    found = Watch("c", 7, 500, OLDER, 9)
    sweeping = Watched(beat, SWEEPING, 9, 500, beat_us=600)
    for state in (own, sweeping):
        assert after_beat(state, found, cluster_id, 900) == (sweeping, False)
    swept, taken = Watched(beat, RECEIVING, 9, 500), Watched(8, RECEIVING, 9, 500, beat_us=900)
    assert after_beat(swept, found, cluster_id, 900) == (taken, True)


def test_what_clients_wrote_to_a_copy_is_not_swept_however_far_the_witness_is() -> None:
    def started(second: int) -> list[NodeRow]:
        return [NodeRow("n.1", "n", "az1", "", started_ms=second * 1000)]

    own = Watched(3, beat_us=80_000_000)
    for second in (10, 100, 4000):  # the original's start, the copy's first one, a later one
        own = with_start(own, started(second))
    copy, _ = after_beat(own, Watch("c", 7, 5_000_000_000, OLDER, 9), "copy", 6_000_000_000)
    items = [ItemState(b"k", (at_us, 1), b"d") for at_us in (81_000_000, 101_000_000)]
    forgotten = [judged([item], [[NOTHING]], copy.horizon_us, {}).forgotten for item in items]
    assert forgotten == [{b"k": (81_000_001, 1)}, {}]


@pytest.mark.parametrize(
    ("own", "horizon_us"),
    [
        (Watched(beat_us=5000), 4990),
        (Watched(beat_us=800), 790),
        (Watched(stage=RECEIVING, beat_us=5000), 700),
    ],
)
def test_a_restored_witness_does_not_vouch_for_what_it_lacks(own: Watched, horizon_us: int) -> None:
    rows = next_row(f"{WATCH}a", None, Watch(horizon_us=700)), next_row(f"{WATCHED}a", None, own)
    assert next_horizon({row.name: row for row in rows}, "a", 5000, 10) == horizon_us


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


NOTHING = ItemState(b"k", (0, 0), b"", 1 << 60)


@pytest.mark.parametrize(
    ("other", "horizon", "deleted", "forgotten"),
    [
        (NOTHING, 50, {}, {b"k": (51, 1)}),
        (NOTHING, 49, {}, {}),  # it was never sent
        (ItemState(b"k", (50, 1), b"d"), 99, {}, {}),  # one region is enough
        (ItemState(b"k", (40, 2), b"d"), 99, {}, {}),
        (ItemState(b"k", (40, 2), b""), 99, {}, {}),  # it was written after that deletion
        (ItemState(b"k", (60, 2), b""), 0, {b"k": (60, 2)}, {}),
    ],
)
def test_what_is_swept(other: ItemState, horizon: int, deleted: dict, forgotten: dict) -> None:
    verdict = judged([ItemState(b"k", (50, 1), b"d")], [[NOTHING], [other]], horizon, {})
    assert (verdict.deleted, verdict.forgotten) == (deleted, forgotten)


@pytest.mark.parametrize(
    ("forgotten_us", "arrived_us", "is_superseded", "is_kept"),
    [
        (50, 0, False, False),
        (49, 50, False, True),  # the other region has lost it, and not deleted it
        (None, 50, False, False),  # an older release
        (None, 49, False, True),
        (50, 50, True, False),
        (50, 49, True, True),
    ],
)
def test_an_unknown_item_goes_only_on_evidence(forgotten_us, arrived_us, is_superseded, is_kept):
    ours, theirs = ItemState(b"k", (50, 1), b"d"), ItemState(b"k", (0, 0), b"", forgotten_us)
    verdict = judged([ours], [[theirs]], 99, {1: arrived_us}, is_superseded)
    assert (len(verdict.kept), len(verdict.forgotten)) == (is_kept, not is_kept)


@pytest.mark.parametrize(
    ("versions", "is_due"),
    [((1, 1, 1), False), ((2, 1, 1), False), ((2, 2, 1), True), ((1, 1), True)],
)
def test_tables_are_compared_once_half_of_the_nodes_have_restarted(versions, is_due):
    nodes = [NodeRow(f"n{i}.1", f"n{i}", "az", "", version=v) for i, v in enumerate(versions)]
    settings = {COMPARED: SettingRow(COMPARED, {"starts": 3, "257": "ab"})}
    assert awaits_comparison(settings, nodes, 256) == is_due
    assert awaits_comparison(settings, nodes, 257)


def test_a_restored_region_is_not_said_to_have_everything() -> None:
    region = admin_pb2.RegionState(name="r", tables=1, restore_stage=OLDER)
    replica = admin_pb2.RegionReplica(table_name="t", copied=1)
    assert (
        region_line(region)[-1]
        == replica_line("r", replica, OLDER)[-1]
        == "restored: lacks changes"
    )
