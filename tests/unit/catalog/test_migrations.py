"""The rows, jobs and heartbeats of releases without members, as this release reads them."""

from dataclasses import replace
from itertools import product

import pytest

from catalog.global_tables.members import Member, State, members_of, with_member
from catalog.global_tables.watching import OLDER, WATCH, Watch, Watched, next_row
from catalog.job_kinds import DELETE_TABLE
from catalog.migrations import m3_stale_copies
from catalog.migrations.departures import departure_ms
from catalog.migrations.m1_members import adopted
from catalog.migrations.m2_jobs import with_progress_of
from catalog.migrations.m4_peers import is_shut_out
from catalog.regions import Replication, SharedSetting, TableReplica
from catalog.rows import SettingRow
from tests.unit.admin.harness import TABLE, global_table

HERE, THERE = "us-east-1", "eu-west-1"
LET_GO = SharedSetting(f"let-go:{THERE}", "true", 50, HERE)


def older(state, replica_id=1, incarnation=1):
    return Member(replica_id, state, incarnation, can_repair=False)


def row(listed="ACTIVE", status="ACTIVE", entries=None, is_gone=False, **fields):
    """A row as an older process leaves it, which has passed these entries on."""
    known = Replication("g", HERE, (TableReplica(THERE, listed, is_gone),), **fields)
    for region, member in (entries or {}).items():
        known = with_member(known, region, member)
    return replace(TABLE, status=status, replication=known)


def entry(table, region):
    return members_of(table.replication)[region]


@pytest.mark.parametrize(
    ("table", "region", "expected"),
    [
        (row(), THERE, older(State.ACTIVE)),
        (row("CREATING", "UPDATING"), THERE, older(State.FILLING, incarnation=0)),
        (row("CREATING"), THERE, older(State.FILLING)),
        (row("DELETING"), THERE, older(State.DROPPED)),
        (row("DELETING", is_gone=True), THERE, older(State.GONE)),
        (row("CREATION_FAILED"), THERE, older(State.FAILED, 0, 0)),
        (row(settings=(LET_GO,)), THERE, older(State.ACTIVE, 51)),
        (
            row(settings=(LET_GO,), entries={THERE: older(State.ACTIVE, 50)}),
            THERE,
            older(State.GONE, 50),
        ),
        (row("CREATING", entries={THERE: older(State.GONE)}), THERE, older(State.GONE)),
        (
            row("CREATING", "UPDATING", {THERE: older(State.GONE)}),
            THERE,
            older(State.FILLING, 2, 0),
        ),
        (row(), HERE, older(State.ACTIVE)),
        (row(awaits_copy=True), HERE, older(State.FILLING)),
        (row(entries={HERE: older(State.FILLING)}), HERE, older(State.ACTIVE)),
        (
            row(awaits_copy=True, entries={HERE: Member(9, State.FILLING)}),
            HERE,
            older(State.FILLING, 9),
        ),
        (
            row(awaits_copy=True, entries={HERE: older(State.ACTIVE)}),
            HERE,
            older(State.FILLING, 1, 2),
        ),
        (row(entries={HERE: older(State.GONE)}), HERE, older(State.ACTIVE, 2)),
        (row(legacy_ms=1, is_leaving=True), HERE, older(State.DROPPED)),
    ],
)
def test_a_row_is_adopted_in_one_step(table, region, expected):
    table = adopted(table)
    assert entry(table, region) == expected
    assert adopted(table) is table


def test_rows_of_this_release_stay_as_they_are():
    for own, other, status in product(State, State, ("ACTIVE", "UPDATING")):
        table = replace(global_table({HERE: own, THERE: other}), status=status)
        assert adopted(table) is table


def test_an_older_router_cannot_open_a_stale_replica():
    assert adopted(row(entries={HERE: older(State.STALE)})).awaits_copy


def test_the_merge_of_older_releases_never_sets_a_member_back():
    def older_rank(member):
        (setting,) = with_member(Replication("g", HERE, ()), HERE, member).settings
        return setting.changed_ms, setting.region, setting.value

    members = [Member(*each) for each in product((9, 10), State, (0, 9, 10), (False, True))]
    assert sorted(members, key=older_rank) == sorted(members, key=lambda each: each.rank)


@pytest.mark.parametrize(
    ("status", "args", "ended"),
    [
        ("DELETING", {"closing": 1}, []),
        ("DELETING", {"has_left": 1}, [HERE]),
        ("DELETING", {"abandoned": THERE}, [HERE]),
        ("UPDATING", {"abandoned": THERE}, [THERE]),
    ],
)
def test_what_a_job_has_given_up_or_done_is_not_awaited_again(status, args, ended):
    job = DELETE_TABLE.new((1,), TABLE.name, 1, 0, args)
    table = with_progress_of(adopted(row(status=status)), job, 70)
    assert [each for each in (HERE, THERE) if entry(table, each).has_ended] == ended
    assert bool(departure_ms(table.replication, THERE)) == (THERE in ended)


def test_an_adopted_replica_joins_only_those_that_list_it():
    ours, theirs = adopted(row()).replication, Replication("g", THERE, ())
    assert is_shut_out(ours, theirs)
    assert not is_shut_out(ours, replace(theirs, replicas=(TableReplica(HERE, "ACTIVE"),)))


def test_only_a_copy_from_before_the_upgrade_waits_for_the_admin():
    lost, stored = Watch(stage=OLDER, found_ms=7), SettingRow("w", {"beat": 3, "horizon_us": 0})
    order = m3_stale_copies.sweep_order("w", stored, lost, ())
    assert order.values["stage"] == m3_stale_copies.SWEEPING
    assert m3_stale_copies.sweep_order("w", order, lost, ()) is order
    assert m3_stale_copies.sweep_order("w", None, lost, [row()])
    swept = replace(order, values={**order.values, "stage": m3_stale_copies.SWEPT})
    for setting, watch in (
        (swept, lost),
        (stored, Watch()),
        (None, lost),
        (next_row("w", None, Watched(3)), lost),
    ):
        assert m3_stale_copies.sweep_order("w", setting, watch, [global_table({})]) is None


@pytest.mark.parametrize(("sent_us", "is_stale"), [(99, True), (100, False)])
def test_a_recovery_beside_an_older_region_must_not_go_back_before_forgotten_deletions(
    sent_us, is_stale
):
    settings = {WATCH + THERE: next_row(WATCH + THERE, None, Watch(horizon_us=100))}
    assert m3_stale_copies.after_recovery(row(), settings, sent_us).awaits_copy == is_stale
