"""Regions that are cut apart change a table's definition, and end with one that CreateTable accepts."""

from dataclasses import replace
from itertools import permutations
from random import Random

import msgspec
import pytest

from catalog.global_tables.conflicts import CHANGES, CHANGES_MAX
from catalog.global_tables.shared_settings import (
    aligned,
    is_aligned,
    merged,
    noted,
    overruled_changes,
)
from catalog.regions import Replication, SharedSetting, TableReplica
from catalog.stored_rows import parse_row, row_item
from catalog.tables.global_index_updates import with_indexes
from catalog.tables.table_descriptions import render_index_definition, render_table
from catalog.tables.table_requests import new_table
from catalog.tables.table_updates import check_update, update_table
from catalog.tables.time_to_live_requests import update_time_to_live
from datamodel.api.requests.tables import (
    CreateTableInput,
    TimeToLiveSpecification,
    UpdateTableInput,
)
from datamodel.errors import DynamoDBError
from datamodel.items.local_indexes import check_item_index_keys, keys_of_global_indexes
from datamodel.items.vectors import check_vectors
from datamodel.limits import GLOBAL_INDEXES_MAX, VECTOR_INDEXES_MAX

REGIONS = ("ap-south-1", "eu-west-1", "us-east-1")
ON_DEMAND = {"BillingMode": "PAY_PER_REQUEST"}


def units(count):
    return {"ProvisionedThroughput": {"ReadCapacityUnits": count, "WriteCapacityUnits": count}}


def _index(name, attribute, kind, included):
    names = [f"n{each}" for each in range(included)]
    projection = {"ProjectionType": "INCLUDE", "NonKeyAttributes": names}
    index = {"IndexName": name, "Projection": projection if names else {"ProjectionType": "ALL"}}
    return index, {"AttributeDefinitions": [{"AttributeName": attribute, "AttributeType": kind}]}


def gsi(name, attribute="x", kind="S", included=0, **more):
    """The members of an UpdateTable that creates a global secondary index."""
    index, request = _index(name, attribute, kind, included)
    index["KeySchema"] = [{"AttributeName": attribute, "KeyType": "HASH"}]
    return request | {"GlobalSecondaryIndexUpdates": [{"Create": index | more}]}


def vector(name, of="v", dimensions=2, attribute="f", kind="S", role="INLINE_FILTER"):
    index, request = _index(name, attribute, kind, 0)
    index |= {
        "VectorAttribute": {"AttributeName": of},
        "Dimensions": dimensions,
        "DistanceFunction": "EUCLIDEAN",
        "SearchSchema": [{"AttributeName": attribute, "SearchSchemaElementType": role}],
    }
    return request | {"VectorIndexUpdates": [{"Create": index}]}


def drop(name, member="GlobalSecondaryIndexUpdates"):
    return {member: [{"Delete": {"IndexName": name}}]}


def units_of(names, count):
    updates = [{"Update": {"IndexName": name} | units(count)} for name in names]
    return {"GlobalSecondaryIndexUpdates": updates} if updates else {}


def provisioned(count, *indexes):
    return {"BillingMode": "PROVISIONED"} | units(count) | units_of(indexes, count)


def ttl(attribute, is_enabled=True):
    return {"AttributeName": attribute, "Enabled": is_enabled}


def created(members):
    request = msgspec.convert({"TableName": "songs"} | members, CreateTableInput)
    return new_table(request, "songs", table_id=1, uuid="u", now_ms=0)


def replicas(*before, count=2):
    """The replicas of a table that got these changes while it was regional."""
    keys = {
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    }
    table = ask(replace(created(keys | ON_DEMAND), status="ACTIVE"), 0, *before)
    names = REGIONS[:count]
    others = {a: tuple(TableReplica(b, "ACTIVE") for b in names if b != a) for a in names}
    return [replace(table, replication=Replication("g", each, others[each])) for each in names]


def after_jobs(table):
    """The table when the jobs that make and delete its indexes have ended."""
    kept = [replace(i, status="ACTIVE") for i in table.global_indexes if i.status != "DELETING"]
    return replace(with_indexes(table, kept), status="ACTIVE")


def settled(table, now_ms=0):
    for _ in range(4):
        table = after_jobs(aligned(table, now_ms))
    assert is_aligned(table)
    assert aligned(table, now_ms) is table
    return table


def ask(table, now_ms, *requests):
    """The table after a client's requests, which pass the checks of their operations."""
    for members in requests:
        if "Enabled" in members:
            asked = msgspec.convert(members, TimeToLiveSpecification)
            changed = update_time_to_live(asked, table, now_ms, 0)
        else:
            request = msgspec.convert({"TableName": "songs"} | members, UpdateTableInput)
            check_update(request)
            changed = update_table(request, table, now_ms).table
        table = after_jobs(noted(table, changed, now_ms))
    return table


def with_news(table, *others):
    settings = table.replication.settings
    for other in others:
        settings = merged(settings, other.replication.settings)
    return replace(table, replication=replace(table.replication, settings=settings))


def met(*tables):
    """The first of the tables after all have met; they must be alike and valid then."""
    found = [settled(with_news(each, *tables)) for each in tables]
    for each in found:
        check_valid(each)
        assert definition(each) == definition(found[0])
        assert overruled_changes(each) == overruled_changes(found[0])
    return found[0]


def definition(table):
    """The members of the CreateTable that asks for the table that DescribeTable shows."""
    shown = render_table(table, region="r", account_id="1", now_ms=0)
    members = {name: shown[name] for name in ("KeySchema", "AttributeDefinitions")}
    members["BillingMode"] = table.billing_mode

    def throughput(part):
        return units(part.write_units) if part.write_units else {}

    for index in sorted(table.global_indexes, key=lambda each: each.name):
        listed = members.setdefault(
            "VectorIndexes" if index.vector else "GlobalSecondaryIndexes", []
        )
        listed.append(render_index_definition(index) | throughput(index))
    return members | throughput(table)


def check_valid(table):
    """CreateTable accepts the definition and makes the same indexes, and an item for all of them can be put."""
    made = created(definition(table))
    for index in table.global_indexes:
        assert made.global_index(index.name).defined_attributes == index.defined_attributes
    values = {"S": "s", "N": "1", "B": "Yg=="}
    item = {name: {kind: values[kind]} for name, kind in table.attribute_definitions}
    for index in table.vector_indexes:
        item[index.vector.attribute] = {"L": [{"N": "1"}] * index.vector.dimensions}
    check_item_index_keys(keys_of_global_indexes(table.global_indexes), item)
    check_vectors(table.global_indexes, item)
    assert parse_row(row_item(table)) == table


def names(table):
    return {index.name for index in table.global_indexes}


def gsis(count, included=0):
    return [gsi(f"old{each}", "o", included=included) for each in range(count)]


def vectors(count):
    return [vector(f"old{each}") for each in range(count)]


CONTRADICTIONS = {
    "types": ([], gsi("one"), gsi("two", kind="N"), "the index one gives x the type S, not N"),
    "key and filter": ([], gsi("one"), vector("two", attribute="x", kind="N"), "type S, not N"),
    "filter and hash": ([], vector("one"), vector("two", kind="B", role="HASH"), "type S, not B"),
    "key, then vector": ([], gsi("one", "v"), vector("two"), "used as a VectorAttribute"),
    "vector, then key": ([], vector("one"), gsi("two", "v"), "used as a VectorAttribute"),
    "dimensions": ([], vector("one"), vector("two", dimensions=3), "the same dimensions"),
    "indexes": (gsis(GLOBAL_INDEXES_MAX - 1), gsi("one"), gsi("two"), "has 20 global secondary"),
    "vectors": (vectors(VECTOR_INDEXES_MAX - 1), vector("one"), vector("two"), "VectorIndex count"),
    "projected": (
        gsis(4, 20), gsi("one", included=10), gsi("two", included=11), "Number of NonKeyAttributes"
    ),
}  # fmt: skip


@pytest.mark.parametrize("case", CONTRADICTIONS)
@pytest.mark.parametrize("is_shared_later", [False, True])
def test_of_two_indexes_that_contradict_each_other_the_older_stays(case, is_shared_later):
    before, first, second, reason = CONTRADICTIONS[case]
    a, b = replicas() if is_shared_later else replicas(*before)
    if is_shared_later:
        a = ask(a, 9_000, *before)  # by a clock that is ahead
        b = settled(with_news(b, a))
    table = met(ask(a, 1_000, first), ask(b, 2_000, second))
    assert names(table) == names(a) | {"one"}
    (note,) = overruled_changes(table)
    assert note.startswith("songs: the change of the index two in eu-west-1 at 1970-01-01T00:00:")
    assert reason in note


@pytest.mark.parametrize(
    ("before", "first", "second"),
    [
        ([], gsi("one"), gsi("two")),
        ([], vector("one"), vector("two")),
        (gsis(GLOBAL_INDEXES_MAX - 2), gsi("one"), gsi("two")),
        (gsis(GLOBAL_INDEXES_MAX - 1), gsi("one"), vector("two")),
        (vectors(VECTOR_INDEXES_MAX - 2), vector("one"), vector("two")),
        (gsis(4, 20), gsi("one", included=10), gsi("two", included=10)),
    ],
)
def test_indexes_that_fit_together_both_stay(before, first, second):
    a, b = replicas(*before)
    table = met(ask(a, 1, first), ask(b, 2, second))
    assert (names(table), overruled_changes(table)) == (names(a) | {"one", "two"}, [])


@pytest.mark.parametrize("vector_ms", [1, 3])
def test_a_vector_index_keeps_the_table_on_demand(vector_ms):
    a, b = replicas()
    table = met(ask(a, vector_ms, vector("one")), ask(b, 2, provisioned(5)))
    assert (table.billing_mode, names(table)) == ("PAY_PER_REQUEST", {"one"})
    (note,) = overruled_changes(table)
    assert "the billing mode in eu-west-1" in note
    table = met(ask(table, 4, drop("one", "VectorIndexUpdates")), b)
    assert table.billing_mode == "PAY_PER_REQUEST", "what was overruled stays so"
    assert met(ask(table, 5, provisioned(6)), b).write_units == 6


def test_the_table_is_provisioned_only_when_its_vector_index_is_gone():
    a, b = replicas(vector("one"))
    b = aligned(with_news(b, ask(a, 1, drop("one", "VectorIndexUpdates"), provisioned(5))), 2)
    assert (b.billing_mode, is_aligned(b)) == ("PAY_PER_REQUEST", False)
    assert settled(b).billing_mode == "PROVISIONED"


def test_an_index_that_was_made_on_demand_gets_the_units_of_its_table():
    a, b = replicas()
    table = met(ask(a, 1, gsi("one")), ask(b, 2, provisioned(500)))
    assert table.global_index("one").write_units == 500
    table = met(ask(table, 3, units_of(["one"], 600), units(700)), b)
    assert table.global_index("one").write_units == 600


def test_an_overruled_index_does_not_return_when_the_other_one_is_deleted():
    a, b = replicas()
    b = ask(b, 2, gsi("two", kind="N"))
    a = ask(met(ask(a, 1, gsi("one")), b), 3, drop("one"))
    table = met(a, b)
    assert names(table) == set()
    assert "the index two in eu-west-1" in overruled_changes(table)[0]
    table = met(ask(table, 4, gsi("two", kind="N")), b)
    assert (names(table), overruled_changes(table)) == ({"two"}, [])


def test_an_index_waits_until_the_one_that_it_contradicts_is_gone():
    a, b = replicas(gsi("one"))
    b = aligned(with_news(b, ask(a, 1, drop("one"), gsi("two", kind="N"))), 2)
    assert [(i.name, i.status) for i in b.global_indexes] == [("one", "DELETING")]
    assert not is_aligned(b)
    assert dict(settled(b).attribute_definitions)["x"] == "N"


@pytest.mark.parametrize(
    ("before", "earlier", "later", "subject"),
    [
        ([], [gsi("one")], [gsi("one", "y")], "the index one"),
        ([], [gsi("one")], [gsi("one", included=1)], "the index one"),
        ([], [gsi("one")], [vector("one")], "the index one"),
        ([], [gsi("one")], [gsi("one"), drop("one")], "the index one"),
        ([gsi("one")], [drop("one")], [drop("one"), gsi("one", "y")], "the index one"),
        ([gsi("one")], [drop("one"), gsi("one", "y")], [drop("one")], "the index one"),
        ([], [ttl("a")], [ttl("b")], "the time to live"),
        ([], [provisioned(5)], [provisioned(5), ON_DEMAND], "the billing mode"),
    ],
)
def test_of_two_changes_of_one_setting_the_later_holds_and_the_other_is_shown(
    before, earlier, later, subject
):
    a, b = replicas(*before)
    b = ask(b, 2_000, *later)
    table = met(ask(a, 1_000, *earlier), b)
    assert definition(table) == definition(b)
    assert overruled_changes(table)[0].startswith(f"songs: the change of {subject} in ap-south-1")
    assert overruled_changes(table)[0].endswith("a later change in eu-west-1 has replaced it")


def test_changes_that_agree_or_follow_each_other_are_not_shown():
    a, b = replicas()
    a, b = ask(a, 1, gsi("one"), ttl("a")), ask(b, 2, gsi("one"), ttl("a"))
    assert not overruled_changes(met(a, b))
    a = ask(met(a, b), 30, drop("one"), gsi("one", "y"), ttl("a", False))
    assert not overruled_changes(met(a, b))
    b = ask(met(b, a), 4, drop("one"), ttl("b"))
    assert not overruled_changes(met(a, b))


def test_a_deleted_index_stays_so_although_its_units_were_changed_later():
    a, b = replicas(gsi("one"), provisioned(5, "one"))
    assert names(met(ask(a, 1, drop("one")), ask(b, 2, units_of(["one"], 9)))) == set()


def test_a_region_lists_a_bounded_number_of_changes():
    table, _ = replicas()
    for number in range(CHANGES_MAX + 1):
        table = ask(table, number, gsi(f"by-{number}"), drop(f"by-{number}"))
    listed = table.replication.setting(CHANGES + REGIONS[0])
    assert list(listed) == [f"index/by-{number + 1}" for number in range(CHANGES_MAX)]


def test_a_contradiction_that_the_first_release_candidate_has_stored_heals():
    a, b = replicas()
    one, two = ask(a, 1, gsi("one")), ask(b, 2, gsi("two", kind="N"))
    settings = (
        SharedSetting("index/one", '[[["x","S"]],[],"ALL",[]]', 1, REGIONS[0]),
        SharedSetting("index/two", '[[["x","N"]],[],"ALL",[]]', 2, REGIONS[1]),
    )
    stored = replace(
        two,
        global_indexes=(*two.global_indexes, replace(one.global_indexes[0], number=2)),
        replication=replace(two.replication, settings=settings),
    )
    healing = aligned(stored, 3)
    assert [each.status for each in healing.global_indexes] == ["DELETING", "ACTIVE"]
    assert dict(healing.attribute_definitions)["x"] == "S"
    table = settled(healing)
    check_valid(table)
    assert table.replication.settings == settings, "a region of that release hears nothing new"
    assert "the index two" in overruled_changes(table)[0]
    assert names(settled(ask(stored, 3, drop("one")))) == {"two"}, "a client may choose before that"


def random_request(rng, table):
    name, attribute, kind = (
        rng.choice(("one", "two", "six", "ten")),
        *map(rng.choice, ("xyv", "SN")),
    )
    count, is_provisioned = rng.randint(1, 9), table.billing_mode == "PROVISIONED"
    some = rng.choice(sorted(names(table)) or [name])
    creations = (
        gsi(name, attribute, kind, rng.choice((0, 9)), **(units(count) if is_provisioned else {})),
        vector(name, rng.choice("vw"), rng.choice((2, 3)), rng.choice("xf"), kind),
    )
    return rng.choice(
        (
            *creations * 3,
            drop(name),
            drop(some),
            drop(some, "VectorIndexUpdates"),
            provisioned(count, *names(table)),
            ON_DEMAND,
            units(count),
            units_of([some], count),
            ttl(attribute, rng.random() < 0.7),
        )
    )


@pytest.mark.parametrize("first_seed", range(0, 100, 25))
def test_random_changes_end_in_one_valid_definition_whatever_the_order_of_news(first_seed):
    contradictions = 0
    for seed in range(first_seed, first_seed + 25):
        try:
            contradictions += any("has replaced" not in each for each in play(Random(seed)))
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    assert contradictions >= 5


def play(rng):
    """Make changes and pass some news, with clocks that jump about, and return what was overruled in the end."""
    before = rng.choice(([], [], gsis(GLOBAL_INDEXES_MAX - 1), gsis(4, 20), vectors(4)))
    tables = replicas(*before, count=rng.choice((2, 3)))
    sent = []
    for _ in range(24):
        at, now_ms = rng.randrange(len(tables)), rng.randrange(50)
        if sent and rng.random() < 0.15:  # any earlier news, and perhaps the jobs are not done
            tables[at] = after_jobs(aligned(with_news(tables[at], rng.choice(sent)), now_ms))
        else:
            try:
                tables[at] = ask(tables[at], now_ms, random_request(rng, tables[at]))
            except DynamoDBError:
                continue
        check_valid(tables[at])
        sent.append(tables[at])
    outcomes = []
    for order in permutations(tables):
        table = order[0]
        for other in (*order[1:], rng.choice(sent)):
            table = settled(with_news(table, other))
            check_valid(table)
        outcomes.append(table)
    assert all(shape(each) == shape(outcomes[0]) for each in outcomes)
    return overruled_changes(met(*outcomes))


def shape(table):
    """What no order of news changes. A deletion that is heard in between may discard an index's units."""
    indexes = {each.name: render_index_definition(each) for each in table.global_indexes}
    live = table.time_to_live
    return (
        table.billing_mode,
        table.write_units,
        indexes,
        live and (live.attribute, live.is_enabled),
    )
