"""Two teams under enforced policies, with boto3 and the command. `red` is held to quotas, and `blue` is not."""

import io
import json
import re
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stderr, redirect_stdout

import pytest
from botocore.exceptions import ClientError

from cli.main import main
from tests.conformance.tables import create_request
from tests.local.advice.past import running_past
from tests.support.enforcing import ROOT_KEY
from tests.support.waiting import wait_until

LIMIT, FULL = "LimitExceededException", "ItemCollectionSizeLimitExceededException"
KEY = {"pk": {"S": "a"}}


def provisioned(writes):
    units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": writes}
    return {"BillingMode": "PROVISIONED", "ProvisionedThroughput": units}


def refused(call, *arguments, **members):
    with pytest.raises(ClientError) as error:
        call(*arguments, **members)
    return "{Code}: {Message}".format(**error.value.response["Error"])


def quota(server, *arguments, key=ROOT_KEY):
    """Return the exit code of `quorate quota` and all that it prints, once the router knows the result."""
    file = server.folder / key.access_key
    file.write_text(
        f"[default]\naws_access_key_id = {key.access_key}\naws_secret_access_key = {key.secret_key}\n"
    )
    file.chmod(0o600)
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(out):
        try:
            code = main(
                ["quota", *arguments, "--admin", server.admin_address, "--credentials", str(file)]
            )
        except SystemExit as ended:
            code = ended.code
    server.run(server.database.router("us-east-1").catalog.catch_up())
    return code, out.getvalue()


class Team:
    def __init__(self, server):
        self.server, self.prefix = server, f"t{uuid.uuid4().hex[:6]}-"
        tables = f"arn:aws:dynamodb:*:*:table/{self.prefix}*"
        allowed = {"Effect": "Allow", "Action": "dynamodb:*", "Resource": tables}
        self.key = server.new_user(self.prefix, allowed)
        self.db = server.client("dynamodb", self.key)

    def limit(self, *flags):
        code, text = quota(self.server, "set", self.prefix, *flags)
        assert code == 0, text
        return text

    def create(self, name, **members):
        self.db.create_table(**create_request(self.prefix + name, "S", **members))
        self.db.get_waiter("table_exists").wait(
            TableName=self.prefix + name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 600}
        )
        return self.prefix + name

    def used(self):
        text = quota(self.server, "list", self.prefix, "--json")[1]
        return json.loads(text)["quotas"][-1]["used"]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running_past(
        tmp_path_factory.mktemp("quotas"), "--throughput", "enforce", days=0
    ) as found:
        found.reach_the_present()
        yield found


@pytest.fixture
def red(server):
    return Team(server)


@pytest.fixture
def blue(server):
    return Team(server)


def test_a_team_gets_its_tables_and_units_and_no_more(red, blue):
    red.limit("--tables", "2", "--write-units", "100")
    first = red.create("one", **provisioned(60))
    assert refused(red.create, "two", **provisioned(41)).endswith(
        f"The quota write_units of the tables that begin with {red.prefix} is 100. "
        f"An operator can raise it with `quorate quota set {red.prefix} --write-units`."
    )
    red.create("two", **provisioned(40))
    assert refused(red.db.update_table, TableName=first, **provisioned(61)).startswith(LIMIT)
    red.limit("--write-units", "none")
    assert refused(red.create, "three").startswith(
        f"{LIMIT}: Subscriber limit exceeded: There is a limit of 2 "
    )
    for name in ("one", "two", "three"):
        blue.create(name, **provisioned(1_000))
    red.db.delete_table(TableName=first)
    wait_until(lambda: red.used()["tables"] == 1, 30, "the deletion", 0.05)
    red.create("three")


def test_a_team_cannot_lift_or_see_quotas(server, red):
    red.limit("--tables", "1")
    everything = server.new_user(
        "all-tables", {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}
    )
    for order, action in (
        ("set --tables=9", "SetQuota"),
        ("remove", "RemoveQuota"),
        ("list", "ListQuotas"),
    ):
        for key in (red.key, everything):
            code, text = quota(server, *order.split(), red.prefix, key=key)
            assert (code, f"quorate:{action}" in text) == (1, True), text
    red.create("one")
    assert refused(red.create, "two").startswith(LIMIT)
    operator = server.new_user(
        "operator", {"Effect": "Allow", "Action": "quorate:RemoveQuota", "Resource": "*"}
    )
    assert quota(server, "remove", red.prefix, key=operator)[0] == 0
    red.create("two")


@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        (("set", "a-"), 2, "at least one quota"),
        (("set", "", "--tables=1"), 2, "it is empty"),
        (("set", "a-*", "--tables=1"), 1, "without `*`"),
        (("set", "a-", "--tables=0"), 2, "--tables"),
        (("set", "a-", "--tables=10001"), 2, "--tables"),
        (("set", "z-", "--tables=10000"), 0, "10,000"),
        (("set", "a-", "--bytes=3h"), 2, "units"),
        (("remove", "a-"), 1, "no quota is set"),
    ],
)
def test_what_the_command_takes(server, arguments, code, text):
    ran = quota(server, *arguments)
    assert (ran[0], text in ran[1]) == (code, True), ran


def test_concurrent_requests_cannot_pass_a_quota_together(red):
    names = [red.create(f"old{n}", **provisioned(1)) for n in range(6)]
    red.limit("--tables", "12", "--write-units", "38")

    def ask(number):
        try:
            if number % 2:
                red.db.update_table(TableName=names[number // 2], **provisioned(11))
            else:
                red.create(f"new{number}", **provisioned(10))
        except ClientError as error:
            return error.response["Error"]["Code"]
        return "done"

    with ThreadPoolExecutor(12) as pool:
        assert sorted(pool.map(ask, range(12))) == [LIMIT] * 9 + ["done"] * 3
    assert red.used()["write_units"] == 36


def test_on_demand_is_no_way_around_units(server, red, blue):
    ours, theirs = red.create("old"), blue.create("old")

    def flood(team, name):
        for _ in range(12):  # 4 times the quota in all
            team.db.put_item(TableName=name, Item=KEY | {"v": {"S": "x" * 30_000}})

    flood(red, ours)
    red.limit("--write-units", "90", "--table-write-units", "50")

    def refusal():
        try:
            flood(red, ours)
        except ClientError as error:
            return str(error)
        return ""

    # Until the router knows the quota, the floods can also exceed what one partition takes.
    ceiling = re.compile(r"\(RequestLimitExceeded\).*quorate quota")
    wait_until(lambda: ceiling.search(refusal()), 20, "the ceiling", 0)
    flood(blue, theirs)
    assert refused(red.create, "new").startswith(LIMIT)
    new = red.create("new", OnDemandThroughput={"MaxWriteRequestUnits": 40})
    for members in (
        {"OnDemandThroughput": {"MaxWriteRequestUnits": -1}},
        {"OnDemandThroughput": {"MaxWriteRequestUnits": 41}},
        {"WarmThroughput": {"WriteUnitsPerSecond": 4_001}},
        provisioned(41),
    ):
        assert refused(red.db.update_table, TableName=new, **members).startswith(LIMIT)
    assert "write_units is above its quota" in red.limit("--write-units", "60")
    red.db.update_table(TableName=new, OnDemandThroughput={"MaxWriteRequestUnits": 39})
    assert quota(server, "remove", red.prefix)[0] == 0
    # A flood takes 360 of the partition's 1,000 units a second. Quicker attempts would use them up for one another.
    wait_until(lambda: not refusal(), 20, "the lifted ceiling", 1)


def test_at_its_bytes_a_team_can_only_read_and_delete(server, red, blue):
    ours, theirs = red.create("items"), blue.create("items")
    db, item = red.db, KEY | {"v": {"S": "x" * 96}}  # 100 bytes
    other = {"pk": {"S": "b"}}
    put = {"Put": {"TableName": ours, "Item": item}}
    db.transact_write_items(TransactItems=[put], ClientRequestToken="before")
    red.limit("--bytes", "101")
    db.put_item(TableName=ours, Item=item)
    assert "only reads and deletions" in red.limit("--bytes", "100")

    setting = {"UpdateExpression": "SET w = v"}
    batch = [{"DeleteRequest": {"Key": KEY}}, {"PutRequest": {"Item": other}}]
    insert = f"""INSERT INTO "{ours}" VALUE {{'pk': 'b'}}"""
    for text in (
        refused(db.put_item, TableName=ours, Item=other),
        refused(db.update_item, TableName=ours, Key=KEY, **setting),
        refused(db.update_item, TableName=ours, Key=other),
        refused(
            db.update_item, TableName=ours, Key=KEY, AttributeUpdates={"w": {"Value": {"N": "1"}}}
        ),
        refused(db.batch_write_item, RequestItems={ours: batch}),
        refused(db.execute_statement, Statement=insert),
        refused(db.execute_statement, Statement=f"""UPDATE "{ours}" SET w = 1 WHERE pk = 'a'"""),
    ):
        assert text.startswith(FULL)
        assert f"`quorate quota set {red.prefix} --bytes`" in text
    assert "[ItemCollectionSizeLimitExceeded]" in refused(
        db.transact_write_items, TransactItems=[put]
    )
    assert "[ItemCollectionSizeLimitExceeded]" in refused(
        db.execute_transaction, TransactStatements=[{"Statement": insert}]
    )
    answer = db.batch_execute_statement(Statements=[{"Statement": insert}])
    assert answer["Responses"][0]["Error"]["Code"] == "ItemCollectionSizeLimitExceeded"
    db.transact_write_items(
        TransactItems=[put], ClientRequestToken="before"
    )  # it was done, and says so
    assert refused(red.create, "more").startswith(LIMIT)
    for mode in ("legacy", "standard"):
        retrying = server.client("dynamodb", red.key, retries={"mode": mode})
        with pytest.raises(ClientError) as error:
            retrying.put_item(TableName=ours, Item=other)
        assert error.value.response["ResponseMetadata"]["RetryAttempts"] == 0
    assert db.scan(TableName=ours, ConsistentRead=True)["Items"] == [item]
    blue.db.put_item(TableName=theirs, Item=item)

    db.delete_item(TableName=ours, Key=other)
    db.batch_write_item(RequestItems={ours: [{"DeleteRequest": {"Key": other}}]})
    db.transact_write_items(TransactItems=[{"Delete": {"TableName": ours, "Key": other}}])
    db.execute_statement(Statement=f"""UPDATE "{ours}" REMOVE w WHERE pk = 'a'""")
    db.update_item(TableName=ours, Key=KEY, UpdateExpression="REMOVE v")

    def measured():
        server.run(server.admin.reconcile_now())
        server.run(server.database.router("us-east-1").catalog.catch_up())

    measured()
    db.put_item(TableName=ours, Item=item)
    measured()
    assert refused(db.put_item, TableName=ours, Item=other).startswith(FULL)
    red.limit("--bytes", "1KiB")
    db.put_item(TableName=ours, Item=other)


def test_a_table_runs_with_50_000_write_units(server, blue):
    root = server.client("dynamodb")
    few = {"Tags": [{"Key": "quorate:partitions", "Value": "2"}]}
    assert "quorate quota set --table-write-units" in refused(
        blue.create, "large", **provisioned(50_000)
    )
    assert quota(server, "set", "--table-write-units", "50000")[0] == 0
    assert root.describe_limits()["TableMaxWriteCapacityUnits"] == 50_000
    assert refused(blue.create, "large", **provisioned(50_001)).startswith(LIMIT)
    names = [
        blue.create("large", **provisioned(50_000)),
        blue.create("capped", OnDemandThroughput={"MaxWriteRequestUnits": 50_000}, **few),
        blue.create("warm", WarmThroughput={"WriteUnitsPerSecond": 50_000}, **few),
    ]
    assert quota(server, "remove")[0] == 0
    assert root.describe_limits()["TableMaxWriteCapacityUnits"] == 40_000
    for name in names:
        blue.db.put_item(TableName=name, Item=KEY)
        assert blue.db.get_item(TableName=name, Key=KEY, ConsistentRead=True)["Item"] == KEY
    entry = server.database.router("us-east-1").services.tables.get(names[0])
    assert (entry.usage.writes.limit, len(entry.partitions.groups)) == (50_000, 50)
