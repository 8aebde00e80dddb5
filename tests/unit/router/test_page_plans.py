"""Plans of Query, Scan and SELECT: which keys a start key leaves. No router and no storage take part."""

import pytest

from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.items import QueryInput, ScanInput
from datamodel.errors import ValidationError
from datamodel.items.global_indexes import GlobalIndex, index_entry_key
from datamodel.items.key_encoding import KeySchema, encode_key, table_range
from datamodel.partiql import prepare_statement
from router.metrics import TableUsage
from router.operations import query, scan
from router.paging import query_plans, scan_plans
from router.routing.partition_map import TableEntry
from router.statements import select_plans

TABLE_ID = 300
SCHEMA = KeySchema("pk", "N", "sk", "N")
INDEX = GlobalIndex("by_g", 1, (("g", "N"),), status="ACTIVE")
ENTRY = TableEntry(
    None,
    TableDescription(
        name="Things",
        table_id=TABLE_ID,
        uuid="",
        status="ACTIVE",
        key_schema=SCHEMA,
        attribute_definitions=(("pk", "N"), ("sk", "N"), ("g", "N")),
        billing_mode="PAY_PER_REQUEST",
        created_ms=0,
        version=1,
        global_indexes=(INDEX,),
    ),
    [PartitionRow(1, TABLE_ID, *table_range(TABLE_ID), 1, ())],
    TableUsage(),
)


def key(pk, sk, **more):
    return {name: {"N": str(value)} for name, value in {"pk": pk, "sk": sk, **more}.items()}


ITEMS = {encode_key(TABLE_ID, SCHEMA, key(pk, sk)): (pk, sk) for pk in range(25) for sk in range(5)}


def covered(plan, keyspace=ITEMS):
    """(pk, sk) of the items in a plan's ranges, in the order of reading."""
    keys = sorted(keyspace, reverse=plan.request.reverse)
    return [keyspace[k] for start, end in plan.ranges for k in keys if start <= k < end]


def plan_query(condition, start, **members):
    """In the condition, `:3` stands for the number 3."""
    values = {word: {"N": word[1:]} for word in condition.split() if word.startswith(":")}
    request = QueryInput(
        TableName="Things",
        KeyConditionExpression=condition,
        ExpressionAttributeValues=values,
        ExclusiveStartKey=start,
        **members,
    )
    return query_plans.plan(ENTRY, query.check(request))


def plan_scan(start=None, **members):
    return scan_plans.plan(
        ENTRY, scan.check(ScanInput(TableName="Things", ExclusiveStartKey=start, **members))
    )


def plan_select(where, start):
    statement = prepare_statement(f"SELECT * FROM Things WHERE {where}", tuple)
    return select_plans.plan(ENTRY, statement, select_plans.SelectOptions(start=start))


@pytest.mark.parametrize(
    ("condition", "start", "forward", "left"),
    [
        ("pk = :1", None, True, [0, 1, 2, 3, 4]),
        ("pk = :1", key(1, 2), True, [3, 4]),
        ("pk = :1", key(1, 2), False, [1, 0]),
        ("pk = :1", key(1, 1.5), True, [2, 3, 4]),
        ("pk = :1 AND sk BETWEEN :1 AND :3", key(1, 1), True, [2, 3]),
        ("pk = :1 AND sk BETWEEN :1 AND :3", key(1, 3), False, [2, 1]),
        ("pk = :1 AND sk < :3", key(1, 2), True, []),
    ],
)
def test_a_query_goes_on_behind_its_start_key(condition, start, forward, left):
    assert covered(plan_query(condition, start, ScanIndexForward=forward)) == [
        (1, sk) for sk in left
    ]


@pytest.mark.parametrize(
    ("condition", "start", "reason"),
    [
        ("pk = :1", key(2, 0), "outside query boundaries"),
        ("pk = :1", key(1, 0, g=0), "starting key is invalid"),
        ("pk = :1 AND sk > :2", key(1, 2), "range key predicate"),
        ("pk = :1 AND sk > :2", key(2, 2), "range key predicate"),
        ("pk = :1 AND sk > :2", key(2, 3), "at most one row"),
        ("pk = :1 AND sk <= :2", key(1, 2), "range key predicate"),
        ("pk = :1 AND sk = :2", key(1, 2), "exclusive start key"),
    ],
)
def test_a_query_refuses_a_start_key_after_it_has_looked_at_its_filter(condition, start, reason):
    with pytest.raises(ValidationError, match=reason):
        plan_query(condition, start, FilterExpression="attribute_exists(v)")
    with pytest.raises(ValidationError, match="only contain non-primary key attributes"):
        plan_query(condition, start, FilterExpression="attribute_exists(pk)")


def test_the_key_of_the_table_orders_equal_keys_of_an_index():
    entries = {
        index_entry_key(
            TABLE_ID, 1, INDEX.partition_keys, (), key(*item, g=7), item_key, secret=b""
        ): item
        for item_key, item in ITEMS.items()
    }
    whole = covered(plan_query("g = :7", None, IndexName="by_g"), entries)
    assert len(whole) == len(ITEMS)
    start = key(*whole[11], g=7)
    assert covered(plan_query("g = :7", start, IndexName="by_g"), entries) == whole[12:]
    assert covered(plan_scan(start, IndexName="by_g"), entries) == whole[12:]


def test_a_scan_goes_on_only_in_the_segment_of_its_start_key():
    first, second = (covered(plan_scan(Segment=n, TotalSegments=2)) for n in range(2))
    assert first + second == covered(plan_scan())
    assert covered(plan_scan(key(*first[2]), Segment=0, TotalSegments=2)) == first[3:]
    with pytest.raises(ValidationError, match="correct Segment"):
        plan_scan(key(*second[0]), Segment=0, TotalSegments=2)


@pytest.mark.parametrize("order", ["pk, sk", "pk DESC, sk DESC", "pk, sk DESC"])
def test_a_select_goes_on_behind_any_of_its_items(order):
    where = f"pk IN [1, 2, 3] AND sk <= 1 ORDER BY {order}"
    whole = covered(plan_select(where, None))
    assert len(whole) == 6
    for done, item in enumerate(whole, 1):
        assert covered(plan_select(where, key(*item))) == whole[done:]


@pytest.mark.parametrize(
    ("start", "first", "next_range"),
    [(None, 0, 10), (10, 10, 20), (15, 15, None), (20, 20, None), (key(3, 0), 4, 14)],
)
def test_a_select_plans_ten_ranges_and_names_the_next(start, first, next_range):
    plan = plan_select(f"pk IN {list(range(25))} AND sk = 0 ORDER BY pk, sk", start)
    assert covered(plan) == [(pk, 0) for pk in range(first, next_range or 25)]
    assert plan.next_range == next_range


@pytest.mark.parametrize("start", [0, 2, key(3, 0), {"pk": {"N": "1"}}, key(1, "x")])
def test_a_select_refuses_a_place_outside_its_ranges(start):
    with pytest.raises(ValidationError, match="NextToken"):
        plan_select("pk IN [1, 2]", start)
