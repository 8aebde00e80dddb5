"""Changes of time to live: what comes of them, how they show, and which are refused."""

from dataclasses import replace

import pytest

from catalog.jobs import change_jobs
from catalog.tables.table_descriptions import TableDescription, TimeToLive
from catalog.tables.time_to_live_requests import render_time_to_live, update_time_to_live
from datamodel.api.requests.tables import TimeToLiveSpecification
from datamodel.errors import DynamoDBError, ResourceInUseError, ValidationError
from datamodel.items.key_encoding import KeySchema

TABLE = TableDescription(
    name="orders",
    table_id=256,
    uuid="u",
    status="ACTIVE",
    key_schema=KeySchema("pk", "S"),
    attribute_definitions=(("pk", "S"),),
    billing_mode="PAY_PER_REQUEST",
    created_ms=1,
    version=3,
)
HOUR = 3_600_000
NOW = 100 * HOUR


def having(attribute="ttl", is_enabled=True, is_changing=False, changed_ms=NOW - HOUR, **members):
    live = TimeToLive(attribute, is_enabled, is_changing, changed_ms)
    return replace(TABLE, time_to_live=live, **members)


def change(table, is_enabled=True, attribute="ttl", interval_ms=HOUR):
    asked = TimeToLiveSpecification(is_enabled, attribute)
    return update_time_to_live(asked, table, NOW, interval_ms)


@pytest.mark.parametrize(
    ("table", "asked"),
    [
        (TABLE, (True, "ttl")),
        (TABLE, (True, "pk")),
        (having(), (False, "ttl")),
        (having(is_enabled=False), (True, "other")),
        (having(status="UPDATING"), (False, "ttl")),
    ],
)
def test_a_change_is_told_to_the_partitions(table, asked):
    changed = change(table, *asked)
    assert changed == replace(
        table,
        time_to_live=TimeToLive(asked[1], asked[0], True, NOW),
        rules_version=2,
        version=4,
    )
    (job,) = change_jobs(table, changed, NOW)
    assert (job.job_id, job.kind, job.step) == ("apply-rules-256-2", "apply_rules", "configure")


def test_a_table_that_is_going_takes_a_change_and_stays_as_it_is():
    going = replace(TABLE, status="DELETING")
    assert change(going) is going
    with pytest.raises(ValidationError, match="TimeToLive is already disabled"):
        change(going, is_enabled=False)


def test_the_interval_is_a_setting():
    table = having(changed_ms=NOW - 1)
    assert change(table, False, interval_ms=0).time_to_live.is_changing
    assert change(having(changed_ms=NOW - 5), False, interval_ms=5).time_to_live.is_changing


AGAIN = "Time to live has been modified multiple times within a fixed interval"
OTHER = "TimeToLive is active on a different AttributeName: current AttributeName is ttl"


@pytest.mark.parametrize(
    ("table", "asked", "error", "message"),
    [
        (having(), (True, "ttl"), ValidationError, "TimeToLive is already enabled"),
        (having(), (True, "other"), ValidationError, OTHER),
        (having(), (False, "other"), ValidationError, OTHER),
        (TABLE, (False, "ttl"), ValidationError, "TimeToLive is already disabled"),
        (
            having(is_enabled=False),
            (False, "other"),
            ValidationError,
            "TimeToLive is already disabled",
        ),
        (having(changed_ms=NOW - HOUR + 1), (False, "ttl"), ValidationError, AGAIN),
        (
            having(is_enabled=False, changed_ms=NOW),
            (True, "ttl"),
            ValidationError,
            AGAIN,
        ),
        # What is so already comes before how long ago it became so.
        (having(changed_ms=NOW), (True, "ttl"), ValidationError, "TimeToLive is already enabled"),
        (having(changed_ms=NOW), (True, "other"), ValidationError, OTHER),
        (
            replace(TABLE, status="CREATING"),
            (True, "ttl"),
            ResourceInUseError,
            "Attempt to change a resource which is still in use: Table orders is being created",
        ),
    ],
)
def test_refusals(table, asked, error, message):
    with pytest.raises(DynamoDBError) as refused:
        change(table, *asked)
    assert (type(refused.value), refused.value.message) == (error, message)


@pytest.mark.parametrize(
    ("table", "shown"),
    [
        (TABLE, {"TimeToLiveStatus": "DISABLED"}),
        (having(is_enabled=False), {"TimeToLiveStatus": "DISABLED"}),
        (having(), {"TimeToLiveStatus": "ENABLED", "AttributeName": "ttl"}),
        (having(is_changing=True), {"TimeToLiveStatus": "ENABLING", "AttributeName": "ttl"}),
        (
            having(is_enabled=False, is_changing=True),
            {"TimeToLiveStatus": "DISABLING", "AttributeName": "ttl"},
        ),
    ],
)
def test_how_it_shows(table, shown):
    assert render_time_to_live(table) == shown


@pytest.mark.parametrize("status", ["CREATING", "DELETING"])
def test_of_a_table_on_its_way_nothing_is_told(status):
    with pytest.raises(ValidationError) as refused:
        render_time_to_live(having(status=status))
    assert refused.value.message == (
        f"Cannot describe time to live while table is in {status} state: Current table state is {status}"
    )
