"""What the chaos runner says of indexes and streams: it must accept what is exact, and name what is not."""

from zlib import crc32

import pytest

from tests.chaos.index_checks import Index, index_differences
from tests.chaos.item_checks import Additions, changed_values
from tests.chaos.stream_checks import SERVICE, StreamLedger, acknowledged_values, overdue
from tests.chaos.tables import INDEXES, PARTITIONS, dress, markers
from tests.cluster.linearizability import Operation

SPARSE = Index("sparse", (("g", "S"), ("pk", "S")), frozenset({"d"}))
ALL = Index("all", (("v", "N"),))


def item(key, value, **others):
    return {"pk": {"S": key}, "v": {"N": str(value)}, **{k: {"S": v} for k, v in others.items()}}


ITEMS = {"a": item("a", 1, g="x", d="1", e="2"), "b": item("b", 2), "c": {"pk": {"S": "c"}}}
IN_SPARSE = {name: {"S": value} for name, value in (("pk", "a"), ("g", "x"), ("d", "1"))}


def test_an_exact_index_is_accepted():
    assert index_differences(SPARSE, ITEMS, [IN_SPARSE]) == []
    assert index_differences(ALL, ITEMS, [ITEMS["b"], ITEMS["a"]]) == []


def test_an_index_key_of_another_type_keeps_an_item_out():
    odd = {"a": {"pk": {"S": "a"}, "v": {"S": "1"}}}
    assert index_differences(ALL, odd, []) == []


@pytest.mark.parametrize(
    ("entries", "said"),
    [
        ([], "entry missing"),
        ([{**IN_SPARSE, "d": {"S": "0"}}], "old entry"),
        ([{**IN_SPARSE, "g": {"S": "y"}}], "old entry"),
        ([{**IN_SPARSE, "e": {"S": "2"}}], "old entry"),  # not projected
        ([IN_SPARSE, {**IN_SPARSE, "g": {"S": "y"}}], "2 entries"),
        ([IN_SPARSE, IN_SPARSE], "2 entries"),
        ([IN_SPARSE, {**IN_SPARSE, "pk": {"S": "b"}}], "surplus entry"),
        ([IN_SPARSE, {**IN_SPARSE, "pk": {"S": "gone"}}], "there is no such item"),
    ],
)
def test_what_is_wrong_in_an_index_is_named(entries, said):
    (difference,) = index_differences(SPARSE, ITEMS, entries)
    assert said in difference


def record(number, old, new, *, at=100, identity=None, name=None):
    names = {(False, True): "INSERT", (True, True): "MODIFY", (True, False): "REMOVE"}
    images = {"OldImage": old, "NewImage": new}
    return {
        "eventName": name or names[old is not None, new is not None],
        "dynamodb": {
            "Keys": {"pk": (old or new)["pk"]},
            "SequenceNumber": str(number),
            "ApproximateCreationDateTime": at,
            **{name: image for name, image in images.items() if image is not None},
        },
        **({} if identity is None else {"userIdentity": identity}),
    }


A1, A2, A3, B1 = item("a", 1), item("a", 2), item("a", 3), item("b", 1)
LIFE = [record(1, None, A1), record(2, None, B1), record(5, A1, A2), record(6, A2, A3)]


def told(records, shard="s"):
    ledger = StreamLedger(lambda: 100.0)
    ledger.watch(["a"])
    for each in records:
        ledger.take(shard, each)
    return ledger


def test_an_exact_stream_is_accepted():
    ledger = told([*LIFE, record(7, A3, None), record(8, None, A1)])
    ledger.take("child of s", record(11, A1, A2))
    assert ledger.violations == []
    assert ledger.records == 7
    assert ledger.differences({"a": A2, "b": B1}) == []


@pytest.mark.parametrize(
    ("records", "said"),
    [
        ([LIFE[0], *LIFE[2:][1:]], "the one before, 1, left"),  # one in the middle is lost
        (LIFE[2:3], "the one before, -1, left None"),  # the first is
        ([*LIFE, LIFE[3]], "comes twice"),
        ([LIFE[0], LIFE[2], LIFE[1]], "comes after 5"),
        ([record(1, None, A1), record(2, A1, A1)], "MODIFY"),  # nothing changed
        ([record(1, None, A1, name="MODIFY")], "MODIFY"),
    ],
)
def test_what_is_wrong_in_a_stream_is_named(records, said):
    (violation,) = told(records).violations
    assert said in violation


def test_a_record_in_two_shards_is_noticed():
    ledger = told(LIFE)
    ledger.take("child of s", LIFE[3])
    assert "comes after 6 of a shard before" in ledger.violations[0]


def test_a_last_record_that_is_lost_or_invented_is_noticed():
    ledger = told(LIFE[:3])
    (difference,) = ledger.differences({"a": A3, "b": B1})
    assert "stream, a: the last record, 5" in difference
    assert len(ledger.differences({"a": A2})) == 1  # b: told to be there, and is not
    assert len(ledger.differences({"a": A2, "b": B1, "c": item("c", 1)})) == 1


def test_acknowledged_writes_that_cancel_out_are_missed_all_the_same():
    history = [
        Operation("write", 1, None, 0, 1),
        Operation("delete", None, None, 2, 3),
        Operation("create", 2, True, 4, 5),
        Operation("create", 9, False, 4, 5),
        Operation("write", 8, None, 5),
        Operation("add", 1, 3, 6, 7),
        Operation("read", None, 3, 8, 9),
    ]
    assert acknowledged_values(history) == {1, 2, 3}
    assert told(LIFE).untold({"a": history}) == []
    (missing,) = told([record(4, None, A2), record(5, A2, A3)]).untold({"a": history})
    assert "no record of 1" in missing


BRIEF = {"pk": {"S": "a"}, "expires": {"N": "100"}}


@pytest.mark.parametrize(
    ("removal", "said"),
    [
        (record(2, BRIEF, None, at=100, identity=SERVICE), ""),
        (record(2, BRIEF, None, at=99, identity=SERVICE), "1 s before its expiry"),
        (record(2, BRIEF, None, at=100), "by None"),
        (record(2, BRIEF, None, at=100, identity={"Type": "Service"}), "by {'Type'"),
        (record(2, BRIEF, {**BRIEF, "x": {"S": ""}}, identity=SERVICE), "MODIFY"),
    ],
)
def test_deletions_by_time_to_live_are_judged(removal, said):
    ledger = StreamLedger(lambda: 100.0)
    ledger.take("s", record(1, None, BRIEF))
    ledger.take("s", removal)
    assert ledger.expired == (said in ("", "1 s before its expiry"))
    assert bool(ledger.violations) == bool(said)
    assert all(said in violation for violation in ledger.violations)


def test_an_early_deletion_is_noticed_although_its_record_has_a_later_time():
    ledger = StreamLedger(lambda: 99.0)
    ledger.take("s", record(1, None, BRIEF))
    ledger.take("s", record(2, BRIEF, None, at=7300, identity=SERVICE))
    (violation,) = ledger.violations
    assert "1 s before its expiry" in violation


def test_a_change_that_no_client_made_is_noticed_although_stream_and_table_agree():
    asked = [Operation("write", 1, None, 0, 1), Operation("write", 3, None, 4, 5)]
    assert told(LIFE).invented({"a": [*asked, Operation("create", 2, None, 2)]}) == []
    (invented,) = told(LIFE).invented({"a": [*asked, Operation("create", 2, False, 2, 3)]})
    assert "a record of 2" in invented
    addition = Operation("add", 1, None, 0)
    assert told(LIFE).invented({"a": [addition] * 3}) == []
    assert len(told(LIFE).invented({"a": [addition] * 2})) == 1


def test_items_are_held_to_what_their_clients_left():
    left = {"a": 2, "b": None}
    assert changed_values(left, {"a": A2}) == []
    for table in ({}, {"a": A1}, {"a": A2, "b": B1}):
        assert len(changed_values(left, table)) == 1


@pytest.mark.parametrize(("count", "is_right"), [(1, False), (2, True), (3, True), (4, False)])
def test_a_counter_lies_between_its_acknowledged_and_its_sent_additions(count, is_right):
    additions = Additions()
    assert additions.violations({}) == ["no addition was acknowledged"]
    additions.sent["a"], additions.acknowledged["a"] = 3, 2
    assert additions.violations({})
    assert (additions.violations({"a": {"n": {"N": str(count)}}}) == []) == is_right


def test_items_that_should_have_expired_are_named():
    assert overdue({"a": BRIEF, "b": B1}, 100.0) == []
    (late,) = overdue({"a": BRIEF, "b": B1}, 103.0)
    assert "still there, 3 s after its time" in late


def test_markers_go_every_way_between_partitions():
    def locate(found, index_name):
        name = next((each.keys[0][0] for each in INDEXES if each.name == index_name), "pk")
        return crc32(repr(found[name]).encode()) % PARTITIONS

    ways = set()
    for marker in markers(locate):
        for index in INDEXES:
            assert index.entry_of(marker) is not None
            ways.add((locate(marker, ""), index.name, locate(marker, index.name)))
    assert len(ways) == len(INDEXES) * PARTITIONS**2


def test_items_come_and_go_in_the_sparse_index():
    dressed = [dress(value) for value in range(40)]
    assert {other["shade"] is None for other in dressed} == {True, False}
    assert len({str(other["shade"]) for other in dressed}) > 3
