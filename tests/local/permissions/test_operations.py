"""Every operation against callers without, with partial and with exactly enough rights."""

import json
import re
from dataclasses import replace

import pytest

from catalog.tables.system_tables import users_tables
from datamodel.api.operations import BY_NAME
from router.access.permissions.rules import RULES
from tests.conformance.tables import PROVISIONED, create_request
from tests.local.database import HERE, INDEX, STREAM, THERE
from tests.local.permissions.harness import (
    ACCOUNT,
    ROOT,
    TABLES,
    allow,
    denial,
    deny,
    document,
    running,
    user,
)
from tests.support import vectors
from tests.support.triggers import http_function

ORDERS, OTHERS, SHARED, LEGACY = (
    TABLES + name for name in ("orders", "others", "shared", "legacy")
)
GLOBAL_ARN = f"arn:aws:dynamodb::{ACCOUNT}:global-table/legacy"
ANY_TARGET = f"arn:aws:application-autoscaling:{HERE}:{ACCOUNT}:scalable-target/*"
TABLE, GLOBAL = {"TableName": "orders"}, {"GlobalTableName": "legacy"}
TAGS = [{"Key": "k", "Value": "v"}]
NAMESPACE = {"ServiceNamespace": "dynamodb"}
PLACE = NAMESPACE | {
    "ResourceId": "table/others",
    "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
}
TRACKING = {
    "TargetValue": 70.0,
    "PredefinedMetricSpecification": {"PredefinedMetricType": "DynamoDBReadCapacityUtilization"},
}
DESTINATION = TABLE | {"StreamArn": f"arn:aws:kinesis:{HERE}:{ACCOUNT}:stream/changes"}
PRECISE = {
    "UpdateKinesisStreamingConfiguration": {"ApproximateCreationDateTimePrecision": "MICROSECOND"}
}
KEY = {"pk": {"S": "a"}}


def item(key="a", table="orders", **more):
    return {"TableName": table, "Key": {"pk": {"S": key}}, **more}


def query(attribute, **more):
    values = {"ExpressionAttributeValues": {":k": {"S": "a"}}}
    return TABLE | values | {"KeyConditionExpression": f"{attribute} = :k", **more}


def policy(resource):
    return document(allow("dynamodb:*", resource, Principal={"AWS": ACCOUNT}))


def there(arn):
    return arn.replace(HERE, THERE)


def row(operation, request, *resources, **more):
    """The operation needs its own action on `resources`, and the actions in `more` on theirs."""
    own = f"dynamodb:{operation}".replace("dynamodb:AutoScaling.", "application-autoscaling:")
    needs = [(own, each) for each in resources]
    needs += [(name if ":" in name else f"dynamodb:{name}", arn) for name, arn in more.items()]
    return operation, request, needs


def statement_rows(text, **needs):
    yield row("ExecuteStatement", {"Statement": text % "x"}, **needs)
    yield row("BatchExecuteStatement", {"Statements": [{"Statement": text % "y"}]}, **needs)
    yield row("ExecuteTransaction", {"TransactStatements": [{"Statement": text % "z"}]}, **needs)


def resource_rows(arn):
    named = {"ResourceArn": arn}
    yield row("TagResource", named | {"Tags": TAGS}, arn)
    yield row("ListTagsOfResource", named, arn)
    yield row("UntagResource", named | {"TagKeys": ["k"]}, arn)
    yield row("PutResourcePolicy", named | {"Policy": policy(arn)}, arn)
    yield row("GetResourcePolicy", named, arn)
    yield row("DeleteResourcePolicy", named, arn)


# In an order in which all succeed. `<Name>` is the last member of this name in an earlier answer.
STREAM_ARN, TARGET = "<StreamArn>", "<ScalableTargetARN>"
BACKUP = "<BackupArn>"
BUCKET, BULK = "arn:aws:s3:::files", "<BulkOperationArn>"
ANY_BULK = f"arn:aws:dynamodb:{HERE}:{ACCOUNT}:bulk-operation/*"
FOR_A_RESTORE = "Scan Query GetItem PutItem UpdateItem DeleteItem BatchWriteItem"
FOR_A_REPLICA = (
    "CreateTable CreateTableReplica Scan Query UpdateItem PutItem GetItem DeleteItem BatchWriteItem"
)
LEAVING = SHARED.replace("shared", "leaving")
ROWS = [
    row("CreateTable", create_request("orders", "S", **INDEX, **STREAM), ORDERS),
    row("CreateTable", create_request("others", "S", **PROVISIONED, Tags=TAGS, ResourcePolicy=policy(OTHERS)),
        OTHERS, TagResource=OTHERS, PutResourcePolicy=OTHERS),
    row("DescribeTable", TABLE, ORDERS),
    row("DescribeTable", {"TableName": ORDERS}, ORDERS),
    row("UpdateTable", TABLE | {"DeletionProtectionEnabled": False}, ORDERS),
    row("UpdateTimeToLive", TABLE | {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "t"}}, ORDERS),
    row("DescribeTimeToLive", TABLE, ORDERS),
    row("UpdateContributorInsights", TABLE | {"IndexName": "byg", "ContributorInsightsAction": "ENABLE"},
        f"{ORDERS}/index/byg"),
    row("DescribeContributorInsights", TABLE, ORDERS),
    row("ListContributorInsights", {}, "*"),
    row("UpdateContinuousBackups",
        TABLE | {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}, ORDERS),
    row("DescribeContinuousBackups", TABLE, ORDERS),
    row("CreateBackup", TABLE | {"BackupName": "first"}, ORDERS),
    row("DescribeBackup", {"BackupArn": BACKUP}, BACKUP),
    row("ListBackups", {}, f"{TABLES}*/backup/*"),
    row("ListBackups", TABLE, f"{ORDERS}/backup/*"),
    row("RestoreTableFromBackup", {"BackupArn": BACKUP, "TargetTableName": "copy"},
        BACKUP, **dict.fromkeys(FOR_A_RESTORE.split(), TABLES + "copy")),
    row("RestoreTableToPointInTime",
        {"SourceTableName": "orders", "TargetTableName": "past", "UseLatestRestorableTime": True},
        ORDERS, **dict.fromkeys(FOR_A_RESTORE.split(), TABLES + "past")),
    row("DeleteBackup", {"BackupArn": BACKUP}, BACKUP),
    row("ExportTableToPointInTime", {"TableArn": ORDERS, "S3Bucket": "files", "S3Prefix": "out"},
        ORDERS, **{"s3:PutObject": f"{BUCKET}/out/AWSDynamoDB/*"}),
    row("DescribeExport", {"ExportArn": "<ExportArn>"}, "<ExportArn>"),
    row("ListExports", {}, TABLES + "*"),
    row("ListExports", {"TableArn": ORDERS}, ORDERS),
    row("ImportTable",
        {"ClientToken": "once", "S3BucketSource": {"S3Bucket": "files", "S3KeyPrefix": "in/"}, "InputFormat": "CSV",
         "TableCreationParameters": create_request("imported", "S")},
        TABLES + "imported", **{"s3:ListBucket": BUCKET, "s3:GetObject": f"{BUCKET}/in/*"}),
    row("DescribeImport", {"ImportArn": "<ImportArn>"}, "<ImportArn>"),
    row("ListImports", {}, "*"),
    row("StartBulkPutItems",
        TABLE | {"InputS3Configuration": {"S3Bucket": "files", "S3KeyPrefix": "in/", "InputFormat": "ION"},
                 "OutputS3Configuration": {"S3Bucket": "files", "OutputType": ["ERROR"]}},
        StartBulkOperation=ANY_BULK, BulkPutItems=ORDERS,
        **{"s3:ListBucket": BUCKET, "s3:GetObject": f"{BUCKET}/in/*",
           "s3:PutObject": f"{BUCKET}/AWSDynamoDB/BulkOperation/*"}),
    row("DescribeBulkOperation", {"BulkOperationArn": BULK}, BULK),
    row("CancelBulkOperation", {"BulkOperationArn": BULK}, BULK),
    row("ListBulkOperations", {}, ANY_BULK),
    row("ListTables", {}, TABLES + "*"),
    row("DescribeLimits", {}, "*"),
    row("DescribeEndpoints", {}),
    row("PutItem", TABLE | {"Item": KEY}, ORDERS),
    row("GetItem", item(), ORDERS),
    row("GetItem", item(table=ORDERS), ORDERS),
    row("UpdateItem", item("b"), ORDERS),
    row("DeleteItem", item(), ORDERS),
    row("Query", query("pk"), ORDERS),
    row("Query", query("g", IndexName="byg"), f"{ORDERS}/index/byg"),
    row("Scan", TABLE, ORDERS),
    row("Scan", TABLE | {"IndexName": "byg"}, f"{ORDERS}/index/byg"),
    row("CreateTable", vectors.table(vectors.index()), f"{TABLES}items"),
    row("SearchVectors", vectors.search([1, 2]), f"{TABLES}items/index/near"),
    row("EnableKinesisStreamingDestination", DESTINATION, ORDERS,
        **{"kinesis:PutRecords": DESTINATION["StreamArn"]}),
    row("DescribeKinesisStreamingDestination", TABLE, ORDERS),
    row("UpdateKinesisStreamingDestination", DESTINATION | PRECISE, ORDERS),
    row("DisableKinesisStreamingDestination", DESTINATION, ORDERS),
    row("BatchGetItem", {"RequestItems": {name: {"Keys": [KEY]} for name in ("orders", OTHERS)}},
        ORDERS, OTHERS),
    row("BatchWriteItem",
        {"RequestItems": {name: [{"PutRequest": {"Item": KEY}}] for name in ("orders", OTHERS)}},
        ORDERS, OTHERS),
    row("TransactGetItems", {"TransactItems": [{"Get": item()}, {"Get": item(table=OTHERS)}]},
        GetItem=ORDERS, **{"dynamodb:GetItem": OTHERS}),
    row("TransactWriteItems",
        {"TransactItems": [
            {"Put": TABLE | {"Item": KEY}},
            {"Delete": item("b")},
            {"Update": item("c", UpdateExpression="REMOVE v")},
            {"ConditionCheck": item("d", OTHERS, ConditionExpression="attribute_not_exists(v)")},
        ]},
        PutItem=ORDERS, DeleteItem=ORDERS, UpdateItem=ORDERS, ConditionCheckItem=OTHERS),
    *statement_rows("INSERT INTO orders VALUE {'pk': '%s'}", PartiQLInsert=ORDERS),
    *statement_rows("SELECT * FROM orders WHERE pk = '%s'", PartiQLSelect=ORDERS),
    *statement_rows("UPDATE orders SET v = 1 WHERE pk = '%s'", PartiQLUpdate=ORDERS),
    row("ExecuteTransaction",
        {"TransactStatements": [
            {"Statement": "EXISTS(SELECT * FROM orders WHERE pk = 'x' AND v = 1)"},
            {"Statement": "DELETE FROM others WHERE pk = 'a'"},
        ]},
        PartiQLSelect=ORDERS, PartiQLDelete=OTHERS),
    *statement_rows("DELETE FROM orders WHERE pk = '%s'", PartiQLDelete=ORDERS),
    row("ExecuteStatement", {"Statement": "SELECT * FROM orders.byg"}, PartiQLSelect=f"{ORDERS}/index/byg"),
    row("ListStreams", {}, f"{TABLES}*/stream/*"),
    row("ListStreams", TABLE, f"{ORDERS}/stream/*"),
    row("DescribeStream", {"StreamArn": STREAM_ARN}, STREAM_ARN),
    row("GetShardIterator", {"StreamArn": STREAM_ARN, "ShardId": "<ShardId>", "ShardIteratorType": "LATEST"},
        STREAM_ARN),
    row("GetRecords", {"ShardIterator": "<ShardIterator>"}, STREAM_ARN),
    *resource_rows(ORDERS),
    *resource_rows(STREAM_ARN),
    row("AutoScaling.RegisterScalableTarget", PLACE | {"MinCapacity": 1, "MaxCapacity": 9, "Tags": {"a": "b"}},
        ANY_TARGET, **{"application-autoscaling:TagResource": ANY_TARGET},
        DescribeTable=OTHERS, UpdateTable=OTHERS),
    row("AutoScaling.PutScalingPolicy",
        PLACE | {"PolicyName": "p", "PolicyType": "TargetTrackingScaling",
                 "TargetTrackingScalingPolicyConfiguration": TRACKING},
        TARGET),
    row("AutoScaling.DeleteScalingPolicy", PLACE | {"PolicyName": "p"}, TARGET),
    row("AutoScaling.PutScheduledAction",
        PLACE | {"ScheduledActionName": "a", "Schedule": "at(2099-01-01T00:00:00)",
                 "ScalableTargetAction": {"MinCapacity": 1}},
        TARGET),
    row("AutoScaling.DeleteScheduledAction", PLACE | {"ScheduledActionName": "a"}, TARGET),
    row("AutoScaling.DescribeScalableTargets", NAMESPACE, "*"),
    row("AutoScaling.DescribeScalingPolicies", NAMESPACE, "*"),
    row("AutoScaling.DescribeScheduledActions", NAMESPACE, "*"),
    row("AutoScaling.DescribeScalingActivities", NAMESPACE, "*"),
    row("AutoScaling.TagResource", {"ResourceARN": TARGET, "Tags": {"k": "v"}}, TARGET),
    row("AutoScaling.UntagResource", {"ResourceARN": TARGET, "TagKeys": ["k"]}, TARGET),
    row("AutoScaling.ListTagsForResource", {"ResourceARN": TARGET}, TARGET),
    row("AutoScaling.DeregisterScalableTarget", PLACE, TARGET),
    row("UpdateTable", {"TableName": "shared", "ReplicaUpdates": [{"Create": {"RegionName": THERE}}]},
        SHARED, **dict.fromkeys(FOR_A_REPLICA.split(), there(SHARED))),
    row("DescribeTableReplicaAutoScaling", {"TableName": "shared"}, SHARED),
    row("UpdateTableReplicaAutoScaling",
        {"TableName": "shared", "ProvisionedWriteCapacityAutoScalingUpdate": {"AutoScalingDisabled": True}},
        SHARED),
    row("UpdateTable", {"TableName": "shared", "ReplicaUpdates": [{"Delete": {"RegionName": THERE}}]},
        SHARED, DeleteTable=there(SHARED), DeleteTableReplica=there(SHARED)),
    row("UpdateTable", {"TableName": "leaving", "ReplicaUpdates": [{"Create": {"RegionName": THERE}}]},
        LEAVING, **dict.fromkeys(FOR_A_REPLICA.split(), there(LEAVING))),
    row("UpdateTable", {"TableName": "leaving", "DisassociationProtectionEnabled": False}, LEAVING),
    row("UpdateTable", {"TableName": "leaving", "ReplicaUpdates": [{"Disassociate": {
        "RegionName": HERE, "DisassociationMode": "WAIT_FOR_REPLICATION"}}]},
        LEAVING, DisassociateTableReplica=LEAVING),
    row("CreateGlobalTable", GLOBAL | {"ReplicationGroup": [{"RegionName": HERE}, {"RegionName": THERE}]},
        GLOBAL_ARN, LEGACY, there(LEGACY)),
    row("ListGlobalTables", {}, "*"),
    row("DescribeGlobalTable", GLOBAL, GLOBAL_ARN),
    row("DescribeGlobalTableSettings", GLOBAL, GLOBAL_ARN),
    row("UpdateGlobalTableSettings", GLOBAL | {"GlobalTableBillingMode": "PAY_PER_REQUEST"},
        GLOBAL_ARN, LEGACY, there(LEGACY)),
    row("UpdateGlobalTable", GLOBAL | {"ReplicaUpdates": [{"Delete": {"RegionName": THERE}}]},
        GLOBAL_ARN, LEGACY, there(LEGACY)),
    row("DeleteTable", TABLE, ORDERS),
]  # fmt: skip


@pytest.fixture(scope="module")
def world():
    def kinesis(request):
        return 200, json.dumps({"Records": [{} for _ in request.get("Records", ())]}).encode()

    with http_function(kinesis) as url, running(f"--trigger-endpoints=kinesis={url}") as found:
        yield found


def test_every_operation_has_a_rule_and_a_row():
    assert set(RULES) == set(BY_NAME) == {operation for operation, _, _ in ROWS}


def test_an_operation_without_a_rule_is_refused_even_to_the_root(world, monkeypatch):
    monkeypatch.delitem(RULES, "ListTables")
    assert "no permission is defined" in denial(world.call(ROOT, "ListTables", {}))


def state(world):
    """Return the rows and items of all tables.

    An admin sets `feed_label`, and with it both versions, some time after a streaming destination has changed.
    """
    return {
        table.name: (
            replace(table, feed_label="", rules_version=0, version=0),
            world.ok("Scan", TableName=table.name, ConsistentRead=True),
        )
        for table in list(users_tables(world.services.catalog.view.tables.values()))
    }


def test_each_operation_needs_exactly_its_permissions(world):
    world.create("shared", **STREAM)
    world.create("leaving", **STREAM)
    for region in (HERE, THERE):
        world.create("legacy", region=region, **STREAM)
    answered = {}
    for written in ROWS:
        text = re.sub(r"<(\w+)>", lambda match: answered[match[1]], json.dumps(written))
        operation, request, needs = json.loads(text)
        world.settle()
        before = state(world)
        assert bool(denial(world.call(user(), operation, request))) == bool(needs), operation
        for action, resource in needs:
            all_else = user(
                {"Effect": "Allow", "NotAction": action, "Resource": "*"},
                {"Effect": "Allow", "Action": action, "NotResource": resource},
            )
            start = f"User: {all_else.arn} is not authorized to perform: {action} on resource: {resource}"
            assert denial(world.call(all_else, operation, request)) == (
                f"{start} because no identity-based policy allows the {action} action"
            )
            assert denial(
                world.call(user(allow(), deny(action, resource)), operation, request)
            ) == (f"{start} with an explicit deny in an identity-based policy")
        assert state(world) == before, operation
        outcome = world.call(
            user(*[allow(*need) for need in needs] or [deny()]), operation, request
        )
        answer = json.dumps(outcome.members)
        is_over = operation == "CancelBulkOperation" and "terminal state" in outcome.message
        assert not outcome.code or is_over, (operation, outcome)
        assert '"Error"' not in answer
        answered.update(re.findall(r'"(\w+)": "([^"]*)"', answer))


@pytest.mark.parametrize("kind", ["Create", "Delete"])
def test_a_witness_needs_its_action_in_its_region(world, kind):
    action, arn = f"dynamodb:{kind}GlobalTableWitness", f"{TABLES}absent".replace(HERE, "us-west-2")
    request = {
        "TableName": "absent",
        "ReplicaUpdates": [{kind: {"RegionName": THERE}}],
        "GlobalTableWitnessUpdates": [{kind: {"RegionName": "us-west-2"}}],
    }
    assert action in denial(world.call(user(allow(), deny(action, arn)), "UpdateTable", request))
    only_that = user(
        allow(action, arn), allow(resource=[f"{TABLES}absent", there(f"{TABLES}absent")])
    )
    assert not denial(world.call(only_that, "UpdateTable", request))
