"""The pure parts of `quorate history`."""

import json

import pytest

from cli.base.times import read_time
from cli.rewinding.history.differences import differences
from cli.rewinding.history.report import difference_lines
from cli.rewinding.history.versions import (
    NoSuchVersion,
    described,
    nanoseconds_of,
    version_at,
)
from proto.admin_pb2 import DeletionCauses, ItemHistory, ItemVersion


def numbers(*values):
    return {"L": [{"N": str(each)} for each in values]}


CHANGES = [
    ({"SS": ["a", "b"]}, {"SS": ["b", "a"]}, []),
    ({"NS": ["1"]}, {"NS": ["1", "2"]}, ["+ v: members <<2>>"]),
    ({"BS": ["AA==", "AQ=="]}, {"BS": ["AQ=="]}, ["- v: members <<base64(AA==)>>"]),
    ({"SS": ["1"]}, {"NS": ["1"]}, ['~ v: <<"1">> -> <<1>>']),
    ({"S": "1"}, {"N": "1"}, ['~ v: "1" -> 1']),
    ({"NULL": True}, {"BOOL": False}, ["~ v: null -> false"]),
    (numbers(1, 2, 3), numbers(0, 1, 2, 3), ["+ v[0]: 0"]),
    (numbers(1, 2, 3), numbers(1, 3), ["- v[1]: 2"]),
    (numbers(1, 1), numbers(1, 1, 1), ["+ v[2]: 1"]),
    (numbers(1, 2, 3), numbers(7, 2, 8, 9), ["~ v[0]: 1 -> 7", "~ v[2]: 3 -> 8", "+ v[3]: 9"]),
    ({"L": [{"SS": ["a", "b"]}]}, {"L": [{"N": "1"}, {"SS": ["b", "a"]}]}, ["+ v[0]: 1"]),
    (
        {"L": [{"M": {"a b": {"M": {}}, "__proto__": {"S": ""}}}]},
        {"L": [{"M": {"a b": {"M": {"é": {"L": []}}}}}]},
        ['- v[0].__proto__: ""', '+ v[0]."a b"."é": []'],
    ),
]
"""Two values of the attribute `v`, and the lines of their differences. The console is held to them too."""


@pytest.mark.parametrize(("old", "new", "lines"), CHANGES)
def test_differences(old, new, lines):
    found = difference_lines(differences({"v": old}, {"v": new}), is_full=False)
    assert [line.strip() for line in found] == lines


def test_long_values_are_cut_around_the_place_where_they_part():
    found = differences(*({"v": {"S": "x" * 500 + middle + "y" * 500}} for middle in "ab"))
    (line,) = difference_lines(found, is_full=False)
    assert (len(line) < 250, "xay" in line, "xby" in line) == (True, True, True)
    assert len(difference_lines(found, is_full=True)[0]) > 2000
    many = differences(None, {f"a{n}": {"NULL": True} for n in range(60)})
    assert difference_lines(many, is_full=False)[50:] == ["    and 10 more; --full shows all"]


def version(time_us, value, **more):
    return ItemVersion(time_us=time_us, item=json.dumps({"v": {"N": str(value)}}), **more)


PAGES = [
    ItemHistory(
        until_us=90_000, versions=[version(80_000, 5), version(79_999, 4), version(79_500, 3)]
    ),
    ItemHistory(until_us=70_000),
    ItemHistory(until_us=60_000, versions=[version(50_000, 2, begins_window=True)]),
    ItemHistory(until_us=40_000),
    ItemHistory(until_us=30_000, versions=[version(10_000, 1, begins_window=True)]),
]


def test_each_version_is_found_by_the_time_that_is_shown_for_it():
    shown = list(described(PAGES))
    assert [each.event for each in shown] == ["changed"] * 3 + ["after_gap", "earliest"]
    for each in shown:
        at_ns = nanoseconds_of(each.time, read_time(each.time, 0))
        assert version_at(PAGES, at_ns)[1].time_us == each.time_us


def test_a_time_before_or_beyond_the_archive_has_no_version():
    with pytest.raises(NoSuchVersion, match=r"the next that it has is 1970-01-01T00:00:00\.010Z"):
        version_at(PAGES, 9_999_999)
    with pytest.raises(NoSuchVersion, match="behind"):
        version_at([ItemHistory(until_us=5, trouble="behind", versions=[version(1, 1)])], 6000)


def test_versions_that_share_a_microsecond_have_times_of_their_own():
    times_us = [80_001, 80_000, 80_000, 80_000, 79_999, 79_999, 70_001, 70_001]
    pages = [ItemHistory(versions=[version(at, n)]) for n, at in enumerate(times_us)]
    shown = [each.time for each in described(pages)]
    assert shown[2] == "1970-01-01T00:00:00.079999999Z"
    found = [version_at(pages, nanoseconds_of(each, read_time(each, 0)))[1] for each in shown]
    assert found == [page.versions[0] for page in pages]


@pytest.mark.parametrize(
    ("expires_s", "causes", "is_foreign", "cause"),
    [
        (100, DeletionCauses(expiry_attribute="v"), False, "expiry"),
        (101, DeletionCauses(expiry_attribute="v"), False, "caller"),
        (100, DeletionCauses(expiry_attribute="v"), True, "expiry"),
        (101, DeletionCauses(expiry_attribute="v"), True, "replication"),
        (100, DeletionCauses(expiry_attribute="other"), False, "caller"),
        (100, DeletionCauses(), False, "caller"),
        (100, DeletionCauses(expiry_since_us=100_000_000), False, "caller"),
        (100, DeletionCauses(expiry_since_us=100_000_001), False, "caller_or_expiry"),
        (101, DeletionCauses(expiry_since_us=100_000_001), False, "caller"),
    ],
)
def test_the_cause_of_a_deletion(expires_s, causes, is_foreign, cause):
    deletion = ItemVersion(time_us=100_000_000, is_foreign=is_foreign)
    versions = [deletion, version(1, expires_s, begins_window=True)]
    pages = [ItemHistory(versions=[each], causes=causes) for each in versions]
    assert [each.cause for each in described(pages)] == [cause, None]
