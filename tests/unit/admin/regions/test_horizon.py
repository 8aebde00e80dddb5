"""The horizon passes a deletion only when all members prove to have it, and its retention is over or waived."""

from dataclasses import replace

import pytest

from admin.control.regions.horizon import MARGIN_US, advanced
from catalog.global_tables.members import Member, State, with_member
from catalog.global_tables.repairs import epoch_of, horizon_us, with_horizon
from catalog.regions import Replication, TableReplica
from proto.replication_pb2 import Proof
from tests.unit.admin.harness import TABLE

MS, HOUR, DAY = 1000, 3_600_000_000, 86_400_000_000
NOW, RETENTION = 100 * DAY, 8 * DAY
DUE, SAFE = NOW - RETENTION, NOW - HOUR - MARGIN_US
ACTIVE = Member(1, State.ACTIVE, 1)


def decide(own=(), third=(), member=ACTIVE, present_us=0, age_us=HOUR):
    """Return the next horizon in region a, and whether a repair is requested. With `third` None, c is silent."""
    replication = Replication("id", "a", (TableReplica("b", "ACTIVE"), TableReplica("c", "ACTIVE")))
    for region, each in {"a": ACTIVE, "b": ACTIVE, "c": member}.items():
        replication = with_member(replication, region, each) if each else replication
    table = with_horizon(replace(TABLE, replication=replication), present_us // MS)
    epoch = epoch_of(replication)
    usual = {
        "epoch": epoch,
        "is_current": True,
        "now_us": NOW,
        "complete_us": NOW - age_us,
        "oldest_deletion_us": DAY,
    }
    fields = {"a": own, "b": (), "c": third}
    proofs = {
        name: Proof(**usual | dict(each)) for name, each in fields.items() if each is not None
    }
    after = advanced(table, proofs, RETENTION).replication
    return horizon_us(after), epoch_of(after) != epoch


@pytest.mark.parametrize(("oldest_us", "expected"), [(0, 0), (DUE, DUE), (DUE + 1, 0)])
def test_it_moves_only_if_a_deletion_is_past_its_retention(oldest_us, expected):
    assert decide({"oldest_deletion_us": oldest_us}) == (expected, False)


def test_it_moves_by_an_eighth_of_the_retention_at_least():
    assert decide(present_us=DUE - DAY)[0] == DUE
    assert decide(present_us=DUE - DAY + MS)[0] == DUE - DAY + MS


def test_it_stays_a_margin_behind_the_oldest_proof():
    assert decide(third={"complete_us": 50 * DAY})[0] == 50 * DAY - MARGIN_US


@pytest.mark.parametrize(
    "third", [None, {"is_current": False}, {"epoch": b"other"}, {"complete_us": 0}]
)
def test_nothing_happens_without_every_proof_even_at_the_bound(third):
    assert decide({"deletion_fullness": 2.0, "forgotten_us": DAY}, third) == (0, False)


@pytest.mark.parametrize(
    "member", [None, Member(1, State.FILLING), Member(1, State.ACTIVE, 1, False)]
)
def test_a_filling_or_older_member_holds_it_whatever_it_says(member):
    assert decide(member=member)[0] == 0


@pytest.mark.parametrize("state", State)
def test_only_a_stale_or_former_member_may_be_silent(state):
    expected = DUE if state in (State.STALE, State.FAILED, State.GONE) else 0
    assert decide(third=None, member=Member(1, state))[0] == expected


@pytest.mark.parametrize(("fullness", "expected"), [(0.499, DUE), (0.5, SAFE)])
def test_the_retention_is_waived_from_half_of_the_bound(fullness, expected):
    assert decide({"deletion_fullness": fullness}) == (expected, False)


@pytest.mark.parametrize(("offset_us", "expected"), [(DAY, SAFE - HOUR), (-DAY, SAFE - HOUR - DAY)])
def test_a_wrong_clock_does_not_make_a_proof_younger(offset_us, expected):
    third = {"now_us": NOW + offset_us, "complete_us": NOW + offset_us - 2 * HOUR}
    assert decide({"deletion_fullness": 1.0}, third)[0] == expected


@pytest.mark.parametrize(
    ("fullness", "age_us", "is_requested"),
    [(0.5, MARGIN_US, True), (0.5, MARGIN_US - 1, False), (0.499, MARGIN_US, False)],
)
def test_a_lack_of_space_requests_a_repair_if_the_proofs_are_too_old(
    fullness, age_us, is_requested
):
    own = {"deletion_fullness": fullness, "oldest_deletion_us": NOW - MARGIN_US}
    assert decide(own, age_us=age_us) == (0, is_requested)


def test_no_repair_is_requested_while_partitions_are_still_forgetting():
    assert decide({"deletion_fullness": 1.0}, present_us=SAFE) == (SAFE, False)


@pytest.mark.parametrize(
    ("own", "present_us", "expected"),
    [
        ({"forgotten_us": SAFE - 1}, 0, SAFE),
        ({"forgotten_us": SAFE + 1}, 0, 0),
        ({"is_forgotten_unknown": True}, 0, SAFE),
        ({"is_forgotten_unknown": True}, DAY, DAY),
    ],
)
def test_it_covers_at_once_what_an_older_release_has_forgotten(own, present_us, expected):
    assert decide(own | {"oldest_deletion_us": 0}, present_us=present_us)[0] == expected
