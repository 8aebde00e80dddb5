"""Which catalog is right about what a region has asked for, also in rows that 1.0.0rc2 has stored."""

from dataclasses import replace

import msgspec
import pytest

from catalog.backups.rows import RegionPeriod
from catalog.jobs import new_stream
from catalog.stored_rows import parse_row, row_item
from catalog.strong_tables.adoption import Replica, next_adoption
from catalog.strong_tables.membership import next_stretch_row
from catalog.strong_tables.recordings import ENDED_KEPT, check_is_not_behind, newest_destinations
from catalog.strong_tables.streams import next_recording, recorded_labels
from catalog.strong_tables.versions import Versioned, newer, next_version
from catalog.tables.table_descriptions import StreamSetting
from catalog.triggers.rows import DestinationRow
from datamodel.errors import ServiceUnavailableError
from tests.unit.catalog.test_strong_membership import A, replica, settled, stretch
from tests.unit.catalog.test_strong_streams import LABEL, recording, streaming

LATER = "2026-02-02T00:00:00.000"


@pytest.mark.parametrize(
    ("own", "known", "gives_version", "winner"),
    [
        ((6, 0), (5, 35), True, (6, 0)),
        ((5, 0), (6, 35), True, (6, 35)),
        ((5, 35), (6, 0), True, (6, 0)),
        ((5, 7), (5, 35), True, (5, 35)),
        ((0, 0), (1, 35), False, (1, 35)),
        ((0, 0), (0, 35), False, (0, 0)),  # a router of 1.0.0rc2 had switched it off
        ((0, 7), (0, 7), False, (0, 7)),
        ((0, 7), (0, 7), True, (1, 7)),
        ((0, 0), (0, 0), True, (0, 0)),
    ],
)
def test_the_newer_value_wins(own, known, gives_version, winner):
    assert newer(Versioned(*own), Versioned(*known), gives_version=gives_version) == winner


def test_a_change_is_newer_than_all_that_is_known_whatever_the_clock_says():
    assert [next_version(*each) for each in ((9, 5, 1), (5, 9, 1), (5, 9, 20))] == [10, 10, 20]


def test_deletion_protection_goes_from_the_newer_row_to_the_older_one():
    old = replace(replica(A), protection_version=4)
    new = replace(old, deletion_protection=True, protection_version=5)
    told = next_stretch_row(stretch(), new, A)
    assert told.strong.member(A).is_protected
    assert next_stretch_row(told, old, A) == told
    adopted = parse_row(row_item(settled(old, told)))
    assert (adopted.deletion_protection, adopted.protection_version) == (True, 5)


def of_rc2(table):
    """Return a stretch row as 1.0.0rc2 stores it, which has no versions."""
    item = row_item(table)
    strong = msgspec.json.decode(item["strong"]["S"])
    known = "region", "status", "is_witness", "has_row", "table_uuid", "streams", "is_protected"
    strong["members"] = [{name: each[name] for name in known} for each in strong["members"]]
    return parse_row(item | {"strong": {"S": msgspec.json.encode(strong).decode()}})


def test_a_period_of_rc2_has_no_version():
    stored = b'{"region":"a-1","table_uuid":"a","days":7}'
    assert msgspec.json.decode(stored, type=RegionPeriod) == RegionPeriod(A, "a", 7, version=0)


def test_a_row_of_rc2_gets_its_versions_without_new_rules():
    own = replace(streaming(A), feed_label="destinations-3")
    table, rows = recording(own)
    assert of_rc2(table).strong.member(A).stream is None
    following, written = next_recording(of_rc2(table), rows, own, A, 6)
    assert (following.strong, following.rules_version) == (table.strong, table.rules_version)
    assert not written


def with_later_stream(own):
    """Return a stretch row and its streams' rows after the stream of `own` was ended, and another one begun."""
    table, rows = recording(own)
    later = replace(own, stream=StreamSetting(LATER, "KEYS_ONLY"), last_stream_label=LATER)
    table, written = next_recording(table, rows, later, A, 6)
    status = {"ENABLING": "ENABLED", "DISABLING": "DISABLED"}
    return table, {row.label: replace(row, status=status[row.status]) for row in written}


@pytest.mark.parametrize("stored", [of_rc2, replace])
def test_a_region_with_an_ended_stream_adopts_the_later_one(stored):
    own = streaming(A)
    table, rows = with_later_stream(own)
    table = stored(table)
    following, written = next_recording(table, rows, own, A, 7) or (table, [])
    assert (recorded_labels(following), written) == ([f"{A}/7/{LATER}"], [])
    with pytest.raises(ServiceUnavailableError):
        check_is_not_behind(own, table)

    adoption = next_adoption(Replica(own, {LABEL: new_stream(own, 1)}, (), ()), table, rows, 7)
    assert adoption.table.stream == StreamSetting(LATER, "KEYS_ONLY")
    assert [row.stretch_label for row in adoption.new] == recorded_labels(table)
    check_is_not_behind(adoption.table, table)


def test_an_ended_stream_is_remembered_after_its_row_has_expired():
    own = streaming(A)
    table, _ = next_recording(*recording(own), replace(own, stream=None), A, 6)
    assert next_recording(table, {}, own, A, 7) is None
    assert next_adoption(Replica(own, {}, (), ()), table, {}, 7).table.stream is None


def destination(number, **fields):
    fields = {"arn": f"arn{number}", "transition": "ENABLING", "modified_ms": number} | fields
    return DestinationRow(id=f"id{number}", table_id=7, table_name="things", **fields)


def test_a_new_destination_does_not_get_the_label_of_a_feed_that_has_ended():
    own = replace(replica(A), feed_label="destinations-3")
    table, _ = next_recording(*recording(own), replace(own, feed_label=""), A, 6)
    assert next_recording(table, {}, own, A, 7) is None
    adopted = next_adoption(Replica(own, {}, [destination(1)], ()), table, {}, 7).table
    assert (adopted.feed_label, adopted.rules_version) == ("destinations-4", 4)


def test_a_destination_that_was_enabled_again_ends_its_earlier_row_whatever_the_clock_says():
    known = newest_destinations((), [destination(9, arn="same")])
    newest = newest_destinations(known, [destination(1, arn="same")])
    assert {each.id: each.is_enabled for each in newest} == {"id9": False, "id1": True}


@pytest.mark.parametrize("ended", [ENDED_KEPT, ENDED_KEPT + 1])
def test_only_the_newest_ended_destinations_are_remembered(ended):
    rows = [destination(0), *(destination(n + 1, is_enabled=False) for n in range(ended))]
    ids = [each.id for each in newest_destinations((), rows)]
    assert ids == [row.id for row in (rows[0], *rows[-ENDED_KEPT:])]
