"""Moves from a strict server that is no Quorate, and what a dry run promises at one that is."""

import pytest

from cli.client.endpoints import Endpoint
from cli.main import main
from tests.local.backups.test_copy_command import own_environment  # noqa: F401 - a fixture
from tests.local.moving.test_marks import proxy_of  # noqa: F401
from tests.local.moving.test_protections import (  # noqa: F401
    ITEM,
    SWITCH,
    allowing,
    denying,
    policy,
    servers,
    sides,
)

# ruff: noqa: F811
BOTH_WAYS = *SWITCH[:-1], "--no-follow"
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}


def test_the_way_back_to_a_strict_server_needs_no_waiver(sides, proxy_of):
    sides.create()
    assert sides.load() == 0
    ends = "--from", proxy_of(sides.old.endpoint, 404), "--to", sides.new.endpoint
    assert main([*BOTH_WAYS, *ends]) == 0
    assert sides.items() == [ITEM]


@pytest.mark.parametrize(
    ("side", "action", "has"),
    [
        ("TO", "UpdateContinuousBackups", "recovery"),
        ("TO", "UpdateTable", "protection"),
        ("TO", "UpdateTable", "stream"),
        ("TO", "UpdateTable", "nothing"),  # the way back needs a stream
        ("TO", "TagResource", "tags"),
        ("TO", "UntagResource", "capacity"),
        ("FROM", "CreateTable", "nothing"),
    ],
)
def test_a_dry_run_fails_for_each_denial_that_stops_the_switch(sides, side, action, has):
    members = {"StreamSpecification": STREAM} if has == "stream" else {}
    arn = sides.create(DeletionProtectionEnabled=has == "protection", **members)["TableArn"]
    if has == "capacity":
        units = {"ReadCapacityUnits": 100, "WriteCapacityUnits": 100}
        sides.source.update_table(
            TableName="orders", BillingMode="PROVISIONED", ProvisionedThroughput=units
        )
    assert sides.load() == 0
    if has == "recovery":
        sides.keep_history(7)
    if has == "tags":
        sides.source.tag_resource(ResourceArn=arn, Tags=[{"Key": "team", "Value": "shop"}])

    def state():
        tags = sides.target.list_tags_of_resource(ResourceArn=arn)["Tags"]
        return sides.table(), sides.recovery(), tags, sides.source.list_tables()["TableNames"]

    words, before = BOTH_WAYS if has == "nothing" else SWITCH, state()
    assert (sides.run(*words, "--dry-run"), state()) == (0, before), sides.err
    denial = policy(Effect="Deny", Action=f"dynamodb:{action}", Resource="*")
    database = sides.new if side == "TO" else sides.old
    sides.sign(side, database.create_user("mover", allowing("dynamodb:*"), denial))
    for more in (["--dry-run"], []):
        assert sides.run(*words, *more) == 1
        assert f"refuses {action}: AccessDeniedException" in sides.err


def test_a_dry_run_does_not_promise_the_policy_of_a_stream_that_is_not_there(sides):
    arn = sides.create(StreamSpecification=STREAM)["LatestStreamArn"]
    sides.old.create_user("mallory")
    denial = denying("mallory", arn, "dynamodb:GetRecords")
    sides.source.put_resource_policy(ResourceArn=arn, Policy=denial)
    assert (sides.load(), sides.run(*SWITCH, "--dry-run")) == (0, 1)
    assert "its stream's resource policy (it is not known" in sides.err
    assert (sides.run(*SWITCH), "Invalid principal" in sides.err) == (1, True)


def test_a_quorate_that_says_it_has_no_backup_store_is_refused_for_recovery(sides, monkeypatch):
    sides.create()
    sides.keep_history(7)
    assert sides.load() == 0
    hello = Endpoint.hello_unless_denied
    monkeypatch.setattr(
        Endpoint, "hello_unless_denied", lambda it: hello(it) | {"has_backups": False}
    )
    for more in (["--dry-run"], []):
        assert sides.run(*SWITCH, *more) == 1
        assert "recovery for 7 days (the target cannot write to a backup store)" in sides.err


def test_a_limit_that_was_raised_after_the_load_stops_the_switch(sides):
    sides.create(OnDemandThroughput={"MaxWriteRequestUnits": 100})
    assert (sides.load(), sides.run(*SWITCH, "--dry-run")) == (0, 0)
    sides.source.update_table(TableName="orders", OnDemandThroughput={"MaxWriteRequestUnits": 101})
    assert (sides.run(*SWITCH, "--dry-run"), sides.run(*SWITCH)) == (1, 1)
    assert "the target has MaxWriteRequestUnits 100" in sides.err
    assert sides.run(*SWITCH, "--leave-out=capacity") == 0
