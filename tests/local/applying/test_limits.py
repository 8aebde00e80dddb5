"""`quorate apply` under the limits of a deployed cluster, and with an index that takes long."""

import pytest

from cli.applying import running
from tests.local.applying.templates import expiry, index, table, template


@pytest.fixture(scope="module")
def flags():
    return "--ttl-change-interval=3600", "--decrease-interval=3600", "--backfill-rate=1"


def test_another_attribute_for_time_to_live_takes_two_runs(db, apply, converge):
    converge(template(**expiry("until")))
    db.clock.advance(3600)
    result = apply(template(**expiry("ends")), "--yes", "--accept-loss=orders")
    assert (result.code, "modified multiple times within a fixed interval" in result.err) == (
        1,
        True,
    )
    db.clock.advance(3600)
    assert converge(template(**expiry("ends"))).sent == ["UpdateTimeToLive"]


def test_a_decrease_too_many_stops_only_its_table(db, client, apply, converge, monkeypatch):
    def written(reads, **more):
        units = {"ReadCapacityUnits": reads, "WriteCapacityUnits": 1}
        return template(BillingMode="PROVISIONED", ProvisionedThroughput=units, **more)

    db.clock.advance(86_400 - db.clock.now() % 86_400)  # decreases are counted by the day
    for reads in (9, 8, 7, 6, 5):
        converge(written(reads))
    monkeypatch.setattr(running, "RETRY_S", 0)
    result = apply(written(4, resources={"Other": table(name="other")}), "--yes")
    assert (result.code, "Next decrease can be made at" in result.err) == (1, True)
    assert client.list_tables()["TableNames"] == ["orders", "other"]


def test_an_index_that_is_not_built_yet_is_no_success(client, apply, converge):
    converge(template())
    for start in range(0, 500, 25):
        puts = [
            {"PutRequest": {"Item": {"pk": {"S": str(start + it)}, "one": {"S": "x"}}}}
            for it in range(25)
        ]
        client.batch_write_item(RequestItems={"orders": puts})
    result = apply(template(index("one")), "--yes", "--timeout=0.1")
    assert (result.code, "orders: the index one is CREATING" in result.err) == (1, True)
    plan = apply(template(index("one")))
    assert (plan.code, "under way: the index one is CREATING" in plan.out) == (3, True)
