"""`quorate rewind` and `quorate items` beside resource policies and triggers, and what a rewind advises."""

import re
from contextlib import closing

import pytest

from cli.base.times import TypedTime
from cli.rewinding.report import shown
from tests.local.permissions.harness import ACCOUNT, allow, deny, document
from tests.support.triggers import BOTH_IMAGES, connect, http_function, put, url_function
from tests.support.waiting import wait_until

DELETE_ALL = ("--all-items", "--parallel=1", "--yes")


@pytest.fixture(autouse=True)
def state_home(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


def spoiled(served, **members):
    """Return a table whose item `a` has gone from `old` to `bad`, and a time between."""
    name = served.table(**members)
    put(served.dynamodb, "a", name, v={"S": "old"})
    before_ms = served.past().moment([name]).at_ms
    put(served.dynamodb, "a", name, v={"S": "bad"})
    return name, before_ms


def texts(served, name):
    items = served.dynamodb.scan(TableName=name, ConsistentRead=True)["Items"]
    return [each["v"]["S"] for each in items]


def test_a_resource_policy_denies_and_grants_their_writes(served):
    name, before_ms = spoiled(served)
    arn = served.dynamodb.describe_table(TableName=name)["Table"]["TableArn"]
    on_state = allow("dynamodb:*", "arn:aws:dynamodb:*:*:table/quorate-items-state")
    denied = served.server.new_user("denied-writer", allow())
    granted = served.server.new_user("granted-writer", allow("quorate:*"), on_state)
    user, writes = f"arn:aws:iam::{ACCOUNT}:user", ["dynamodb:PutItem", "dynamodb:DeleteItem"]
    policy = document(
        deny(writes, arn, Principal={"AWS": f"{user}/denied-writer"}),
        allow("dynamodb:*", arn, Principal={"AWS": f"{user}/granted-writer"}),
    )
    served.dynamodb.put_resource_policy(ResourceArn=arn, Policy=policy)
    served.server.run(served.server.admin.catalog.catch_up())
    for words, before, after in (
        (("rewind", name, "--to", shown(before_ms), "--yes"), ["bad"], ["old"]),
        (("items", "delete", name, *DELETE_ALL), ["old"], []),
    ):
        ran = served.quorate(*words, key=denied)
        assert (ran.code, texts(served, name)) == (1, before)
        assert "resource-based policy" in ran.err
        ran = served.quorate(*words, key=granted)
        assert (ran.code, texts(served, name)) == (0, after), ran.err


def test_a_trigger_gets_their_writes(served):
    name, before_ms = spoiled(served, StreamSpecification=BOTH_IMAGES)
    stream = served.dynamodb.describe_table(TableName=name)["Table"]["LatestStreamArn"]
    seen = {}  # by sequence number, since a batch may be delivered again

    def note(event):
        for change in (each["dynamodb"] for each in event["Records"]):
            seen[change["SequenceNumber"]] = change.get("NewImage", {}).get("v")

    assert served.quorate("rewind", name, "--to", shown(before_ms), "--yes").code == 0
    assert served.quorate("items", "delete", name, *DELETE_ALL).code == 0
    trust = {
        "Effect": "Allow",
        "Action": "sts:AssumeRole",
        "Principal": {"Service": "lambda.amazonaws.com"},
    }
    with closing(served.server.client("iam")) as iam:
        iam.create_role(RoleName="functions", AssumeRolePolicyDocument=document(trust))
        reading = document(allow("dynamodb:*", stream), allow("dynamodb:ListStreams"))
        iam.put_role_policy(RoleName="functions", PolicyName="reading", PolicyDocument=reading)
    with http_function(note) as url, closing(served.server.client("lambda")) as functions:
        url_function(functions, url)
        mapping = connect(functions, stream)
        wait_until(lambda: len(seen) >= 4, 60, "the trigger's calls", 0.05)
        functions.delete_event_source_mapping(UUID=mapping)
    assert list(seen.values()) == [{"S": "old"}, {"S": "bad"}, {"S": "old"}, None]


def test_the_advice_to_start_anew_names_the_time_that_an_age_had_meant(served, monkeypatch):
    name, before_ms = spoiled(served)
    until_ms = served.past().moment([name]).at_ms
    put(served.dynamodb, "a", name, v={"S": "later"})
    with monkeypatch.context() as patch:
        times = {"2m ago": TypedTime(before_ms), "1m ago": TypedTime(until_ms)}
        patch.setattr("cli.rewinding.running.read_time", lambda text, _: times[text])
        ran = served.quorate("rewind", name, "--to", "2m ago", "--until", "1m ago", "--yes")
    assert (ran.code, texts(served, name)) == (3, ["later"])
    advised = re.search(r"run it with (.*) and without --until", ran.out)[1].split()
    assert served.quorate("rewind", name, *advised, "--yes").code == 0
    assert texts(served, name) == ["old"]


@pytest.mark.parametrize(
    ("variable", "typed", "rewound"),
    [("42", (), "42"), ("4,2", (), "4,2"), ("42", ("--partition-key", "2"), "2")],
)
def test_a_partition_key_in_a_variable_is_one_key(served, monkeypatch, variable, typed, rewound):
    name, keys = served.table(), ("4", "2", "42", "4,2")
    for key in keys:
        put(served.dynamodb, [key], name, v={"S": key})
    before_ms = served.past().moment([name]).at_ms
    for key in keys:
        put(served.dynamodb, [key], name, v={"S": "bad"})
    monkeypatch.setenv("QUORATE_PARTITION_KEY", variable)
    ran = served.quorate("rewind", name, "--to", shown(before_ms), *typed, "--yes")
    assert (ran.code, sorted(texts(served, name))) == (0, [rewound, "bad", "bad", "bad"])


def test_a_file_of_partition_keys_may_be_powershells(served, tmp_path):
    name, before_ms = spoiled(served)
    (file := tmp_path / "keys.txt").write_bytes("ä\r\na\r\n".encode("utf-16"))
    chosen = ("--partition-keys-from", str(file))
    ran = served.quorate("rewind", name, "--to", shown(before_ms), *chosen, "--yes")
    assert (ran.code, texts(served, name)) == (0, ["old"])
    assert 'under 1 of the partition keys, such as {"pk":{"S":"ä"}}' in ran.out
