"""`quorate apply` ends no protection without consent, and exits with 0 only if it has read everything."""

import time

import pytest

from tests.local.applying.templates import expiry, policy, template

ITEM = {"pk": {"S": "a"}, "until": {"N": "1"}}
ALLOWING = policy("dynamodb:GetItem")
ALLOW = ALLOWING["PolicyDocument"]["Statement"][0]
DENY = ALLOW | {"Effect": "Deny", "Action": "dynamodb:Query"}
DENYING = {"PolicyDocument": {"Version": "2012-10-17", "Statement": [ALLOW, DENY]}}
OWN_KEY = {"SSESpecification": {"SSEEnabled": True, "KMSMasterKeyId": "alias/own"}}


@pytest.fixture(autouse=True)
def own_key(db):
    kms = db.kms_client()
    kms.create_alias(AliasName="alias/own", TargetKeyId=kms.create_key()["KeyMetadata"]["Arn"])


@pytest.mark.parametrize(
    ("before", "after", "operation"),
    [
        ({"DeletionProtectionEnabled": True}, {}, "UpdateTable"),
        (OWN_KEY, {}, "UpdateTable"),
        (OWN_KEY, {"SSESpecification": {"SSEEnabled": True}}, "UpdateTable"),
        ({"ResourcePolicy": DENYING}, {}, "DeleteResourcePolicy"),
        ({"ResourcePolicy": DENYING}, {"ResourcePolicy": ALLOWING}, "PutResourcePolicy"),
        ({"StreamSpecification": {"StreamViewType": "KEYS_ONLY"}}, {}, "UpdateTable"),
        ({}, expiry("until"), "UpdateTimeToLive"),
    ],
)
def test_a_loss_needs_its_flag(client, apply, converge, before, after, operation):
    converge(template(**before))
    client.put_item(TableName="orders", Item=ITEM)
    refused = apply(template(**after), "--yes")
    assert (refused.code, refused.sent) == (1, [])
    assert refused.err.endswith("give --accept-loss orders\n")
    assert operation in converge(template(**after), "--accept-loss=orders").sent


def test_time_to_live_says_how_many_items_it_would_take(client, apply, converge):
    converge(template())
    now_s = int(time.time())
    for key, until in (("past", now_s - 3600), ("future", now_s + 10**9), ("ignored", 1)):
        client.put_item(TableName="orders", Item={"pk": {"S": key}, "until": {"N": str(until)}})
    assert "(1 of its 3 items now)" in apply(template(**expiry("until")), "--yes").err


def test_more_protection_and_time_to_live_without_items_need_none(converge):
    converge(template(ResourcePolicy=ALLOWING, SSESpecification={"SSEEnabled": True}))
    more = {"ResourcePolicy": DENYING, "DeletionProtectionEnabled": True}
    assert "UpdateTimeToLive" in converge(template(**more, **OWN_KEY, **expiry("until"))).sent


def test_an_empty_parameter_does_not_create_a_table_without_its_key(apply, converge):
    key = {"SSEEnabled": True, "KMSMasterKeyId": {"Ref": "Key"}}
    written = template(SSESpecification={"Fn::If": ["NoKey", {"Ref": "AWS::NoValue"}, key]}) | {
        "Parameters": {"Key": {"Type": "String", "Default": ""}},
        "Conditions": {"NoKey": {"Fn::Equals": [{"Ref": "Key"}, ""]}},
    }
    refused = apply(written, "--yes", "--parameter=Key=")
    assert (refused.code, refused.sent) == (1, [])
    assert "no encryption, perhaps only because Key is empty" in refused.out
    assert converge(written).sent == ["CreateTable"]


def test_a_mistyped_parameter_is_refused_also_if_a_setting_is_left_out(apply):
    refused = apply(template(), "--yes", "--leave-out=replicas", "--parameter=Stgae=prod")
    assert (refused.code, refused.sent, "takes 'Stgae'" in refused.err) == (1, [], True)


def test_a_stack_that_cannot_be_read_changes_the_exit_code(apply):
    remote = {"TemplateURL": "https://templates.example/data.json"}
    written = template(
        resources={"Data": {"Type": "AWS::CloudFormation::Stack", "Properties": remote}}
    )
    done = apply(written, "--yes")
    assert (done.code, done.sent) == (4, ["CreateTable"])
    assert "except: Data cannot be read" in done.err
    assert (apply(written).code, apply(written, "--only=orders").code) == (4, 0)
