"""What a region writes so that its streams of a strong table are recorded, and what it then says of them."""

from dataclasses import replace

import pytest

from catalog.jobs import new_stream
from catalog.stored_rows import parse_row, row_item
from catalog.strong_tables.membership import next_stretch_row
from catalog.strong_tables.streams import (
    check_no_destinations,
    next_recording,
    next_stream_row,
    recorded_labels,
    relabelled,
    with_successor,
)
from catalog.tables.table_descriptions import StreamSetting
from datamodel.errors import ValidationError
from tests.unit.catalog.test_strong_membership import A, B, replica, stretch

LABEL = "2026-01-01T00:00:00.000"


def streaming(region):
    stream = StreamSetting(LABEL, "KEYS_ONLY")
    return replace(replica(region), table_id=7, stream=stream, last_stream_label=LABEL)


def recording(own):
    """Return a stretch row that records for a replica row, and its streams' rows once they are enabled."""
    table, rows = next_recording(stretch(), {}, own, own.strong.region, 5)
    return table, {row.label: replace(row, status="ENABLED") for row in rows}


def test_a_region_changes_only_its_own_streams():
    table, rows = recording(streaming(A))
    assert recorded_labels(table) == [f"{A}/7/{LABEL}"] == list(rows)
    assert table.rules_version == stretch().rules_version + 1
    assert next_recording(table, rows, streaming(A), A, 6) is None
    assert next_recording(table, rows, replica(B), B, 6) is None


def test_recording_ends_with_the_stream():
    own = replace(streaming(A), stream=None)
    table, (row,) = next_recording(*recording(streaming(A)), own, A, 6)
    assert (recorded_labels(table), row.status) == ([], "DISABLING")


@pytest.mark.parametrize("own", [None, replica(A), replace(streaming(A), strong=None)])
def test_a_region_that_has_forgotten_its_stream_or_its_replica_ends_nothing(own):
    assert next_recording(*recording(streaming(A)), own, A, 6) is None


@pytest.mark.parametrize("own", [None, replace(streaming(A), status="DELETING")])
def test_a_deleted_replica_is_recorded_for_as_long_as_its_routers_could_write(own):
    table, rows = recording(streaming(A))
    strong = table.strong.with_member(replace(table.strong.member(A), status="DELETING"))
    leaving, ended = (
        replace(table, strong=replace(strong, phase=phase, home=B))
        for phase in ("LEAVING", "ENDED")
    )
    assert next_recording(leaving, rows, own, A, 6) is None
    assert recorded_labels(next_stretch_row(leaving, own, A)) == list(rows)
    assert [row.status for row in next_recording(ended, rows, own, A, 6)[1]] == ["DISABLING"]
    assert next_stretch_row(ended, None, A).strong.member(A) is None


def test_any_region_ends_the_streams_of_a_member_that_was_replaced():
    table, rows = recording(streaming(A))
    table = replace(table, strong=table.strong.without_member(A))
    following, (row,) = next_recording(table, rows, replica(B), B, 6)
    assert (following.rules_version, row.status) == (table.rules_version + 1, "DISABLING")


def test_a_stretch_row_that_was_restored_without_its_streams_rows_gets_them_again():
    table, _ = recording(streaming(A))
    _, (row,) = next_recording(table, {}, streaming(A), A, 6)
    assert row.status == "ENABLING"


@pytest.mark.parametrize(
    ("is_wanted", "recorded", "status"),
    [
        (True, None, "ENABLING"),
        (True, "ENABLING", "ENABLING"),
        (True, "ENABLED", "ENABLED"),
        (False, "ENABLED", "DISABLING"),
        (False, "DISABLING", "DISABLING"),
        (False, "DISABLED", "DISABLED"),
        (False, None, "DISABLED"),
    ],
)
def test_a_stream_says_only_what_the_partitions_do(is_wanted, recorded, status):
    own = streaming(A)
    (theirs,) = recording(own)[1].values()
    theirs = recorded and replace(theirs, status=recorded)
    assert (
        next_stream_row(new_stream(own, 5), own if is_wanted else None, theirs, 9).status == status
    )


def test_the_successor_is_recorded_before_the_converting_region_knows_its_label():
    own = streaming(A)
    entering = replace(own, strong=replace(own.strong, phase="ENTERING", home=A))
    table, (row,) = with_successor(stretch(), entering, 5)
    assert next_recording(table, {row.label: row}, entering, A, 6) is None
    converting = relabelled(own, table, {row.label: row}, 2 * 10**12)
    assert converting.stream.label != LABEL
    assert new_stream(converting, 9).shard_label == row.label


def test_a_destination_and_the_way_back_exclude_each_other():
    own = replace(replica(A), feed_label="destinations-3")
    table, _ = recording(own)
    check_no_destinations(table, B)
    with pytest.raises(ValidationError, match="streaming destination in a-1"):
        check_no_destinations(table, A)
    assert next_recording(stretch("LEAVING", A), {}, own, A, 6) is None


def test_a_stored_stream_of_a_strong_table_still_means_the_same():
    stored = {
        "pk": {"S": "stream"},
        "sk": {"S": f"00000000000000000007#{LABEL}"},
        "version": {"N": "1"},
        "format": {"N": "3"},
        "table_id": {"N": "7"},
        "label": {"S": LABEL},
        "table_name": {"S": "things"},
        "view": {"S": "KEYS_ONLY"},
        "key_schema": {"M": {"partition_name": {"S": "pk"}, "partition_type": {"S": "S"}}},
        "status": {"S": "ENABLING"},
        "created_ms": {"N": "5"},
        "stretch_label": {"S": f"a-1/7/{LABEL}"},
        "stretch_table_id": {"N": "300"},
        "successor": {"S": "next"},
    }
    row = replace(new_stream(streaming(A), 5), stretch_table_id=300, successor="next")
    assert (parse_row(stored), row_item(row)) == (row, stored)
