"""Which state of each table is restored from a store alone, and how policies follow a table to a new name."""

import json
from dataclasses import replace
from itertools import product

import msgspec
import pytest

from admin.control.cluster_backups import listings
from admin.control.cluster_backups.choice import (
    Archived,
    Holdings,
    named_backup,
    point_in_time,
    salvage,
)
from admin.control.cluster_backups.context import Refused
from catalog.backups.rows import ArchiveRow, BackupRow, Window
from catalog.cluster_backups.omissions import OMISSIONS_KEPT, TABLE, Omission, kept
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.cluster_backups.settings import SavedPolicy, moved_policy
from catalog.json_rows import table_text
from catalog.tables.table_requests import new_table
from datamodel.api.requests.tables import CreateTableInput
from datamodel.policies.documents import PolicyKind, parse_policy
from datamodel.policies.moving import UnmovablePolicy
from proto import admin_pb2
from tests.conformance.tables import create_request

S = 1_000_000


def table(name, table_id):
    request = msgspec.convert(create_request(name, "S"), CreateTableInput)
    return new_table(request, name, table_id=table_id, uuid=f"u{table_id}", now_ms=1)


def archived(name, table_id, *spans):
    windows = tuple(Window(f"w{first}", first * S, last * S) for first, last in spans)
    return Archived(ArchiveRow(table_id, name, "", 1, 0, windows), table(name, table_id))


def backup(name, table_id, at_s, **more):
    text = table_text(table(name, table_id))
    return BackupRow(f"{name}-{at_s}", "daily", table_id, name, text, 0, at_us=at_s * S, **more)


def lost(archives=(), backups=(), wholes=()):
    return Holdings("us-east-1/old", False, tuple(archives), tuple(backups), tuple(wholes))


def times(found):
    return {each.table.name: each.at_us // S for each in found.sources}


def left_out(found):
    """Return whether each omission is accepted, by its name."""
    return {each.name: each.is_accepted for each in found.omissions}


def test_archives_end_at_one_moment_that_a_straggler_does_not_hold_back():
    holdings = lost(
        [archived("aaa", 1, (1, 1000)), archived("bbb", 2, (1, 995)), archived("ccc", 3, (1, 500))],
        [backup("aaa", 1, 999), backup("ccc", 3, 700), backup("ddd", 4, 10), backup("ddd", 4, 20)],
    )
    found = salvage(holdings)
    assert times(found) == {"aaa": 995, "bbb": 995, "ccc": 700, "ddd": 20}
    assert "The oldest is ddd" in found.notes[0]
    assert "have a backup that is newer than the restored moment: aaa." in found.notes[1]
    assert {each.moment.table_id for each in found.sources} == {0}


def test_a_backup_goes_before_an_archive_that_ends_earlier_and_shares_its_moment_with_no_table():
    found = salvage(lost([archived("aaa", 1, (1, 12))], [backup("aaa", 1, 26)]))
    assert times(found) == {"aaa": 26}


def test_a_table_that_was_backed_up_after_its_deletion_was_undone_is_restored():
    last = backup("aaa", 1, 10, backup_type="SYSTEM")
    later = replace(backup("aaa", 1, 30), created_ms=30_000)
    assert times(salvage(lost([], [last, later]))) == {"aaa": 30}


@pytest.mark.parametrize(
    ("status", "archived_s", "restored"),
    [("ACTIVE", 30, {"aaa": 30}), ("DELETING", 30, {}), ("ACTIVE", 10, {})],
)
def test_an_archive_that_goes_on_shows_that_a_deletion_was_undone(status, archived_s, restored):
    row, described = archived("aaa", 1, (1, archived_s))
    archive = Archived(row, replace(described, status=status))
    assert times(salvage(lost([archive], [backup("aaa", 1, 10, backup_type="SYSTEM")]))) == restored


def test_a_backup_goes_before_a_common_moment_that_is_much_older():
    archives = [archived("aaa", 1, (1, 100)), archived("bbb", 2, (1, 100))]
    assert times(salvage(lost(archives, [backup("aaa", 1, 5000)]))) == {"aaa": 5000, "bbb": 100}


def test_nothing_after_the_time_is_used_and_what_is_too_new_is_named():
    holdings = lost(
        [archived("aaa", 1, (1, 100), (300, 900)), archived("new", 2, (500, 900))],
        [backup("ddd", 4, 10), backup("ddd", 4, 250)],
    )
    found = salvage(holdings, 200 * S)
    assert times(found) == {"aaa": 100, "ddd": 10}
    assert left_out(found) == {"new": False}


def test_deleted_tables_stay_out_and_a_namesake_replaces_one():
    backups = [
        backup("left", 1, 50, backup_type="SYSTEM"),
        backup("before", 2, 10),
        backup("again", 3, 60, backup_type="SYSTEM"),
        backup("again", 4, 100, cluster_backup="whole"),
    ]
    holdings = lost(
        [], backups, [ClusterBackupRow("whole", "nightly", 0, "", "AVAILABLE", 100 * S)]
    )
    found = salvage(holdings)
    assert [(each.table.name, each.table.table_id) for each in found.sources] == [("again", 4)]
    assert left_out(found) == {"before": True, "left": True}
    assert times(salvage(holdings, 20 * S)) == {"before": 10}


def tuesday(**members):
    return ClusterBackupRow("whole", "tuesday", 0, "", "AVAILABLE", 100 * S, **members)


MANY = [f"other{number:03}" for number in range(OMISSIONS_KEPT)]
UNREADY = "These tables were not ready when the backup began, and are not in it: "


@pytest.mark.parametrize(
    "whole",
    [
        tuesday(omissions=(Omission(TABLE, "zzz", "locked", table_id=2),)),
        tuesday(omissions=kept(Omission(TABLE, name, "locked") for name in [*MANY, "zzz"])),
        tuesday(notes=(f"{UNREADY}aaa, zzz (its KMS key cannot be used).",)),
        tuesday(notes=(f"{UNREADY}aaa, bbb and 99 more.",)),
    ],
    ids=["named", "counted", "named by 0.8.0", "counted by 0.8.0"],
)
def test_a_table_that_the_newest_cluster_backup_left_out_comes_from_an_older_one(whole):
    found = salvage(lost([], [backup("zzz", 2, 10)], [whole]))
    assert times(found) == {"zzz": 10}
    assert "zzz" not in left_out(found)


def test_an_earlier_table_does_not_stand_in_for_a_namesake_that_was_left_out():
    whole = tuesday(omissions=(Omission(TABLE, "zzz", "locked", table_id=3),))
    found = salvage(lost([], [backup("zzz", 2, 10)], [whole]))
    assert (times(found), [each.is_accepted for each in found.omissions]) == ({}, [True, False])


def test_a_cluster_backup_that_has_lost_a_manifest_proves_no_deletion():
    holdings = replace(lost([], [backup("zzz", 2, 10)], [tuesday()]), incomplete={"whole"})
    assert times(salvage(holdings)) == {"zzz": 10}


def test_a_time_in_a_gap_is_refused_and_a_lost_clusters_period_does_not_run_out():
    holdings, much_later_ms = lost([archived("aaa", 1, (1, 100), (300, 900))]), 10**12
    assert point_in_time(holdings, "aaa", 50_000, much_later_ms).moment.folder == "w1"
    assert point_in_time(holdings, "aaa", 0, much_later_ms).at_us == 900 * S
    for at_ms in (200_000, 900_001):
        with pytest.raises(Refused, match="00:01:40Z and from 1970-01-01T00:05:00Z"):
            point_in_time(holdings, "aaa", at_ms, much_later_ms)


def test_a_name_of_several_backups_is_refused():
    holdings = lost(backups=[backup("aaa", 1, 5), backup("aaa", 1, 6), backup("bbb", 2, 7)])
    assert named_backup(holdings, "daily", "bbb").at_us == 7 * S
    assert named_backup(holdings, "arn:aws:dynamodb:r:a:table/aaa/backup/aaa-5").at_us == 5 * S
    with pytest.raises(Refused, match="give the id: aaa-5, aaa-6"):
        named_backup(holdings, "daily", "aaa")
    with pytest.raises(Refused, match="does not have the table bbb"):
        named_backup(holdings, "aaa-5", "bbb")


OLD, NEW = "arn:aws:dynamodb:r:1:table/orders", "arn:aws:dynamodb:s:2:table/copy"
ANYWHERE = "arn:aws:dynamodb:*:*:table/"


def moved(element, patterns, arns=(OLD, NEW)):
    statement = {"Effect": "Deny", "Principal": "*", "Action": "*", element: patterns}
    policy = SavedPolicy(json.dumps({"Version": "2012-10-17", "Statement": statement}))
    return policy.document, moved_policy(policy, table("copy", 9), "", arns, 5).document


def test_a_policy_names_the_new_table_and_no_other():
    _, document = moved("Resource", [OLD, f"{OLD}/index/*", f"{OLD}*", f"{OLD}-2024", "*"])
    expected = [NEW, f"{NEW}/index/*", f"{NEW}*", f"{OLD}-2024", "*"]
    assert json.loads(document)["Statement"]["Resource"] == expected


@pytest.mark.parametrize("element", ["Resource", "NotResource"])
def test_a_statement_covers_the_copy_as_it_covered_the_source(element):
    paths = "orders ord* *s o?ders/index/b* */index/* *r*s*g copy c* orders/stream/1* */stream/2"
    patterns = [ANYWHERE + path for path in paths.split()]
    patterns += ["arn:aws:dynamodb:r:*:table/*", "arn:aws:dynamodb:r", "arn:aws:dynamodb:s:*"]
    streams = f"{OLD}/stream/1:0", f"{NEW}/stream/2"
    for arns, ends in ((OLD, NEW), ("", "/index/byg", "/index/others")), (streams, ("",)):
        for pattern, end in product(patterns, ends):
            before, after = (
                parse_policy(text, PolicyKind.RESOURCE).statements[0].may_apply("a:b", arn + end)
                for text, arn in zip(moved(element, pattern, arns), arns, strict=True)
            )
            assert before == after, (pattern, end)


def test_a_variable_in_the_tables_name_stops_a_move_to_another_name():
    own = ANYWHERE + "${aws:username}"
    with pytest.raises(UnmovablePolicy, match="variable"):
        moved("Resource", own)
    before, after = moved("Resource", own, (OLD, OLD.replace(":r:", ":s:")))
    assert before == after
    assert NEW + "/index/${aws:username}" in moved("Resource", OLD + "/index/${aws:username}")[1]


def test_a_long_listing_comes_in_parts_that_merge_to_it():
    backups = [admin_pb2.TableBackup(name=f"{n:0255}") for n in range(10_000)]
    whole = admin_pb2.BackupListing(cluster="c", backups=backups, problems=["p"])
    merged, parts = admin_pb2.BackupListing(), list(listings.in_parts(whole))
    for part in parts:
        merged.MergeFrom(part)
    assert (len(parts), merged) == (3, whole)


def test_a_cluster_backup_is_preferred_to_an_archive_that_ends_before_it():
    holdings = lost([archived("zzz", 2, (10, 90))], [backup("zzz", 2, 100)], [tuesday()])
    assert times(salvage(holdings)) == {"zzz": 100}
