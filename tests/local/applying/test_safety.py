"""`quorate apply` deletes nothing unless asked, says what it leaves out, and fails by name."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from cli.client.choosing import endpoint_of
from cli.client.replicator_state import StateTable
from cli.copying.following.options import Options
from cli.copying.following.replicator import Replicator
from cli.main import main
from tests.local.applying.templates import (
    expiry,
    index,
    properties,
    scaling,
    table,
    tags,
    template,
)
from tests.support.waiting import wait_until

ORDERS = {"TableName": "orders"}
ITEM = {"pk": {"S": "a"}, "sk": {"S": "b"}}
OTHER = {"Resources": {"Other": table(name="other")}}


def names(client):
    return client.list_tables()["TableNames"]


def assert_blocked(result, reason):
    assert (result.code, result.sent) == (1, []), result
    assert reason in result.out + result.err


@pytest.mark.parametrize(
    "change",
    [
        {"key": ("sk", "pk")},
        {"key": ("pk", "sk"), "numbers": ["sk"]},
        {"key": ("pk", "sk"), "LocalSecondaryIndexes": [index("local", "pk", "day")]},
    ],
)
def test_a_table_is_replaced_only_by_name_and_only_once(client, apply, converge, change):
    converge(template(key=("pk", "sk")))
    client.put_item(**ORDERS, Item=ITEM)
    written = template(**change, resources=OTHER["Resources"])
    assert apply(written).code == 3
    assert_blocked(apply(written, "--yes", "--prune"), "--replace orders deletes this one")
    assert converge(template(key=("pk", "sk")), "--replace=orders").sent == []
    assert client.scan(**ORDERS)["Items"] == [ITEM]
    assert "LOSES all its items, about 1" in converge(written, "--replace=orders").out
    assert client.scan(**ORDERS)["Items"] == []


def test_protection_and_retention_count_for_more_than_flags(client, apply, converge):
    converge(template(DeletionProtectionEnabled=True))
    assert_blocked(apply(template(key=["id"]), "--yes", "--replace=orders"), "deletion protection")
    assert_blocked(apply(OTHER, "--yes", "--delete=orders"), "deletion protection")
    retained, replaced = template(), template(key=["id"])
    retained["Resources"]["Orders"]["DeletionPolicy"] = "Retain"
    replaced["Resources"]["Orders"]["UpdateReplacePolicy"] = "Retain"
    converge(retained, "--accept-loss=orders")
    assert_blocked(apply(replaced, "--yes", "--replace=orders"), "its UpdateReplacePolicy forbids")
    assert_blocked(apply(OTHER, "--yes", "--delete=orders"), "its DeletionPolicy, as last applied")


def test_a_table_that_leaves_its_template_stays_until_it_is_named(client, apply, converge):
    client.create_table(**properties(name="foreign"))
    converge(template(), "--stack=shop")
    assert "--delete orders deletes it" in converge(OTHER, "--stack=shop", "--prune").out
    for flags, reason in (
        (["--stack=shop", "--delete=foreign"], "only a table that these stacks have applied"),
        (["--stack=blog", "--adopt=other", "--delete=orders"], "only a table that these stacks"),
        (["--stack=shop", "--delete=other"], "--delete other: the templates still have it"),
        (
            ["--stack=shop", "--replace=orders"],
            "--replace orders: the templates have no such table",
        ),
    ):
        assert_blocked(apply(OTHER, "--yes", *flags), reason)
    remote = {"Type": "AWS::CloudFormation::Stack", "Properties": {"TemplateURL": "s3://b/t.yaml"}}
    unread = {"Resources": OTHER["Resources"] | {"Data": remote}}
    assert_blocked(apply(unread, "--yes", "--stack=shop", "--delete=orders"), "defined in Data")
    converge(OTHER, "--stack=shop", "--delete=orders")
    assert names(client) == ["foreign", "other"]


def test_a_table_of_another_stack_must_be_adopted(client, apply, converge):
    converge(template(index("one")), "--stack=shop")
    assert_blocked(apply(template(), "--yes", "--stack=blog"), "it belongs to the stack shop")
    assert_blocked(apply(template(), "--yes"), "it belongs to the stack shop")
    assert converge(template(), "--stack=blog", "--adopt=orders").sent == ["TagResource"]
    assert apply(template(), "--stack=blog").code == 0


def test_a_table_that_takes_the_place_of_the_planned_one_is_not_deleted(client, apply, converge):
    def exchange(_operation, send):
        send()
        arn = client.describe_table(**ORDERS)["Table"]["TableArn"]
        record = client.list_tags_of_resource(ResourceArn=arn)["Tags"]
        client.delete_table(**ORDERS)
        client.create_table(**properties(), Tags=record)

    converge(template())
    result = apply(OTHER, "--yes", "--delete=orders", around=exchange)
    assert (result.code, result.sent, names(client)) == (1, ["CreateTable"], ["orders", "other"])
    assert "orders: it has changed since the plan" in result.err


def test_a_refusal_stops_one_table_and_all_deletions(client, apply, converge):
    converge({"Resources": {"Old": table(name="old")}})
    statement = {"Effect": "Allow", "Action": "dynamodb:GetItem", "Resource": "*"}
    statement["Principal"] = {"AWS": {"Fn::GetAtt": "Role.Arn"}}
    written = template(
        ResourcePolicy={"PolicyDocument": {"Version": "2012-10-17", "Statement": [statement]}},
        resources=OTHER["Resources"] | {"Role": {"Type": "AWS::IAM::Role"}},
    )
    assert_blocked(apply(written, "--yes"), "give --parameter Role.Arn=VALUE; --leave-out policies")
    role = "--parameter=Role.Arn=arn:aws:iam::123456789012:role/missing"
    result = apply(written, "--yes", "--json", "--delete=old", role)
    assert (result.code, names(client)) == (1, ["old", "orders", "other"])
    assert "Invalid principal in policy document.; --leave-out policies" in result.err
    states = {each["name"]: each["state"] for each in json.loads(result.out)["tables"]}
    assert states == {"orders": "failed", "other": "matches", "old": "failed"}


def test_a_request_without_effect_ends_the_run(apply):
    result = apply(template(), "--yes", around=lambda *_: {})
    assert (result.code, result.sent) == (1, ["CreateTable"] * 3)
    assert "the cluster accepts CreateTable, but the table stays as it was" in result.err


def test_all_that_is_left_out_is_listed_as_text(apply):
    resources = {
        "Queue\x1b[2J": {"Type": "AWS::SQS::Queue"},
        "Never": table(name="never") | {"Condition": "No"},
        **OTHER["Resources"],
    }
    written = template(resources=resources, ImportSourceSpecification={"InputFormat": "CSV"})
    written["Conditions"] = {"No": {"Fn::Equals": [1, 2]}}
    flags = "--leave-out=kinesis", "--only=orders"
    assert apply(written, *flags).out.splitlines() == [
        "Left out:",
        "  properties: Orders.ImportSourceSpecification",
        r"  AWS::SQS::Queue: Queue\u001b[2J",
        "  resources whose Condition is false: Never",
        "  --leave-out: kinesis",
        "  --only: other",
        "",
        "orders (Orders): missing",
        "  - create the table with the keys pk (S), on-demand capacity",
        "",
        "Nothing was changed. --yes carries out the plan.",
    ]
    result = json.loads(apply(written, *flags, "--yes", "--json").out)
    assert result["tables"][0]["arn"] == "arn:aws:dynamodb:us-east-1:123456789012:table/orders"
    assert {"what": "Never", "why": "resources whose Condition is false"} in result["left_out"]


@pytest.mark.parametrize(
    ("written", "reason"),
    [
        (template(DeletionProtectionEnable=True), "did you mean 'DeletionProtectionEnabled'"),
        (template(**expiry("x" * 256)), "BLOCKED: cannot switch time to live on"),
        (
            template(SSESpecification={"SSEEnabled": True, "KMSMasterKeyId": "\ud800"}),
            "no valid text",
        ),
        (template(name="größe", resources=scaling()), "Value 'größe' at 'tableName'"),
        (template(index("x")), "greater than or equal to 3"),
        (template(Tags=tags(**{f"t{it}": "" for it in range(50)})), "its tags leave no room"),
        (template(Tags=tags(**{"quorate:stack": "a"})), "is set by this command alone"),
        (template(**expiry({"Fn::ImportValue": "name"})), "give --parameter name=VALUE"),
        ({"Resources": {"Queue": {"Type": "AWS::SQS::Queue"}}}, "no template with a table"),
        (properties(), "this is no template"),
    ],
)
def test_a_mistake_is_found_before_any_change(apply, written, reason):
    assert_blocked(apply(written, "--yes"), reason)


def test_wrong_flags_and_newer_records_are_refused(client, apply, tmp_path, capsys):
    assert_blocked(apply(template(), "--yes", "--parameter=Env=a"), "no template takes 'Env'")
    client.create_table(**properties(), Tags=tags(**{"quorate:applied": "2 of a later release"}))
    assert_blocked(apply(template(), "--yes"), "has version 2, and this release reads version 1")
    assert main(["apply", str(tmp_path / "template.json"), "--to=aws"]) == 1
    assert "at AWS, tables belong to CloudFormation" in capsys.readouterr().err


def test_a_table_that_a_follower_fills_gets_no_time_to_live(db, client, apply, converge):
    converge(
        {
            "Resources": {
                "Source": table(name="source", StreamSpecification={"StreamViewType": "KEYS_ONLY"})
            }
        }
    )
    stop = threading.Event()
    sides = [endpoint_of(side, db.endpoint, None, None, {}, stop) for side in ("from", "to")]
    replicator = Replicator(*sides, ("source", "orders"), Options(), lambda _: None)
    states = StateTable(sides[1])
    with closing(sides[0]), closing(sides[1]), ThreadPoolExecutor(1) as pool:
        running = pool.submit(replicator.run)
        try:
            wait_until(lambda: (row := states.read("orders")) and row.state.target, 60, "the copy")
            assert_blocked(
                apply(template(**expiry("until")), "--yes"), "give --leave-out time-to-live"
            )
            assert_blocked(
                apply(template(key=["id"]), "--yes", "--replace=orders"), "so it is not deleted"
            )
            converge(template(index("one"), **expiry("until")), "--leave-out=time-to-live")
            states.ask_to_end("orders")
            running.result(60)
        finally:
            stop.set()
    assert (
        "UpdateTimeToLive"
        in converge(template(index("one"), **expiry("until")), "--accept-loss=orders").sent
    )
