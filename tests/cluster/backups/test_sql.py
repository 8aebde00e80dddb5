"""`quorate sql` and `quorate parquet` on a real cluster that demands signatures."""

import json
import re
import threading
from base64 import b64decode

import pytest

from cli import main as cli
from runtime.process.key_files import KeyPair
from tests.cluster.harness import running_cluster
from tests.cluster.switching_on import Operator
from tests.conformance.tables import create_request
from tests.integration.cli.analytics.parquet import (
    exact_json,
    items_in,
    random_items,
    require_extra,
)
from tests.support.waiting import wait_until

ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/"
ITEMS = random_items(100, 75)


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    """With the tables `things` of `ITEMS`, `left`, `right` and `empty`; and `keyed`, which has a KMS key."""
    require_extra()
    data = tmp_path_factory.mktemp("sql") / "data"
    with running_cluster(data, "--auth=enforce", "--history-days=0") as cluster:
        operator = Operator(cluster)
        client = operator.dynamodb = operator.client("dynamodb", operator.root)
        operator.kms = operator.client("kms", operator.root)
        operator.kms_key = operator.kms.create_key()["KeyMetadata"]["Arn"]
        tables = {name: {} for name in ("left", "right", "empty")} | {
            "things": {"Tags": [{"Key": "quorate:partitions", "Value": "3"}]},
            "keyed": {
                "SSESpecification": {
                    "Enabled": True,
                    "SSEType": "KMS",
                    "KMSMasterKeyId": operator.kms_key,
                }
            },
        }
        for name, members in tables.items():
            client.create_table(**create_request(name, "S"), **members)
        for name in tables:
            client.get_waiter("table_exists").wait(
                TableName=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 600}
            )
            client.update_continuous_backups(
                TableName=name,
                PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
            )
        for at in range(0, len(ITEMS), 25):
            puts = [{"PutRequest": {"Item": for_boto(each)}} for each in ITEMS[at : at + 25]]
            unwritten = {"things": puts}
            while unwritten:
                unwritten = client.batch_write_item(RequestItems=unwritten)["UnprocessedItems"]
        client.put_item(TableName="keyed", Item={"pk": {"S": "a"}})
        yield operator


def for_boto(item):
    def convert(value):
        match value:
            case {"B": text}:
                return {"B": b64decode(text)}
            case {"BS": texts}:
                return {"BS": [b64decode(each) for each in texts]}
            case {"L": values}:
                return {"L": [convert(each) for each in values]}
            case {"M": members}:
                return {"M": for_boto(members)}
        return value

    return {name: convert(value) for name, value in item.items()}


@pytest.fixture
def quorate(operator, capsys, monkeypatch):
    """Runs a command in this process, so that pyarrow and DuckDB are loaded once."""

    def run(*arguments, key=None, code=0):
        key = key or operator.root
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", key.key_id)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", key.secret)
        monkeypatch.delenv("AWS_SESSION_TOKEN", raising=False)
        found = cli.main([*map(str, arguments), "--data-dir", str(operator.cluster.data_dir)])
        said = capsys.readouterr()
        assert code in (found, None), said
        return said

    return run


def test_the_live_table_and_its_exports_give_the_same_values(operator, quorate, tmp_path):
    quorate("parquet", "things", "--out", tmp_path / "live", "--numbers-as-text")
    assert items_in(tmp_path / "live") == ITEMS
    bucket = operator.cluster.data_dir / "buckets/reports"
    bucket.mkdir(parents=True)
    for name in ("DYNAMODB_JSON", "ION"):
        operator.dynamodb.export_table_to_point_in_time(
            TableArn=f"{ARN}things", S3Bucket="reports", S3Prefix=name, ExportFormat=name
        )
    wait_until(lambda: len(list(bucket.glob("*/*/*/manifest-summary.json"))) == 2, 120, "exports")
    for name in ("DYNAMODB_JSON", "ION"):
        quorate(
            "parquet",
            "--from-export",
            bucket / name,
            "--out",
            tmp_path / name,
            "--numbers-as-text",
            "--unfiltered",
        )
        assert items_in(tmp_path / name) == ITEMS


def test_an_empty_table_has_its_keys(quorate):
    assert quorate("sql", "select count(pk) n from empty", "--csv").out == "n\n0\n"


def test_all_tables_are_of_one_moment_that_can_be_repeated(operator, quorate):
    def write(number):
        item = {"pk": {"S": "n"}, "n": {"N": str(number)}}
        puts = [{"Put": {"TableName": name, "Item": item}} for name in ("left", "right")]
        operator.dynamodb.transact_write_items(TransactItems=puts)
        acknowledged.append(number)

    def keep_writing():
        while not stop.is_set():
            write(acknowledged[-1] + 1)

    acknowledged, stop = [], threading.Event()
    write(0)
    writer = threading.Thread(target=keep_writing)
    writer.start()
    query = 'select l.n as l, r.n as r from "left" l, "right" r'
    try:
        wait_until(lambda: len(acknowledged) > 3, 60, "writes")
        before = acknowledged[-1]
        said = quorate("sql", query, "--json")
    finally:
        stop.set()
        writer.join()
    (row,) = exact_json(said.out)
    assert row["l"] == row["r"] >= before
    # A slow run also prints its progress.
    (moment,) = set(re.findall(r" as of (\S+),", said.err))
    write(-1)
    assert quorate("sql", query, "--json", "--time", moment).out == said.out
    assert exact_json(quorate("sql", query, "--json").out) == [{"l": -1, "r": -1}]
    assert quorate("sql", query, "--time", "2020-01-01T00:00Z", code=1).out == ""


def test_storage_nodes_serve_no_reads(operator, quorate):
    def read_units_s(table):
        partitions = json.loads(quorate("partitions", table, "--json").out)
        return sum(each["read_units_s"] for each in partitions)

    assert quorate("sql", "select count(*) n from things", "--csv").out == "n\n75\n"

    def is_scan_reported():
        operator.dynamodb.scan(TableName="keyed")
        return read_units_s("keyed")

    wait_until(is_scan_reported, 60, "a later read to show", 0.2)
    assert read_units_s("things") == 0


def test_the_caller_must_be_allowed_to_scan_each_table_and_is_audited(operator, quorate, tmp_path):
    iam = operator.client("iam", operator.root)
    iam.create_user(UserName="analyst")
    one_key = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["n"]}}
    statements = [
        {"Action": ["quorate:ChooseMoment", "quorate:ReadItems"], "Resource": "*"},
        {"Action": "dynamodb:Scan", "Resource": f"{ARN}things"},
        {"Action": "dynamodb:Query", "Resource": f"{ARN}left", "Condition": one_key},
    ]
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | x for x in statements]}
    iam.put_user_policy(UserName="analyst", PolicyName="p", PolicyDocument=json.dumps(policy))
    made = iam.create_access_key(UserName="analyst")["AccessKey"]
    key = KeyPair(made["AccessKeyId"], made["SecretAccessKey"])

    def count():
        return quorate("sql", "select count(*) n from things", "--csv", key=key, code=None).out

    wait_until(lambda: count() == "n\n75\n", 60, "the admin to know the key")
    for command in (["sql", 'from things, "left"'], ["parquet", "left", "--out", tmp_path / "o"]):
        said = quorate(*command, key=key, code=1)
        assert (said.out, "dynamodb:Scan" in said.err) == ("", True), said
    assert not list(tmp_path.iterdir())

    def is_audited():
        events = [line for line in quorate("audit", "--json").out.splitlines() if "analyst" in line]
        return any('"ReadItems"' in each and "things" in each for each in events) and any(
            '"ChooseMoment"' in each and "AccessDenied" in each for each in events
        )

    wait_until(is_audited, 60, "the events", 0.5)


def test_a_locked_table_is_refused(operator, quorate, tmp_path):
    assert quorate("sql", "select pk from keyed", "--csv").out == "pk\na\n"
    operator.kms.disable_key(KeyId=operator.kms_key)

    def is_locked():
        table = operator.dynamodb.describe_table(TableName="keyed")["Table"]
        return table["TableStatus"] == "INACCESSIBLE_ENCRYPTION_CREDENTIALS"

    wait_until(is_locked, 60, "the lock")
    for command in (["sql", "from keyed"], ["parquet", "keyed", "--out", tmp_path / "o"]):
        said = quorate(*command, code=1)
        assert (said.out, operator.kms_key in said.err) == ("", True), said
    assert not list(tmp_path.iterdir())
