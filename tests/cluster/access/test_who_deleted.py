"""The manual's recipe "Who deleted this item?", on two routers that each have a file. The tests run in order."""

import json
import re
import shlex

import pytest

from tests.cluster.harness import ROOT, running_cluster
from tests.cluster.switching_on import Operator, policy
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(900)

MANUAL = (ROOT / "docs/run/audit.md").read_text()
RECIPE = shlex.split(re.search(r"## Who deleted this item\?\s+```sh\n(.*)", MANUAL)[1])[1:]
TABLE = "orders"
STATEMENT = f"DELETE FROM {TABLE} WHERE pk = ?"


def item(name):
    return {"pk": {"S": name}}


WAYS = {
    "DeleteItem": lambda db, key: db.delete_item(TableName=TABLE, Key=item(key)),
    "BatchWriteItem": lambda db, key: db.batch_write_item(
        RequestItems={
            TABLE: [{"PutRequest": {"Item": item("a")}}, {"DeleteRequest": {"Key": item(key)}}]
        }
    ),
    "TransactWriteItems": lambda db, key: db.transact_write_items(
        TransactItems=[
            {"Put": {"TableName": TABLE, "Item": item("a")}},
            {"Delete": {"TableName": TABLE, "Key": item(key)}},
        ]
    ),
    "ExecuteStatement": lambda db, key: db.execute_statement(
        Statement=STATEMENT, Parameters=[{"S": key}]
    ),
}


def recipe(key):
    return [json.dumps({"pk": key}) if word.startswith("{") else word for word in RECIPE]


def restart(cluster, name, *flags):
    cluster.restart(name, f"--audit=file:{cluster.data_dir / name}.jsonl", *flags)
    cluster.wait_process_ready(name, 120)


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    flags = ("--storage-nodes=1", "--routers=2", "--no-restart", "--auth=enforce")
    data_dir = tmp_path_factory.mktemp("who") / "data"
    with running_cluster(data_dir, *flags, f"--audit-items={TABLE}:write") as cluster:
        cluster.terminate("router-1")
        restart(cluster, "router-1")
        operator = Operator(cluster)
        root = operator.client("dynamodb", operator.root)
        root.create_table(**create_request(TABLE, "S"))
        root.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        yield operator


def user(operator, name, *actions):
    iam = operator.client("iam", operator.root)
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*actions))
    made = iam.create_access_key(UserName=name)["AccessKey"]
    return type(operator.root)(made["AccessKeyId"], made["SecretAccessKey"])


def test_the_recipe_names_the_caller_of_each_way_through_either_router(operator):
    own_file = operator.cluster.data_dir / "router-1.jsonl"
    sent = []
    for way, delete in WAYS.items():
        db = operator.client("dynamodb", user(operator, f"by-{way}", "dynamodb:*"))
        # A new connection goes to either router. All keys but the first begin like the first.
        sent += [delete(db, way + "0" * n)["ResponseMetadata"]["RequestId"] for n in range(12)]
    for way in WAYS:
        _, row = operator.run(*recipe(way)).splitlines()
        assert re.search(rf' {way} +user/by-{way} .*{TABLE} {{"pk": "{way}"}} +ok$', row)

    lines = operator.run("audit", "--json", "--table", TABLE, "--event", "DeleteItem").splitlines()
    events = [json.loads(each) for each in lines]
    assert sorted(each["requestID"] for each in events) == sorted(sent)
    assert [each["eventTime"] for each in events] == sorted(each["eventTime"] for each in events)
    assert 0 < sum(each in own_file.read_text() for each in sent) < len(sent)
    # Batches have put this item beside their deletions.
    assert operator.run(*recipe("a")) == "quorate: no event matches\n"


def test_what_is_not_recorded_is_named(operator):
    said = operator.run("audit", "--table", TABLE, "--event", "GetItem", code=4)
    assert f"router-0, router-1 may be missing: reads of {TABLE} are not recorded" in said
    assert "proves nothing" in said


def test_a_router_that_hangs_or_is_dead_is_named(operator):
    cluster = operator.cluster

    def is_named():
        return "calls through router-1 may be missing" in operator.run(*recipe("a"), code=4)

    cluster.pause("router-1")
    try:
        assert is_named()
    finally:
        cluster.resume("router-1")
    wait_until(cluster.is_ready, 120, "the router")
    cluster.kill("router-1")
    assert is_named()


def test_switching_the_recording_on_proves_nothing_about_the_past(operator):
    restart(operator.cluster, "router-1", "--audit-items=other")
    said = operator.run(*recipe("a"), code=4)
    assert f"through router-1 may be missing: writes of {TABLE} are not recorded" in said
    assert "router-0" not in said

    operator.cluster.terminate("router-1")
    assert "through router-1 may be missing: it is down" in operator.run(*recipe("a"), code=4)
    restart(operator.cluster, "router-1")
    said = operator.run(*recipe("DeleteItem"), code=4)
    assert "user/by-DeleteItem" in said
    start = re.search(r"through router-1 may be missing: .* only since the start at (\S+)", said)[1]
    assert operator.run(*recipe("a"), "--since", start) == "quorate: no event matches\n"
