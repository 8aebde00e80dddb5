"""The rules for backups, restores and recoveries of strong tables."""

from dataclasses import replace

import msgspec
import pytest

from catalog.backups.rows import ArchiveRow, RegionPeriod
from catalog.cluster_backups import strong_tables as rules
from catalog.strong_tables.archives import staging_table, with_period
from catalog.strong_tables.set_back import has_region_gone_back, has_stretch_gone_back
from tests.unit.catalog.test_strong_membership import PLAIN, A, B, C, replica, stretch

REGIONAL = replace(PLAIN, uuid=A)
AGAIN = replace(REGIONAL, former_global_ids=("id",))
ENTERING = replace(REGIONAL, strong=replace(stretch("ENTERING", A).strong, region=A))


def switched(*settings, replicas=(A, B)):
    row = ArchiveRow(300, "things", "uuid")
    for now_ms, (region, days) in enumerate(settings, 1):
        row = with_period(row, RegionPeriod(region, region, days), replicas, now_ms)
    return row.period_days, row.enabled_ms


def test_the_longest_period_counts_from_when_the_first_region_asked():
    assert switched((A, 7), (B, 30), (B, 0)) == (7, 1)
    assert switched((A, 7), (A, 0), (B, 3)) == (3, 3)


def test_the_period_of_a_lost_region_stays_until_another_shortens_its_own():
    assert switched((C, 30), (A, 0), (A, 7)) == (30, 1)
    assert switched((C, 30), (A, 7), (A, 0)) == (0, 1)


def test_an_archive_is_stored_with_its_periods():
    stored = (
        '{"table_id":300,"table_name":"things","table_uuid":"u","period_days":7,"version":2,'
        '"periods":[{"region":"a-1","table_uuid":"a","days":7}]}'
    )
    assert msgspec.json.decode(stored, type=ArchiveRow).periods == (RegionPeriod(A, "a", 7),)


@pytest.mark.parametrize(
    ("own", "row", "went_back"),
    [
        (REGIONAL, stretch(), "region"),
        (REGIONAL, stretch("LEAVING", B), "region"),
        (AGAIN, stretch(), "stretch"),
        (AGAIN, stretch("ENDED", A), ""),
        (REGIONAL, stretch("ENTERING", A), ""),  # a conversion that was undone
        (PLAIN, stretch(), ""),  # a namesake
        (replica(A), stretch(), ""),
        (REGIONAL, None, ""),
    ],
)
def test_the_rows_say_which_catalog_has_gone_back(own, row, went_back):
    found = has_region_gone_back(own, row), has_stretch_gone_back(own, row)
    assert found == (went_back == "region", went_back == "stretch")


def test_a_backup_fails_only_for_a_table_that_is_being_converted():
    assert rules.why_without_items(replica(A)).is_accepted
    for table in (ENTERING, stretch("LEAVING", A), replica(B, stretch("LEAVING", A))):
        assert not rules.has_own_items(table)
        assert not rules.why_without_items(table).is_accepted
    for table in (stretch("ENDED", A), staging_table(PLAIN, A, 1)):
        assert (rules.has_own_items(table), rules.why_without_items(table)) == (False, None)


@pytest.mark.parametrize(
    ("source", "is_replica", "row", "expected"),
    [
        (REGIONAL, False, None, rules.Judged()),
        (REGIONAL, False, stretch(), rules.Judged(refusal=rules.NAME_IS_STRONG)),
        (replica(A), True, stretch(), rules.Judged(is_replica=True)),
        (replica(A), True, None, rules.Judged(is_replica=True)),
        (ENTERING, False, stretch(), rules.Judged(is_replica=True)),
        (ENTERING, False, None, rules.Judged(refusal=rules.WAS_CONVERTING)),
        (
            stretch(),
            False,
            None,
            rules.Judged(),
        ),  # the way out if the stretch cluster is gone for good
    ],
)
def test_a_restore_never_makes_a_regional_table_in_place_of_a_strong_one(
    source, is_replica, row, expected
):
    assert rules.judged_source(source, row, A, is_replica=is_replica) == expected


def test_another_region_does_not_get_a_replica_row():
    assert "in a-1" in rules.judged_source(replica(A), None, B, is_replica=True).refusal


def test_a_restored_stretch_row_is_the_same_table_only_under_its_own_name():
    same, other = (rules.restored_strong(stretch(), name, "new", 5) for name in ("things", "copy"))
    assert (same.global_id, same.members) == ("id", stretch().strong.members)
    assert other.global_id == "new"
    assert [(each.region, each.has_row) for each in other.replicas] == [(A, False), (B, False)]
