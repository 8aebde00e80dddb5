"""Checks of writes to tables with global indexes, the life of an index as a router sees it, and freshness."""

from dataclasses import replace

import pytest

from datamodel.items.local_indexes import LocalIndex
from proto.wire.messages import Query, Write, WrongPartition
from tests.unit.router.harness import Harness, partitions, table
from tests.unit.router.indexes.global_index_harness import (
    INDEXES,
    INVALID,
    build,
    item,
    n,
    query,
    query_error,
    s,
)


@pytest.fixture(params=[1, 4])
def things(request):
    """A table with four global indexes, all in one and all in four partitions."""
    return build(request.param)


# --- values of keys ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("attributes", "message"),
    [
        (
            {"n": s("1")},
            # Indexes are checked in the order of their names, the attributes of each in their order.
            INVALID + "Type mismatch for Index Key n Expected: N Actual: S IndexName: all",
        ),
        (
            {"g": s(""), "n": n(1)},
            "One or more parameter values are not valid. A value specified for a secondary index key "
            "is not supported. The AttributeValue for a key attribute cannot contain an empty string "
            "value. IndexName: all, IndexKey: g",
        ),
        (
            {"b": {"B": ""}},
            "One or more parameter values are not valid. A value specified for a secondary index key "
            "is not supported. The AttributeValue for a key attribute cannot contain an empty binary "
            "value. IndexName: multi, IndexKey: b",
        ),
        (
            {"g": s("g" * 2049)},
            INVALID
            + "Size limit exceeded for Index Key g Actual Size: 2049 bytes Max Size: 2048 bytes "
            "IndexName: all",
        ),
        (
            {"a": s("a" * 1025)},
            INVALID
            + "Size limit exceeded for Index Key a Actual Size: 1025 bytes Max Size: 1024 bytes "
            "IndexName: multi",
        ),
    ],
)
def test_values_that_an_index_cannot_have_are_never_sent(things, attributes, message):
    wrong = item("a", "1", **attributes)
    assert things.error("PutItem", Item=wrong)[2] == message
    request = {"Things": [{"PutRequest": {"Item": wrong}}]}
    assert things.error("BatchWriteItem", TableName=None, RequestItems=request)[2] == message
    if "B" not in str(attributes):
        (name, value), *_ = attributes.items()
        statement = (
            "INSERT INTO \"Things\" VALUE {'pk': 'a', 'sk': '1', '"
            + name
            + "': '"
            + value["S"]
            + "'}"
        )
        assert things.error("ExecuteStatement", TableName=None, Statement=statement)[2] == message
    assert not things.storage.requests


def test_updates_are_checked_as_far_as_their_values_show(things):
    def error(expression, value):
        return things.error(
            "UpdateItem",
            Key=item("a", "1"),
            UpdateExpression=expression,
            ExpressionAttributeValues={":v": value},
        )[2]

    message = INVALID + "Type mismatch for Index Key h Expected: N Actual: S IndexName: multi"
    assert error("SET h = :v", s("x")) == message
    assert not things.storage.requests
    # What only the item shows is for its leader to say.
    assert error("SET g = :v", s("")).startswith(
        "One or more parameter values are not valid. The update expression attempted to update a "
        "secondary index key to a value that is not supported."
    )
    things.put(item("a", "1", w=n(1)))
    things.storage.requests.clear()
    assert things.error("UpdateItem", Key=item("a", "1"), UpdateExpression="SET g = w")[2] == (
        "The update expression attempted to update the secondary index key to unsupported type"
    )
    assert len(things.storage.requests) == 1


def test_local_keys_are_named_after_global_ones():
    things = build(local_indexes=(LocalIndex("local", "n", "N", "ALL"),))
    assert things.error("PutItem", Item=item("a", "1", n=s("1")))[2].endswith("IndexName: all")
    things = build(indexes=INDEXES[1:2], local_indexes=(LocalIndex("local", "n", "N", "ALL"),))
    assert things.error("PutItem", Item=item("a", "1", n=s("1")))[2].endswith("IndexName: local")


# --- an index's life ---------------------------------------------------------------------------------------


def with_status(status, **changes):
    return (replace(INDEXES[0], status=status, **changes),)


@pytest.mark.parametrize(
    ("is_backfilling", "message", "of_statement"),
    [
        (
            False,
            "The table does not have the specified index: all",
            "The table does not have the specified index",
        ),
        (True, "Cannot read from backfilling global secondary index: all", None),
    ],
)
def test_an_index_that_is_being_made_is_checked_but_not_read(is_backfilling, message, of_statement):
    things = build(indexes=with_status("CREATING", is_added=True, is_backfilling=is_backfilling))
    assert query_error(things, "all") == message
    assert things.error("Scan", IndexName="all")[2] == message
    statement = 'SELECT * FROM "Things"."all"'
    _, _, said = things.error("ExecuteStatement", TableName=None, Statement=statement)
    assert said == (of_statement or message)
    assert "IndexName: all" in things.error("PutItem", Item=item("a", "1", g=n(1)))[2]


def test_an_index_that_is_updated_is_read():
    things = build(indexes=with_status("UPDATING"))
    assert query(things, "all")["Count"] == 0


def test_an_index_that_is_being_deleted_is_none_any_more():
    things = build(indexes=with_status("DELETING"))
    message = "The table does not have the specified index: all"
    assert query_error(things, "all") == message
    assert things.error("Scan", IndexName="all")[2] == message
    things.put(item("a", "1", g=n(1)))


def test_a_table_is_served_while_its_indexes_partitions_are_not_known():
    things = Harness()
    row = table(sort="S", global_indexes=INDEXES[:1])
    known = partitions(300)
    missing = partitions(300, 2, 7, index=1)
    things.storage.serve([*known, *missing])
    things.catalog.change([row, *known, missing[0]])
    assert things.tables.get("Things").index_partitions == {}
    things.put(item("a", "1"))
    things.catalog.hidden = missing
    assert query(things, "all")["Count"] == 0
    assert things.catalog.refreshed == ["Things"]
    assert [row.group for row in things.tables.get("Things").index_partitions[1].rows] == [7, 8]


def test_an_index_without_partitions_is_waited_for_until_the_deadline():
    things = Harness()
    row = table(sort="S", global_indexes=INDEXES[:1])
    things.catalog.change([row, *partitions(300)])
    refresh = things.catalog.refresh_table

    async def later(name):
        things.time += 2.0
        return await refresh(name)

    things.catalog.refresh_table = later
    status, code, _ = things.error("Scan", IndexName="all")
    assert (status, code) == (503, "ServiceUnavailable")


def test_a_partition_of_an_index_that_moved_is_looked_up():
    things = build()
    things.storage.weather = [lambda number: WrongPartition(number, 2)]
    moved = replace(partitions(300, 1, 2, index=1)[0], version=2)
    things.catalog.hidden = [moved]
    assert query(things, "all")["Count"] == 0
    assert things.catalog.refreshed == ["Things"]


def test_an_entry_is_renewed_with_an_indexs_partitions():
    things = build()
    before = things.tables.get("Things")
    (old,) = partitions(300, 1, 2, index=1)
    things.catalog.change([replace(old, epoch=2, version=2)])
    entry = things.tables.get("Things")
    assert entry is not before
    assert entry.index_partitions[1].rows[0].epoch == 2
    # Half of a split is not shown.
    low, high = partitions(300, 2, 2, index=1)
    things.catalog.change([replace(low, epoch=3, version=3)])
    assert things.tables.get("Things").index_partitions[1].rows[0].epoch == 2
    things.catalog.change([replace(high, group=99)])
    assert [row.group for row in things.tables.get("Things").index_partitions[1].rows] == [2, 99]


def test_tables_without_indexes_have_none_of_it():
    things = Harness().add_table()
    entry = things.tables.get("Things")
    assert not entry.item_keys
    assert not entry.global_indexes
    assert not entry.index_partitions


# --- freshness ---------------------------------------------------------------------------------------------


def asked(things):
    """Sources, whether the leader was asked, and the group, of each Query since the last time."""
    found = [
        (dict(request.sources), leader, request.sources_wait_ms)
        for request, leader in zip(things.storage.requests, things.storage.leaders, strict=True)
        if isinstance(request, Query)
    ]
    things.storage.requests.clear()
    things.storage.leaders.clear()
    return found


def test_a_read_asks_for_what_was_written_through_this_router():
    things = build()
    assert query(things, "all")["Count"] == 0
    assert asked(things) == [({}, False, 0)]
    things.put(item("a", "1", g=s("x"), n=n(1)))
    query(things, "all")
    assert asked(things) == [({1: 1}, True, 100)]
    query(things, "all")
    assert asked(things) == [({}, False, 0)]
    things.ok("Scan", IndexName="keys")
    assert asked(things) == [({1: 1}, True, 100)]
    # Reads of the table know nothing of it.
    things.ok("Scan")
    assert asked(things) == [({}, False, 0)]


def test_a_stale_answer_is_given_and_proves_nothing():
    things = build()
    things.storage.index_lags = True
    things.put(item("a", "1", g=s("x"), n=n(1)))
    assert query(things, "all")["Count"] == 0
    assert things.cluster.freshness.stale_reads == 1
    assert query(things, "all")["Count"] == 0
    assert [sources for sources, _, _ in asked(things)] == [{1: 1}, {1: 1}]
    things.storage.catch_up()
    assert query(things, "all")["Count"] == 1
    assert query(things, "all")["Count"] == 1
    assert [sources for sources, _, _ in asked(things)] == [{1: 1}, {}]
    assert things.cluster.freshness.stale_reads == 2


def test_every_kind_of_write_counts():
    things = build(4)
    put = [{"PutRequest": {"Item": item(f"k{i}", "1", g=s("x"), n=n(i))}} for i in range(12)]
    things.ok("BatchWriteItem", TableName=None, RequestItems={"Things": put})
    things.ok("DeleteItem", Key=item("k0", "1"))
    things.ok(
        "ExecuteStatement",
        TableName=None,
        Statement="INSERT INTO \"Things\" VALUE {'pk': 'new', 'sk': '1', 'g': 'x', 'n': 1}",
    )
    written = {}
    for request in things.storage.requests:
        if isinstance(request, Write):
            written[request.group] = written.get(request.group, 0) + len(request.actions)
    assert len(written) > 1
    query(things, "all")
    assert asked(things)[-1][0] == written
    # Each partition of an index learns by itself.
    things.ok("Scan", IndexName="all")
    assert [sources for sources, _, _ in asked(things)].count({}) == 1


def test_without_waiting_the_nearest_replica_is_asked():
    things = build()
    things.cluster.freshness.wait_ms = 0
    things.put(item("a", "1", g=s("x"), n=n(1)))
    query(things, "all")
    assert asked(things) == [({}, False, 0)]
