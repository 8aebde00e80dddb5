"""`quorate apply` sets, changes and takes back each setting. What it has done is read with boto3."""

import json

import pytest
import yaml

from tests.local.applying.templates import (
    PROVISIONED,
    expiry,
    index,
    policy,
    properties,
    scaling,
    table,
    tags,
    template,
    vector_index,
)

ORDERS = {"TableName": "orders"}
DYNAMODB = {"ServiceNamespace": "dynamodb"}


def described(client):
    return client.describe_table(**ORDERS)["Table"]


def index_names(client, kind="GlobalSecondaryIndexes"):
    return sorted(each["IndexName"] for each in described(client).get(kind, ()))


def user_tags(client, arn):
    listed = client.list_tags_of_resource(ResourceArn=arn)["Tags"]
    return {it["Key"]: it["Value"] for it in listed if not it["Key"].startswith("quorate:")}


def policy_action(client, arn):
    try:
        statement = json.loads(client.get_resource_policy(ResourceArn=arn)["Policy"])["Statement"][
            0
        ]
    except client.exceptions.PolicyNotFoundException:
        return None
    assert statement["Principal"] == {"AWS": "arn:aws:iam::123456789012:root"}
    return statement["Action"]


def settings(client):
    found = described(client)
    stream = found["LatestStreamArn"] if "StreamSpecification" in found else None
    backups = client.describe_continuous_backups(**ORDERS)["ContinuousBackupsDescription"]
    insights = client.describe_contributor_insights(**ORDERS)
    values = {
        "view": found.get("StreamSpecification", {}).get("StreamViewType"),
        "key": found.get("SSEDescription", {}).get("KMSMasterKeyArn"),
        "protected": found["DeletionProtectionEnabled"],
        "infrequent": "INFREQUENT" in str(found.get("TableClassSummary")),
        "limits": found.get("OnDemandThroughput"),
        "expiry": client.describe_time_to_live(**ORDERS)["TimeToLiveDescription"].get(
            "AttributeName"
        ),
        "days": backups["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays"),
        "insights": insights["ContributorInsightsStatus"] == "ENABLED",
        "tags": user_tags(client, found["TableArn"]),
        "policy": policy_action(client, found["TableArn"]),
        "stream tags": stream and user_tags(client, stream),
        "stream policy": stream and policy_action(client, stream),
    }
    return {name: value for name, value in values.items() if value}


def everything(key, view="NEW_IMAGE", attribute="until", days=35, action="dynamodb:GetItem"):
    """A template with every setting, and what `settings` then finds."""
    stream = {"ResourcePolicy": policy("dynamodb:GetRecords"), "Tags": tags(kind="changes")}
    written = template(
        StreamSpecification={"StreamViewType": view, **stream},
        SSESpecification={"SSEEnabled": True, "SSEType": "KMS", "KMSMasterKeyId": key},
        DeletionProtectionEnabled=True,
        TableClass="STANDARD_INFREQUENT_ACCESS",
        OnDemandThroughput={"MaxReadRequestUnits": days},
        PointInTimeRecoverySpecification={
            "PointInTimeRecoveryEnabled": True,
            "RecoveryPeriodInDays": days,
        },
        ContributorInsightsSpecification={"Enabled": True},
        Tags=tags(**{attribute: view}),
        ResourcePolicy=policy(action, {"Fn::GetAtt": ["Orders", "Arn"]}),
        **expiry(attribute),
    )
    return written, {
        "view": view,
        "key": key,
        "protected": True,
        "infrequent": True,
        "limits": {"MaxReadRequestUnits": days},
        "expiry": attribute,
        "days": days,
        "insights": True,
        "tags": {attribute: view},
        "policy": action,
        "stream tags": {"kind": "changes"},
        "stream policy": "dynamodb:GetRecords",
    }


def new_key(db):
    return db.kms_client().create_key()["KeyMetadata"]["Arn"]


def test_every_setting_is_set_changed_and_taken_back(db, client, apply, converge):
    first = everything(new_key(db))
    second = everything(new_key(db), "KEYS_ONLY", "ends", 7, "dynamodb:Query")
    for written, expected in (first, second, (template(), {}), first):
        plan = apply(written)
        assert (plan.code, plan.sent) == (3, []), plan
        done = converge(written, "--accept-loss=orders")
        assert settings(client) == expected
        # What was done is what the plan has said.
        steps = [
            it[4:].partition(". LOSES")[0] for it in plan.out.splitlines() if it.startswith("  - ")
        ]
        assert steps == [it[10:] for it in done.out.splitlines() if it.startswith("  orders: ")]
        assert apply(written).code == 0
    assert f"orders: its stream is {described(client)['LatestStreamArn']}\n" in done.out


def test_templates_in_yaml_and_of_sam(db, client, converge):
    written, expected = everything(new_key(db))
    simple = {
        "Type": "AWS::Serverless::SimpleTable",
        "Properties": {"Tags": {"team": "shop", "empty": None}},
    }
    written["Resources"]["Simple"] = simple
    written["Globals"] = {"SimpleTable": {"SSESpecification": {"SSEEnabled": True}}}
    converge(yaml.safe_dump(written))
    found = client.describe_table(TableName="Simple")["Table"]
    assert (settings(client), found["SSEDescription"]["SSEType"]) == (expected, "KMS")
    assert user_tags(client, found["TableArn"]) == {"team": "shop", "empty": ""}


class Killed(BaseException):
    """Ends a run as `kill -9` does: nothing in the command catches it."""


def kill_after_the_first_change(_operation, send):
    send()
    raise Killed


def test_a_run_that_is_killed_after_each_step_takes_each_step_once(db, client, apply, converge):
    written, expected = everything(new_key(db))
    written["Resources"]["Orders"]["Properties"] |= properties(index("one"), index("two"))
    converge(template(index("one", projection="KEYS_ONLY"), index("old"), **PROVISIONED))
    steps = apply(written).out.count("\n  - ")
    for _ in range(steps):
        with pytest.raises(Killed):
            apply(written, "--yes", "--accept-loss=orders", around=kill_after_the_first_change)
    assert apply(written, "--yes").sent == []
    assert (steps, settings(client), index_names(client)) == (19, expected, ["one", "two"])


@pytest.mark.parametrize("steps", [1, 4, 8])
def test_what_a_killed_run_has_set_is_taken_back_by_another_template(
    db, client, apply, converge, steps
):
    converge(template())
    written, _ = everything(new_key(db))
    for _ in range(steps):
        with pytest.raises(Killed):
            apply(written, "--yes", around=kill_after_the_first_change)
    converge(template(), "--accept-loss=orders")
    assert settings(client) == {}


def test_requests_may_arrive_twice(db, client, converge):
    def twice(_operation, send):
        send()
        return send()

    written, expected = everything(new_key(db))
    converge(template(index("old")), around=twice)
    converge(written, around=twice)
    assert (settings(client), index_names(client)) == (expected, [])


def test_what_no_template_has_set_stays_until_it_is_pruned(db, client, apply, converge):
    written, expected = everything(new_key(db))
    written["Resources"]["Orders"]["Properties"] |= properties(index("own"))
    converge(written)
    client.untag_resource(ResourceArn=described(client)["TableArn"], TagKeys=["quorate:applied"])
    plan = apply(template())
    assert (plan.code, "note: the index own is in no template, and stays" in plan.out) == (0, True)
    assert converge(template()).sent == ["TagResource"]
    assert (settings(client), index_names(client)) == (expected, ["own"])
    converge(template(), "--prune", "--accept-loss=orders")
    assert (settings(client), index_names(client)) == ({}, [])


def test_drift_is_found_and_mended_unless_it_is_left_out(client, apply, converge):
    written = template(DeletionProtectionEnabled=True)
    converge(written)
    client.update_table(**ORDERS, DeletionProtectionEnabled=False)
    assert apply(written).code == 3
    assert apply(written, "--leave-out=deletion-protection").code == 0
    converge(written)
    # A run that leaves a setting out does not forget that a template has set it.
    assert converge(template(), "--leave-out=deletion-protection").sent == []
    assert settings(client) == {"protected": True}
    converge(template(), "--accept-loss=orders")
    assert settings(client) == {}


def test_indexes_change_one_after_another_and_hold_the_items(client, converge):
    converge(template(index("stays"), index("changes", projection="KEYS_ONLY"), index("goes")))
    item = {name: {"S": "x"} for name in ("pk", "stays", "changes", "goes", "one", "two")}
    client.put_item(**ORDERS, Item=item)
    indexes = map(index, ("stays", "changes", "one", "two"))
    converge(template(*indexes, VectorIndexes=[vector_index("near")]), "--accept-loss=orders")
    assert index_names(client) == ["changes", "one", "stays", "two"]
    for name in index_names(client):
        assert client.scan(**ORDERS, IndexName=name)["Items"] == [item]
    # Both indexes must go before their attribute can have another type, and so with dimensions.
    both = index("one", "shared"), index("two", "shared")
    converge(
        template(*both, VectorIndexes=[vector_index("near"), vector_index("far")]),
        "--accept-loss=orders",
    )
    vectors = [vector_index("near", 3), vector_index("far", 3)]
    converge(template(*both, numbers=["shared"], VectorIndexes=vectors), "--accept-loss=orders")
    found = described(client)
    assert {"AttributeName": "shared", "AttributeType": "N"} in found["AttributeDefinitions"]
    assert [each["Dimensions"] for each in found["VectorIndexes"]] == [3, 3]
    converge(template(index("one", "shared"), numbers=["shared"], **PROVISIONED))
    assert (index_names(client), index_names(client, "VectorIndexes")) == (["one"], [])


def test_throughput_of_the_table_and_its_indexes(client, converge):
    def reads():
        parts = (found := described(client), *found["GlobalSecondaryIndexes"])
        return [each["ProvisionedThroughput"]["ReadCapacityUnits"] for each in parts]

    limits = {"OnDemandThroughput": {"MaxWriteRequestUnits": 9}}
    warm = {"WarmThroughput": {"ReadUnitsPerSecond": 13_000}}
    converge(template(index("one"), **PROVISIONED))
    more = {"ProvisionedThroughput": {"ReadCapacityUnits": 8, "WriteCapacityUnits": 2}}
    converge(template(index("one", **more), **PROVISIONED))
    assert reads() == [5, 8]
    converge(template(index("one", **limits, **warm), **warm))
    found = described(client)
    assert found["GlobalSecondaryIndexes"][0]["OnDemandThroughput"] == limits["OnDemandThroughput"]
    for part in (found, *found["GlobalSecondaryIndexes"]):
        assert part["WarmThroughput"]["ReadUnitsPerSecond"] == 13_000
    converge(template(index("one"), index("two"), **PROVISIONED | more))
    assert reads() == [8, 5, 5]


def test_auto_scaling_owns_its_units_and_ends_with_its_resources(
    db, client, scaler, apply, converge
):
    def targets():
        listed = scaler.describe_scalable_targets(**DYNAMODB)["ScalableTargets"]
        return [
            (it["MinCapacity"], it["MaxCapacity"], any(it["SuspendedState"].values()))
            for it in listed
        ]

    def policies():
        return [
            it["PolicyName"]
            for it in scaler.describe_scaling_policies(**DYNAMODB)["ScalingPolicies"]
        ]

    def reads():
        return described(client)["ProvisionedThroughput"]["ReadCapacityUnits"]

    action = {
        "ScheduledActionName": "up",
        "Schedule": "rate(1 hour)",
        "ScalableTargetAction": {"MinCapacity": 20},
    }
    timed = action | {"Timezone": "Europe/Berlin", "StartTime": "2090-01-01T00:00:00Z"}
    suspended = {"DynamicScalingInSuspended": True}
    converge(
        template(
            **PROVISIONED, resources=scaling(ScheduledActions=[timed], SuspendedState=suspended)
        )
    )
    assert (targets(), policies()) == ([(5, 50, True)], ["reads"])
    written = template(
        **PROVISIONED, resources=scaling(6, 60, policy="other", ScheduledActions=[action])
    )
    converge(written)
    assert policies() == ["other"]
    db.clock.advance(3700)
    assert (targets(), reads()) == ([(20, 60, False)], 20)
    assert apply(written).code == 0
    assert converge(template(**PROVISIONED), "--leave-out=auto-scaling").sent == []
    converge(template(**PROVISIONED))
    assert (targets(), policies(), reads()) == ([], [], 5)
    converge(written, "--stack=shop")
    converge({"Resources": {"Other": table(name="other")}}, "--stack=shop", "--delete=orders")
    assert targets() == []


def test_keys_by_alias_and_keys_that_cannot_be_used(db, client, apply, converge):
    def with_key(key, *indexes):
        named = {"KMSMasterKeyId": key} if key else {}
        alias = {"AliasName": "alias/shop", "TargetKeyId": {"Ref": "Key"}}
        resources = {
            "Key": {"Type": "AWS::KMS::Key"},
            "Alias": {"Type": "AWS::KMS::Alias", "Properties": alias},
        }
        return template(
            *indexes, SSESpecification={"SSEEnabled": True, **named}, resources=resources
        )

    own, kms, arn = {"Fn::GetAtt": "Key.Arn"}, db.kms_client(), new_key(db)
    refused = apply(with_key(own), "--yes")
    assert (refused.code, refused.sent) == (1, [])
    assert "the cluster's KMS has no key alias/shop" in refused.out
    converge(with_key(None))
    assert kms.describe_key(KeyId=settings(client)["key"])["KeyMetadata"]["KeyManager"] == "AWS"
    kms.create_alias(AliasName="alias/shop", TargetKeyId=arn)
    converge(with_key(own))
    assert settings(client) == {"key": arn}
    kms.disable_key(KeyId=arn)
    db.clock.advance(3600)
    assert "note: the table is locked" in apply(with_key(own)).out
    refused = apply(with_key(own, index("one")), "--yes")
    assert (refused.code, refused.sent) == (1, [])
    assert f"BLOCKED: the table is locked: its key {arn} cannot be used" in refused.out
