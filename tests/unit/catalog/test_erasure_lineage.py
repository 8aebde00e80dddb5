"""From which tables an erasure deletes, which pasts it filters, and what copies of its record keep."""

from dataclasses import replace

import pytest

from catalog.erasures.coverage import Coverage, filters
from catalog.erasures.relatives import (
    KnownTable,
    ancestors_after,
    new_record,
    relatives,
    with_ancestors,
)
from catalog.erasures.rows import ProgressRow, combined, deletes_from, filters_of, is_of
from catalog.erasures.set_backs import with_set_back
from catalog.stretch import StrongTable
from catalog.tables.lineage import Lineage, past_of
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ValidationError
from datamodel.items.erased_keys import NO_CUT, erased_keys
from datamodel.items.key_encoding import KeySchema, table_range

ASKED_US = 9_000


def table(uuid, **changes):
    schema = KeySchema("pk", "S", secret=uuid.encode())
    plain = TableDescription("orders", 7, uuid, "ACTIVE", schema, (), "PAY_PER_REQUEST", 1)
    return replace(plain, **changes)


def restored(source, uuid, forked_us):
    return with_ancestors(table(uuid), ancestors_after(source, "folder", forked_us, forked_us + 1))


def live(*tables):
    return [KnownTable(each, False, ()) for each in tables]


def record(of, ancestors=(), *, known=(), keys="a", now_us=ASKED_US):
    erased = erased_keys("S", bytes(16), [{"S": key} for key in keys], ())
    return new_record(
        known, of, ancestors, erasure_id=of.uuid, keys=erased, now_us=now_us, regions=()
    )


FIRST = table("first")
CHILD = restored(FIRST, "child", 2_000)
GRANDCHILD = restored(CHILD, "grandchild", 3_000)


def test_a_record_deletes_from_no_namesake_and_no_relative():
    row = record(GRANDCHILD, ["child"])
    assert deletes_from(row, GRANDCHILD)
    for other in (table("namesake"), CHILD, restored(GRANDCHILD, "later", 4_000)):
        assert not deletes_from(row, other, other.table_id)


def test_a_record_deletes_nothing_here_while_the_items_are_in_the_stretch_cluster():
    remote = replace(FIRST, strong=StrongTable("g", (), "STRONG", region="here"))
    assert is_of(record(FIRST), remote)
    assert not deletes_from(record(FIRST), remote)


@pytest.mark.parametrize(
    "converted",
    [table("new", former_uuid="first"), table("new", lineage=Lineage((past_of("first", b""),)))],
    ids=["as 1.0.0rc2 noted it", "in its lineage"],
)
def test_records_hold_across_a_change_of_the_table_id(converted):
    assert deletes_from(record(FIRST), converted)
    row = record(converted)
    assert filters_of([row], FIRST, "first") == [row]


def test_a_table_remembers_all_ancestors_each_with_its_own_fork():
    forks = [(each.uuid, each.forked_us) for each in GRANDCHILD.lineage.ancestors]
    assert forks == [("child", 3_000), ("first", 2_000)]


def test_only_a_named_ancestor_is_filtered_and_only_up_to_its_fork():
    row = record(GRANDCHILD, ["first"])
    assert [each.at_us for each in filters_of([row], FIRST, "first")] == [2_000]
    assert filters_of([row], CHILD, "child") == []
    forks = (restored(FIRST, "sibling", at_us).lineage.ancestors[0] for at_us in (2_000, 2_001))
    assert [filters(row, each) for each in forks] == [True, False]


def test_the_past_of_a_live_ancestor_cannot_be_named():
    with pytest.raises(ValidationError, match="still exists"):
        record(CHILD, ["first"], known=live(FIRST))


@pytest.mark.parametrize(
    ("keys", "ended_us", "is_covered"), [("ab", 9_500, True), ("a", 9_500, False), ("ab", 0, False)]
)
def test_a_relative_counts_as_a_holder_until_all_keys_have_left_it(keys, ended_us, is_covered):
    own, theirs = record(FIRST, keys="ab"), replace(record(CHILD, keys=keys), ended_us=ended_us)
    coverage = Coverage(FIRST, relatives(live(FIRST, CHILD), FIRST), [own, theirs], {}, ())
    assert [each.uuid for each in coverage.uncovered(own)] == ([] if is_covered else ["child"])


def test_two_copies_of_a_record_keep_the_later_time_the_first_end_and_all_pasts():
    early = replace(record(CHILD, ["first"]), at_us=9_100, ended_us=9_100, is_swept=True)
    late = replace(record(CHILD), at_us=9_300, ended_us=9_200, uuids=("child", "converted"))
    both = replace(early, at_us=9_300, uuids=late.uuids)
    assert combined(early, late) == combined(late, early) == both
    assert combined(replace(late, ended_us=0), early) == both


def test_only_partitions_from_before_the_cut_get_a_further_one():
    """The others have later writes under the keys, which a further cut would delete."""
    start, end = table_range(FIRST.table_id)
    older, present = (start, start + b"\x80"), (start + b"\x80", end)
    row, progress = replace(record(FIRST), cut_rules=(7, 5)), ProgressRow("orders", "first")
    assert with_set_back(progress, row, FIRST, {older: 5, present: 6}) == progress
    due = with_set_back(progress, row, FIRST, {older: 4, present: 5})
    assert (due.set_back, due.further_cut_us) == ((older,), NO_CUT)
