"""Tables with a week of traffic, which together get every kind of advice that needs no samples of keys."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from botocore.exceptions import ClientError

from services.metrics.series import (
    BYTES,
    CLUSTER,
    CONSUMED_READS,
    CONSUMED_WRITES,
    DAY_S,
    DYNAMODB,
    HOUR_S,
    NO_UNIT,
    Series,
    of_table,
    series_of,
)
from tests.conformance.tables import create_request
from tests.local.advice.past import Past, running_past
from tests.support.enforcing import REGION

HOT_KEY = "<img src=x onerror=alert(1)> '$(id)' \x1b[2J ключ"
KEY_NAME = 'it\'s a "key" $HOME `id`'
CYCLIC = "-cyclic"

EXPECTED = {
    ("busy_node", "", ""),
    ("disk_full", "", ""),
    ("cheaper_mode", "steady", ""),
    ("cheaper_mode", CYCLIC, ""),
    ("cheaper_mode", "oversized", ""),
    ("cheaper_mode", "rare", ""),
    ("cheaper_class", "rare", ""),
    ("unused_table", "idle", ""),
    ("unused_table", "protected", ""),
    ("unused_index", "orders", "unread"),
    ("unused_index", "orders", "added-early"),
    ("throttled", "tight", ""),
    ("large_items", "tight", ""),
    ("throttled", "indexed", "read"),
    ("throttled", "capped", ""),
    ("throttled", "capped", "read"),
    ("throttled", "orders", ""),
    ("throttled", "orders", "read"),
    ("throttled", "-watched", ""),
}
"""Kind, table and index of each finding."""


def index(name: str, **members) -> dict:
    keys = [{"AttributeName": "g", "KeyType": "HASH"}]
    projection = {"ProjectionType": "KEYS_ONLY"}
    return {"IndexName": name, "KeySchema": keys, "Projection": projection, **members}


def units(reads: int, writes: int) -> dict:
    return {"ProvisionedThroughput": {"ReadCapacityUnits": reads, "WriteCapacityUnits": writes}}


def create(db, name: str, *indexes: dict, **members) -> None:
    names = (KEY_NAME, "g") if indexes else (KEY_NAME,)
    if indexes:
        members["GlobalSecondaryIndexes"] = indexes
    db.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": KEY_NAME, "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": each, "AttributeType": "S"} for each in names],
        BillingMode="PROVISIONED" if "ProvisionedThroughput" in members else "PAY_PER_REQUEST",
        **members,
    )


def settle(past: Past) -> None:
    catalog = past.database.router(REGION).catalog
    assert past.run(catalog.wait_for(lambda view: not view.jobs, 120))


def witness(past: Past) -> None:
    """Show that admins and routers were recording all the time."""
    past.record(Series(DYNAMODB, "AccountMaxReads"), lambda _: 80_000, 1200)
    past.record(Series(CLUSTER, "Requests"), lambda _: 1, HOUR_S)


def _create_tables(db) -> None:
    cap = {"OnDemandThroughput": {"MaxReadRequestUnits": 5, "MaxWriteRequestUnits": 5}}
    for name in ("steady", "idle", "-watched"):
        create(db, name)
    db.create_table(**create_request("audit-trail", "SS"))
    create(db, CYCLIC, index("read"))
    create(db, "oversized", index("read", **units(1, 1)), **units(500, 500))
    create(db, "rare", TableClass="STANDARD_INFREQUENT_ACCESS", **units(900, 900))
    create(db, "protected", DeletionProtectionEnabled=True)
    create(db, "orders", index("read"), index("unread"))
    create(db, "tight", **units(1, 1))
    create(db, "indexed", index("read", **units(2, 3)), **units(1, 1))
    create(db, "capped", index("read", **cap), **cap)


def _add_index(past: Past, db, name: str) -> None:
    db.update_table(
        TableName="orders",
        AttributeDefinitions=[{"AttributeName": "g", "AttributeType": "S"}],
        GlobalSecondaryIndexUpdates=[{"Create": index(name)}],
    )
    settle(past)


def _record_week(past: Past) -> None:
    witness(past)
    early = {"TableName": "orders", "GlobalSecondaryIndexName": "added-early"}
    past.record(series_of(CLUSTER, "TableSizeBytes", **early), lambda _: 1, HOUR_S, BYTES)
    past.record(of_table(CONSUMED_WRITES, "steady"), lambda _: 100 * 60)
    past.record(of_table(CONSUMED_WRITES, "oversized"), lambda _: 20 * 60)
    past.record(
        of_table(CONSUMED_WRITES, CYCLIC), lambda at: 3000 + abs(at % DAY_S - DAY_S // 2) // 2
    )
    for name in ("rare", "orders", "indexed", "capped", "-watched"):
        past.record(of_table(CONSUMED_WRITES, name), lambda _: 60, DAY_S)
    for name in (CYCLIC, "oversized", "orders", "indexed", "capped"):
        past.record(of_table(CONSUMED_READS, name, "read"), lambda _: 30, DAY_S)
    (node,) = past.admin.catalog.view.current_nodes()
    busy, free = (series_of(CLUSTER, name, Node=node.name) for name in ("BusyRatio", "FreeBytes"))
    past.record(busy, lambda _: 0.8, HOUR_S, NO_UNIT)
    full_s = time.time() + 10.5 * DAY_S
    past.record(free, lambda at: (full_s - at) * 2**30 / DAY_S, HOUR_S, BYTES)


def _throttle(past: Past, db) -> None:
    for name in ("tight", "-watched"):
        db.update_contributor_insights(TableName=name, ContributorInsightsAction="ENABLE")
    large = {KEY_NAME: {"S": "large"}, "text": {"S": "x" * 399_000}}
    db.put_item(TableName="tight", Item=large)  # more than five minutes of its capacity
    for _ in range(3):
        with suppress(ClientError):
            db.put_item(TableName="tight", Item={KEY_NAME: {"S": HOT_KEY}})
    for side, cause, *part in (
        ("Write", "ProvisionedThroughput", "indexed", "read"),
        ("Write", "MaxOnDemandThroughput", "capped"),
        ("Read", "MaxOnDemandThroughput", "capped", "read"),
        ("Write", "AccountLimit", "orders"),
        ("Read", "KeyRangeThroughput", "orders", "read"),
        ("Write", "KeyRangeThroughput", "-watched"),
    ):
        for name in ("", cause):
            past.record_now(of_table(f"{side}{name}ThrottleEvents", *part), 600)


@contextmanager
def running_scene(folder: Path) -> Iterator[Past]:
    with (
        running_past(folder, "--audit", "table:audit-trail", "--throughput", "enforce") as past,
        closing(past.client("dynamodb")) as db,
    ):
        _create_tables(db)
        settle(past)
        _add_index(past, db, "added-early")
        past.reach_the_present()
        _record_week(past)
        create(db, "young", index("unread"))
        _add_index(past, db, "added")
        _throttle(past, db)
        deadline = time.monotonic() + 120
        while not any(each["keys"] for each in past.advice("tight")["findings"]):
            assert time.monotonic() < deadline, "the router has not written what it counted"
            past.run(past.database.router(REGION).services.history.journal.write())
            time.sleep(0.2)
        yield past
