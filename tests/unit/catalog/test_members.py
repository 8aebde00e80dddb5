"""The members of a global table: how news merge, and what a replica does next."""

import random
from dataclasses import replace

import pytest

from catalog.global_tables.ended_replicas import (
    RECORDS_MAX,
    ended_record,
    ends_later_replica,
    recorded_members,
    surplus_records,
)
from catalog.global_tables.members import TRANSITIONS, Event, Member, State, members_of, with_member
from catalog.global_tables.membership import (
    heard,
    is_stranded,
    own_member,
    with_event,
    with_new_replica,
)
from catalog.global_tables.next_steps import Action, Order, Report, next_step
from catalog.global_tables.repairs import with_handover_requested
from catalog.global_tables.shared_settings import merged, with_settings
from catalog.regions import Replication
from catalog.rows import SettingRow
from catalog.stored_rows import parse_row, row_item
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.members import member_writes
from tests.unit.admin.harness import TABLE, global_table

FILLING, ACTIVE, STALE, DROPPED, LEAVING, FAILED, GONE = State
ORDER = Order("asked")
WAITS = "waits"


def row(*states, region="a", **changes):
    """A region's row, with the states of the members `a`, `b` and `c`."""
    table = replace(TABLE, **{"status": "ACTIVE"} | changes)
    return global_table(dict(zip("abc", states, strict=False)), table, region)


def step(table, order=ORDER, **has):
    """The next step after the handover has begun. Each region serves, and has pulled all of the regions named."""
    reports = {name: Report(serves=True, is_proved=True, current=of) for name, of in has.items()}
    found = next_step(with_handover_requested(table, "asked", 9), order, reports)
    return WAITS if isinstance(found, str) and found else found


def test_every_transition_advances():
    assert all(following > state for (state, _), following in TRANSITIONS.items())


@pytest.mark.parametrize("seed", range(3))
def test_merging_is_a_lattice_in_the_order_of_ranks(seed):
    rng = random.Random(seed)

    def drawn():
        replication = Replication("g", "a", ())
        for region in rng.sample("abc", rng.randint(0, 3)):
            numbers = rng.choice((9, 10)), rng.choice(list(State)), rng.choice((0, 9, 10))
            replication = with_member(replication, region, Member(*numbers, rng.random() < 0.5))
        return replication.settings

    def ranks(settings):
        return {r: m.rank for r, m in members_of(Replication("g", "a", (), settings)).items()}

    for _ in range(300):
        x, y, z = drawn(), drawn(), drawn()
        assert merged(x, x) == x
        assert merged(x, y) == merged(y, x)
        assert merged(merged(x, y), z) == merged(x, merged(y, z))
        both = sorted([*ranks(x).items(), *ranks(y).items()])
        assert ranks(merged(x, y)) == dict(both)


@pytest.mark.parametrize("seed", range(10))
def test_states_only_advance_and_no_news_opens_a_replica(seed):
    rng = random.Random(seed)
    rows = {region: row(ACTIVE, FILLING, FILLING, region=region) for region in "abc"}
    past = list(rows.values())
    for now_ms in range(150):
        here, there = rng.sample("abc", 2)
        before, draw = rows[here], rng.random()
        if draw < 0.1:  # a restore
            rows[here] = rng.choice([each for each in past if each.replication.region == here])
            continue
        if draw < 0.2:
            after = with_event(before, here, rng.choice((Event.FILLED, Event.FOUND_STALE)))
        elif draw < 0.25:
            after = with_event(before, there, rng.choice((Event.DROP_ORDERED, Event.DETACHED)))
        elif draw < 0.35:
            after = with_new_replica(before, there, now_ms)
        else:
            news = rng.choice([each for each in past if each.replication.region == there])
            after = heard(before, there, members_of(news.replication))
            assert after.awaits_copy == before.awaits_copy
        old, new = members_of(before.replication), members_of(after.replication)
        assert all(new[region].rank >= old[region].rank for region in old)
        assert not (after.awaits_copy and new[here].state == ACTIVE)
        assert old == new or after.rules_version > before.rules_version
        rows[here] = after
        past.append(after)
    assert parse_row(row_item(after)) == after


@pytest.mark.parametrize(
    ("own", "status", "said", "expected"),
    [
        (FILLING, "ACTIVE", Member(1, ACTIVE, 1), Member(1, FILLING, 2)),
        (ACTIVE, "ACTIVE", Member(1, STALE, 3), Member(1, ACTIVE, 4)),
        (ACTIVE, "ACTIVE", Member(1, DROPPED, 0), Member(1, DROPPED, 0)),
        (ACTIVE, "ACTIVE", Member(0, DROPPED, 5), Member(1, ACTIVE, 1)),
        (DROPPED, "ACTIVE", Member(2, FILLING, 0), Member(2, ACTIVE, 1)),
        (LEAVING, "DELETING", Member(2, FILLING, 0), Member(2, ACTIVE, 1)),
        (LEAVING, "DELETING", Member(2, ACTIVE, 1), Member(1, GONE, 1)),
    ],
)
def test_what_a_region_answers_to_news_of_itself(own, status, said, expected):
    table = heard(row(own, ACTIVE, status=status), "b", {"a": said, "b": Member(1, ACTIVE, 1)})
    assert own_member(table.replication) == expected


@pytest.mark.parametrize(("deleted_ms", "ends_it"), [(None, False), (20, False), (21, True)])
def test_only_a_deletion_after_its_creation_ends_a_replica_that_a_restore_has_taken(
    deleted_ms, ends_it
):
    table = replace(row(LEAVING, ACTIVE, status="DELETING"), deleted_ms=deleted_ms)
    assert parse_row(row_item(table)) == table
    later = Member(20, ACTIVE, 1)
    answered = heard(table, "b", {"a": later, "b": Member(1, ACTIVE, 1)})
    assert own_member(answered.replication).replica_id == (20 if ends_it else 1)
    abandoned = with_event(table, "a", Event.DETACHED)
    record = member_writes(CatalogView(), table, abandoned, 30)[-1].row
    assert ends_later_replica(record, later) == ends_it
    assert not ends_later_replica(record, Member(20, FILLING, 0))


@pytest.mark.parametrize("status", ["CREATING", "ACTIVE"])
@pytest.mark.parametrize("removed", "ab")
def test_no_removal_lets_an_unfilled_replica_serve(removed, status):
    before = row(FILLING, ACTIVE, status=status)
    after = with_event(before, removed, Event.DETACHED)
    stored = member_writes(CatalogView(), before, after, 5)[0].row.replication
    assert (stored.awaits_copy, stored.replicas) == (True, ())
    assert (is_stranded(before.replication), is_stranded(stored)) == (False, True)


def test_only_its_own_proof_fills_a_replica_or_finds_it_stale():
    def decided(state, **proof):
        return next_step(row(state, ACTIVE), None, {"a": Report(is_proved=True, **proof)})

    assert decided(FILLING) == "it has not pulled all items from b yet"
    assert decided(FILLING, is_filled=True) == Event.FILLED
    assert decided(FILLING, is_stale=True) == decided(ACTIVE, is_stale=True) == Event.FOUND_STALE
    assert decided(ACTIVE) == decided(STALE, is_stale=True) == ""


@pytest.mark.parametrize(
    ("others", "has", "expected"),
    [
        ((ACTIVE,), {}, WAITS),
        ((ACTIVE, ACTIVE), {"c": ""}, Action.DELETE_TABLE),
        ((FILLING,), {}, WAITS),
        ((DROPPED,), {"a": "b", "b": ""}, WAITS),
        ((DROPPED,), {"a": "", "b": "a"}, WAITS),
        ((DROPPED,), {"a": "b", "b": "a"}, Event.DETACHED),
        ((LEAVING,), {"a": ""}, WAITS),
        ((LEAVING,), {"a": "b"}, Event.DETACHED),
        ((STALE, FAILED), {}, Event.DETACHED),
    ],
)
def test_a_dropped_replica_is_deleted_only_while_another_stays(others, has, expected):
    assert step(row(DROPPED, *others), **has) == expected


def test_a_protected_replica_hands_over_what_leaving_ones_gave_it_and_keeps_its_table():
    table = row(DROPPED, ACTIVE, LEAVING, deletion_protection=True)
    assert step(table, Order("new"), a="bc", b="ac") == Action.BEGIN_HANDOVER
    assert step(table, a="bc", b="a") == WAITS
    assert step(table, a="bc", b="ac") == Event.DETACHED


def test_a_disassociation_waits_for_all_members():
    table, order = row(ACTIVE, ACTIVE, ACTIVE), replace(ORDER, is_disassociation=True)
    assert (step(table, order, b="a"), step(table, order, b="a", c="a")) == (WAITS, Event.DETACHED)


@pytest.mark.parametrize(
    ("others", "order", "has", "expected"),
    [
        ((ACTIVE, ACTIVE), ORDER, {"b": "c"}, WAITS),
        ((ACTIVE, ACTIVE), ORDER, {"b": "a"}, Event.HANDED_OVER),
        ((ACTIVE,), Order("after a restore"), {"b": "a"}, Action.BEGIN_HANDOVER),
        ((FILLING,), ORDER, {}, WAITS),
        ((DROPPED,), ORDER, {"b": "a"}, Event.HANDED_OVER),
        ((DROPPED, ACTIVE), ORDER, {"b": "a"}, WAITS),
        ((LEAVING,), replace(ORDER, is_drop=True), {}, Event.DETACHED),
        ((FAILED,), replace(ORDER, is_drop=True), {}, WAITS),
        ((FAILED,), ORDER, {}, Event.DETACHED),
    ],
)
def test_a_deleted_replica_goes_when_its_writes_are_safe_or_unwanted(others, order, has, expected):
    assert step(row(LEAVING, *others, status="DELETING"), order, **has) == expected


@pytest.mark.parametrize(("pulled", "expected"), [("", WAITS), ("a", Event.HANDED_OVER)])
def test_a_locked_key_does_not_waive_the_proof(pulled, expected):
    table = with_settings(row(LEAVING, ACTIVE, status="DELETING"), {"locked@b": '[7,"off"]'}, 7)
    assert step(table, a="", b=pulled) == expected


def test_a_record_tells_nobody_that_another_member_has_ended():
    members = {"a": Member(1, GONE, 1), "b": Member(2, GONE, 1), "c": Member(3, ACTIVE, 1, False)}
    stored = (
        '{"a":{"replica_id":1,"state":7,"incarnation":1,"can_repair":true},'
        '"c":{"replica_id":3,"state":2,"incarnation":1,"can_repair":false}}'
    )
    record = SettingRow("ended/g", {"members": stored, "ended_ms": 5})
    assert ended_record("g", "a", members, 5) == record
    assert recorded_members(record) == {region: members[region] for region in "ac"}


@pytest.mark.parametrize(("count", "surplus"), [(RECORDS_MAX - 1, []), (RECORDS_MAX, ["ended/0"])])
def test_the_oldest_record_makes_room(count, surplus):
    rows = [SettingRow("other", {}), *(ended_record(str(n), "a", {}, n) for n in range(count))]
    assert [each.name for each in surplus_records({r.name: r for r in rows})] == surplus
