"""A switch needs tables that are alike up to its commit, and a dry run that passes promises that."""

from copy import deepcopy
from dataclasses import replace

import pytest

from cli.base.failures import CommandFailed
from cli.client.definitions import creation, index_definitions, lower_limits
from cli.copying.switching.procedure import Switch
from datamodel.errors import ContinuousBackupsUnavailableError
from tests.integration.moving.switching.stage import (
    OPTIONS,
    REPLICATOR,
    Killed,
    Stage,
    asking,
    noting,
    once,
)
from tests.integration.moving.switching.test_switching import assert_not_switched
from tests.support.awkward_source import FRIENDLY

GLOBAL, LOCAL, VECTOR = "GlobalSecondaryIndexes", "LocalSecondaryIndexes", "VectorIndexes"
TYPES = {"pk": "S", "text": "S", "SK": "S", "rev": "N"}
ALL = {"ProjectionType": "ALL"}


def keys(*names, roles=("HASH", "RANGE")):
    return [
        {"AttributeName": name, "KeyType": role} for name, role in zip(names, roles, strict=False)
    ]


def including(*names):
    return {"ProjectionType": "INCLUDE", "NonKeyAttributes": list(names)}


def shape(kind=GLOBAL, types=None, **members):
    """The members of a table with the index `lookup`."""
    index = {"IndexName": "lookup", "KeySchema": keys("text"), "Projection": ALL} | members
    attributes = [
        {"AttributeName": name, "AttributeType": each}
        for name, each in (TYPES | (types or {})).items()
    ]
    return {"KeySchema": keys("pk"), "AttributeDefinitions": attributes, kind: [index]}


def vector(**members):
    usual = {"VectorAttribute": {"AttributeName": "v"}, "Dimensions": 3, "KeySchema": None}
    return shape(VECTOR, **usual | {"DistanceFunction": "COSINE"} | members)


def searched(*names):
    return [{"AttributeName": each, "SearchSchemaElementType": "INLINE_FILTER"} for each in names]


TWO_HASHES = ("HASH", "HASH")


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (shape(), shape(KeySchema=keys("SK", "rev"))),
        (shape(), shape(KeySchema=keys("text", "rev"))),
        (shape(), shape(types={"text": "B"})),
        (shape(), shape(LOCAL)),
        (shape(), shape(Projection={"ProjectionType": "KEYS_ONLY"})),
        (shape(Projection=including("a")), shape(Projection=including("a", "b"))),
        (shape(Projection=including("a", "b")), shape(Projection=including("a, b"))),
        (
            shape(KeySchema=keys("SK", "rev", roles=TWO_HASHES)),
            shape(KeySchema=keys("rev", "SK", roles=TWO_HASHES)),
        ),
        (vector(), vector(Dimensions=4)),
        (vector(), vector(DistanceFunction="EUCLIDEAN")),
        (vector(), vector(VectorAttribute={"AttributeName": "w"})),
        (vector(), vector(SearchSchema=searched("SK"))),
        (
            vector(SearchSchema=searched("SK")),
            vector(SearchSchema=searched("SK"), types={"SK": "N"}),
        ),
    ],
)
def test_indexes_of_one_name_differ(one, other):
    assert index_definitions(one) != index_definitions(other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (shape(), shape(types={"rev": "S"}, IndexStatus="UPDATING", ItemCount=7)),
        (shape(), shape(Projection=ALL | {"NonKeyAttributes": []})),
        (shape(), shape(OnDemandThroughput={"MaxReadRequestUnits": 5})),
        (shape(Projection=including("a", "b")), shape(Projection=including("b", "a"))),
        (shape(KeySchema=keys("SK", "rev")), shape(KeySchema=keys("SK", "rev")[::-1])),
        (vector(SearchSchema=searched("SK", "rev")), vector(SearchSchema=searched("rev", "SK"))),
    ],
)
def test_indexes_are_alike_in_any_spelling(one, other):
    assert index_definitions(one) == index_definitions(other)


def test_each_member_of_a_new_table_is_compared_or_is_its_capacity():
    """If this fails, let `sameness.check_definitions` compare the new member."""
    table = shape() | shape(LOCAL) | vector() | {"TableClassSummary": {"TableClass": "OTHER"}}
    compared = {"KeySchema", "AttributeDefinitions", GLOBAL, LOCAL, VECTOR, "TableClass"}
    assert set(creation(table, "t", is_on_demand=True)) == compared | {"TableName", "BillingMode"}


@pytest.mark.parametrize(
    ("wanted", "own", "is_lower"), [(5, 4, True), (5, 5, False), (-1, 5, True), (5, -1, False)]
)
def test_an_on_demand_limit_may_not_be_lower(wanted, own, is_lower):
    limits = [{"OnDemandThroughput": {"MaxReadRequestUnits": each}} for each in (wanted, own)]
    found = lower_limits(*(shape(**each) | each for each in limits))
    texts = [f"MaxReadRequestUnits {own}", f"MaxReadRequestUnits {own} on index lookup"]
    assert found == texts * is_lower


@pytest.fixture
def stage():
    with Stage(quirks=FRIENDLY) as stage:
        for side in stage.sides:
            define(side, shape())
        yield stage


def define(side, members):
    table = side.tables["orders"]
    table.definition = table.definition | deepcopy(members)


def rebuild(stage):
    define(stage.old, shape(KeySchema=keys("SK", "rev")))


def leaving_out(*words):
    return {"replicator": replace(REPLICATOR, leave_out=words)}


def dry_run(stage, **options):
    """Return the failure of a dry run; empty if it passes."""
    stage.application.say = lambda _: None
    sides = (each.endpoint() for each in stage.sides)
    try:
        Switch(*sides, [("orders",) * 2], replace(OPTIONS, **options), stage.application).preview()
    except CommandFailed as error:
        return str(error)
    return ""


REBUILT = (
    "index lookup (the target's has KeySchema 'text' S HASH instead of 'SK' S HASH + 'rev' N RANGE"
)
RARE = {"TableClassSummary": {"TableClass": "STANDARD_INFREQUENT_ACCESS"}}
CHANGES = {
    "rebuilt": (rebuild, REBUILT, "indexes"),
    "lost": (lambda it: define(it.new, {GLOBAL: []}), "index lookup (add it", "indexes"),
    "deleted": (lambda it: define(it.old, {GLOBAL: []}), "has the index lookup, which", "indexes"),
    "class": (lambda it: define(it.old, RARE), "class STANDARD_INFREQUENT_ACCESS", "table-class"),
}


@pytest.mark.parametrize("name", CHANGES)
def test_another_definition_is_refused_before_the_pause_and_in_a_dry_run(stage, name):
    change, cause, word = CHANGES[name]
    assert dry_run(stage) == ""
    change(stage)
    assert cause in dry_run(stage)
    assert_not_switched(stage, stage.switch(), cause)
    assert stage.application.events == []
    assert dry_run(stage, **leaving_out(word)) == ""
    assert stage.switch(**leaving_out(word)).code == 0


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_at_the_end_of_the_pause_is_refused(stage, name):
    change, cause, _ = CHANGES[name]
    around = once(asking("end_asked"), lambda deliver: (change(stage), deliver())[1])
    assert_not_switched(stage, stage.switch(around=around), cause)
    assert stage.application.events == ["stop", "resume"]


def test_a_change_beside_the_commit_is_reported_until_it_is_made_at_both_sides(stage):
    around = once(noting("switched"), lambda deliver: (rebuild(stage), deliver())[1])
    run = stage.switch(around=around)
    assert (run.code, REBUILT in run.text, stage.switch().code) == (3, True, 3)
    define(stage.new, shape(KeySchema=keys("SK", "rev")))
    assert stage.switch().code == 0
    stage.follow_back()


def test_a_setting_that_comes_while_the_writers_are_being_stopped_is_not_left_behind(stage):
    def keep_history(_event):
        stage.old.tables["orders"].recovery_days = 7

    stage.application.after = keep_history
    assert_not_switched(stage, stage.switch(), "recovery for 7 days (it has changed meanwhile")
    assert (stage.switch().code, stage.new.tables["orders"].recovery_days) == (0, 7)


def test_a_dry_run_sees_a_stream_that_was_replaced_while_no_follower_ran(stage):
    stage.stop_following()
    stage.old.tables["orders"].disable_stream()
    assert "has been switched off or replaced" in dry_run(stage)
    stage.old.tables["orders"].enable_stream("NEW_AND_OLD_IMAGES")
    assert "has been switched off or replaced" in dry_run(stage)


def test_a_dry_run_does_not_promise_recovery_at_a_server_that_may_have_none(stage):
    stage.old.tables["orders"].recovery_days = 7
    stage.new.refuse("UpdateContinuousBackups", ContinuousBackupsUnavailableError("Not supported"))
    failure = dry_run(stage)
    assert "may lack what orders has: point-in-time recovery for 7 days (it is not known" in failure
    assert_not_switched(stage, stage.switch(), "give --leave-out recovery")
    assert dry_run(stage, **leaving_out("recovery")) == ""
    stage.new.tables["orders"].recovery_days = 7
    assert (dry_run(stage), stage.switch().code) == ("", 0)


def test_a_dry_run_looks_at_a_switch_that_was_begun(stage):
    def kill(call, deliver):
        if stage.application.events:
            raise Killed
        return deliver()

    assert stage.switch(around=kill, is_one_way=True).code is None
    assert dry_run(stage) == ""
    rebuild(stage)
    assert REBUILT in dry_run(stage)
