"""What a region writes so that its replica row and a stretch row agree, and what a replacement does to members."""

from dataclasses import replace

import pytest

from catalog.stored_rows import parse_row, row_item
from catalog.stretch import Member, StrongTable
from catalog.strong_tables.membership import lacks_row, next_replica_row, next_stretch_row
from catalog.strong_tables.replacing import with_region_replaced
from catalog.strong_tables.settings import new_replica_row
from catalog.strong_tables.troubles import troubles_in_region
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import KeySchema

A, B, C, D = "a-1", "b-1", "c-1", "d-1"
PLAIN = TableDescription(
    "things", 300, "plain", "ACTIVE", KeySchema("pk", "S"), (("pk", "S"),), "PROVISIONED", 1, 5, 5
)


def stretch(phase="STRONG", home="", status="ACTIVE", of_b="ACTIVE"):
    """A stretch row with replicas in A and B, and the witness in C."""
    members = (
        Member(A, "ACTIVE", has_row=True, table_uuid=A),
        Member(B, of_b, has_row=of_b != "CREATING", table_uuid=B),
        Member(C, "ACTIVE", is_witness=True),
    )
    return replace(PLAIN, status=status, strong=StrongTable("id", members, phase, home))


def replica(region, of=None):
    return replace(new_replica_row(of or stretch(), region, region, 2), status="ACTIVE")


def settled(own, row):
    return next_replica_row(own, row, has_job=False)


def test_rows_that_agree_are_left_alone():
    assert settled(replica(B), stretch()) == replica(B)
    assert next_stretch_row(stretch(), replica(B), B) == stretch()
    assert next_stretch_row(stretch(), PLAIN, C) == stretch()


def test_only_a_replica_away_from_the_source_makes_a_row():
    entering = stretch("ENTERING", A, "CREATING", "CREATING")
    assert [region for region in (A, B, C, D) if lacks_row(None, entering, region)] == [B]


def test_a_new_row_holds_the_name_and_serves_only_once_the_stretch_table_does():
    entering = stretch("ENTERING", A, "CREATING", "CREATING")
    own = settled(new_replica_row(entering, B, B, 2), entering)
    assert (own.status, own.is_remote) == ("CREATING", True)
    member = next_stretch_row(entering, own, B).strong.member(B)
    assert (member.status, member.has_row) == ("CREATING", True)
    strong = stretch(of_b="CREATING")
    own = settled(own, strong)
    assert own.serves_items
    confirmed = next_stretch_row(strong, own, B)
    assert confirmed.strong.member(B).status == settled(own, confirmed).status == "ACTIVE"


def test_a_namesake_fails_the_member_and_is_never_touched():
    for row in (stretch("ENTERING", A, "CREATING", "CREATING"), stretch()):
        assert next_stretch_row(row, PLAIN, B).strong.member(B).status == "CREATION_FAILED"
    for row in (stretch(), stretch("ENDED", A), stretch("LEAVING", A, of_b="DELETING")):
        assert settled(PLAIN, row) == PLAIN


def test_a_member_goes_only_after_its_row_and_the_stretch_row_goes_last():
    ended = stretch("ENDED", A)
    assert settled(replica(B), ended).status == "DELETING"
    waiting = next_stretch_row(ended, replica(B), B)
    assert (waiting.status, len(waiting.strong.members)) == ("ACTIVE", 2)
    assert next_stretch_row(waiting, None, B).status == "DELETING"


def test_the_way_back_begins_after_the_way_in_has_ended():
    leaving = stretch("LEAVING", A, of_b="DELETING")
    assert next_replica_row(replica(A), leaving, has_job=True) == replica(A)
    own = settled(replica(A), leaving)
    assert (own.strong.phase, own.strong.home, own.status) == ("LEAVING", A, "UPDATING")
    assert settled(own, stretch("ENDED", A)) == own


def test_a_conversion_whose_source_region_has_lost_the_table_ends():
    entering = stretch("ENTERING", A, "CREATING", "CREATING")
    assert next_stretch_row(entering, None, A).strong.phase == "ENDED"
    assert next_stretch_row(entering, None, B).strong.phase == "ENTERING"


def test_a_region_keeps_its_scaled_throughput_until_a_client_changes_it():
    own = replace(replica(B), write_units=50, tags=(("team", "b"),))
    assert settled(own, stretch()) == own
    strong = replace(stretch().strong, throughput_version=1)
    changed = settled(own, replace(stretch(), write_units=7, strong=strong))
    assert (changed.write_units, changed.tags) == (7, own.tags)


@pytest.mark.parametrize(
    ("phase", "home", "lost", "expected"),
    [
        ("STRONG", "", B, ("STRONG", "", [A, C, D])),
        ("ENTERING", A, B, ("ENDED", A, [A, C])),
        ("ENTERING", A, A, ("ENDED", A, [B, C])),
        ("LEAVING", A, B, ("LEAVING", A, [A, C])),
        ("LEAVING", A, A, ("LEAVING", D, [B, C, D])),
        ("ENDED", A, B, ("ENDED", A, [A, C])),
    ],
)
def test_a_replacement_leaves_nothing_that_waits_for_the_lost_region(phase, home, lost, expected):
    after = with_region_replaced(stretch(phase, home).strong, lost, D)
    assert (after.phase, after.home, [each.region for each in after.members]) == expected
    assert with_region_replaced(after, lost, D) == after


def test_a_replaced_witness_is_a_witness():
    assert with_region_replaced(stretch().strong, C, D).member(D).is_witness


def test_disagreements_are_named():
    def said(own, tables, regions=(A, B, C)):
        return [each.text for each in troubles_in_region(B, {"things": own}, regions, tables)]

    assert said(replica(B), {"things": stretch()}) == []
    assert "does not have a strong table" in said(replica(B), {})[0]
    assert "regional here, but strong" in said(PLAIN, {"things": stretch()})[0]
    assert "is no stretch cluster" in said(PLAIN, {}, ())[0]
    assert "is not a region of" in said(PLAIN, {}, (A, C, D))[0]


def test_a_stored_row_of_format_3_is_read():
    stored = row_item(PLAIN) | {
        "format": {"N": "3"},
        "is_fenced": {"BOOL": True},
        "strong": {
            "S": '{"global_id":"id","members":[{"region":"a-1","status":"ACTIVE","is_witness":false,'
            '"has_row":true,"table_uuid":"a-1","streams":[]}],"phase":"LEAVING","home":"a-1","region":"",'
            '"throughput_version":2}'
        },
    }
    row = parse_row(stored)
    member = Member(A, "ACTIVE", has_row=True, table_uuid=A)
    assert row.strong == StrongTable("id", (member,), "LEAVING", A, throughput_version=2)
    assert row.is_fenced
    assert row_item(row)["format"] == {"N": "3"}
    assert row_item(replace(PLAIN, former_global_ids=("id",)))["format"] == {"N": "3"}
    assert "format" not in row_item(PLAIN)
