"""Which earlier TableIds an erasure finds for a table that 1.0.0rc2 has converted."""

from dataclasses import replace

from catalog.backups.rows import ArchiveRow, RegionPeriod
from catalog.erasures.strong_tables import ALL_TIMES_US, lacks_history, with_history
from catalog.tables.lineage import Ancestor, Lineage, past_of
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import KeySchema

REGIONS = ("a", "b", "c")
NEW = TableDescription(
    "items", 7, "in-b", "ACTIVE", KeySchema("pk", "S"), (("pk", "S"),), "PAY_PER_REQUEST", 100
)
RETURNED = replace(NEW, former_global_ids=("in-a.3",), converted_ms=200)


def archive(uuid, **replicas):
    periods = tuple(RegionPeriod(region, each, 35) for region, each in replicas.items())
    return ArchiveRow(1, "items", uuid, 35, periods=periods)


def found(table, *archives):
    former = with_history(table, (), archives, REGIONS).lineage.former
    return sorted((each.uuid, each.cluster) for each in former)


def test_a_source_whose_region_is_unknown_may_be_in_any():
    assert (lacks_history(NEW), lacks_history(RETURNED)) == (False, True)
    assert found(RETURNED) == [("in-a", region) for region in REGIONS]


def test_archives_are_followed_through_one_another_and_a_namesakes_is_not():
    first, second = archive("first", a="in-a", c="in-c"), archive("second", b="in-b", c="in-c")
    assert found(
        replace(RETURNED, former_global_ids=()), first, archive("other", a="x"), second
    ) == [
        ("first", "stretch"),
        ("in-a", "a"),
        ("in-c", "c"),
        ("second", "stretch"),
    ]


def test_what_a_table_was_restored_from_is_not_its_own_history():
    source = Ancestor("items", "production", (past_of("old", b""), past_of("in-a", b"")), 1)
    drill = replace(RETURNED, lineage=Lineage((), (source,)))
    assert found(drill, archive("old", a="in-a")) == []


def test_a_replica_that_has_parted_from_its_source_does_not_take_that_for_its_history():
    parted = replace(RETURNED, created_ms=201)
    assert (lacks_history(parted), found(parted)) == (True, [])
    inherited = with_history(parted, (), [archive("strong", a="in-a")], REGIONS).lineage.inherited
    assert {(e.uuid, e.until_us) for e in inherited} == {
        ("in-a", 200_000),
        ("strong", ALL_TIMES_US),
    }
    assert lacks_history(replace(RETURNED, created_ms=200))
