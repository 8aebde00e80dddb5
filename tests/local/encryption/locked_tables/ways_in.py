"""Every way to the items of a table, each as a function that returns what it is told while the table is locked.

A function that needs something from before the key is disabled is a generator. It prepares that, yields, and then
yields the text.
"""

import json
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import grpc
import pytest

from proto.wire.translate import from_members
from quorate import dynamodb_pb2 as messages
from quorate.client import Client
from quorate.dynamodb_pb2_grpc import DynamoDBStub
from quorate.errors import ValidationException
from services.dax.wire.cbor import encode
from tests.local.console import calls as console
from tests.support import vectors
from tests.support.dax import BareClient, DaxRefusal, create_cluster
from tests.support.keyed_tables import ITEM, KEY, STREAM, back_up, create, under
from tests.support.triggers import refusal
from tests.support.waiting import wait_until

TABLE = {"TableName": "items"}
TABLE_ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/items"
KINESIS = "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
SELECT = {"Statement": "SELECT * FROM items WHERE pk = 'one'"}
COPY = {"TargetTableName": "copy", "SSESpecificationOverride": {}}


@dataclass
class World:
    """A server with the table `items`, which has a KMS key, a vector index and point-in-time recovery.

    Attributes:
        client_of: Makes a client of a service.
        kinesis: The requests with records that the stand-in for Kinesis has refused.
        doomed: The tables that are deleted once the key is disabled.
    """

    db: Any
    client: Any
    client_of: Any
    key: str
    buckets: Any
    kinesis: list
    doomed: list = field(default_factory=list)

    def table(self, name, *, is_doomed=False):
        """Create a further table under the same key, with a stream; returns the stream's ARN."""
        self.doomed += [name] * is_doomed
        return create(self.client, name, under(self.key), **STREAM)["LatestStreamArn"]


# --- operations of DynamoDB ---

REQUESTS = {
    "BatchGetItem": {"RequestItems": {"items": {"Keys": [KEY]}}},
    "BatchWriteItem": {"RequestItems": {"items": [{"PutRequest": {"Item": ITEM}}]}},
    "CreateBackup": TABLE | {"BackupName": "late"},
    "DeleteItem": TABLE | {"Key": KEY},
    "EnableKinesisStreamingDestination": TABLE
    | {"StreamArn": "arn:aws:kafka:us-east-1:000000000000:topic/all?snapshot=true"},
    "ExecuteStatement": SELECT,
    "ExecuteTransaction": {"TransactStatements": [SELECT]},
    "ExportTableToPointInTime": {"TableArn": TABLE_ARN, "S3Bucket": "bucket"},
    "GetItem": TABLE | {"Key": KEY},
    "PutItem": TABLE | {"Item": ITEM},
    "Query": TABLE
    | {"KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": {":pk": KEY["pk"]}},
    "RestoreTableToPointInTime": COPY
    | {"SourceTableName": "items", "UseLatestRestorableTime": True},
    "Scan": TABLE,
    "SearchVectors": vectors.search([1, 2]),
    "StartBulkPutItems": TABLE
    | {
        "InputS3Configuration": {"S3Bucket": "bucket", "InputFormat": "DYNAMODB_JSON"},
        "OutputS3Configuration": {"S3Bucket": "bucket", "OutputType": ["ERROR"]},
    },
    "TransactGetItems": {"TransactItems": [{"Get": TABLE | {"Key": KEY}}]},
    "TransactWriteItems": {"TransactItems": [{"Put": TABLE | {"Item": ITEM}}]},
    "UpdateContributorInsights": TABLE | {"ContributorInsightsAction": "ENABLE"},
    "UpdateItem": TABLE | {"Key": KEY},
    "UpdateTable": vectors.addition(vectors.index("another")),
    "UpdateTimeToLive": TABLE
    | {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "until"}},
}


def operation(name, world, **more):
    """Send JSON, because boto3 does not know all operations."""
    headers = {
        "Content-Type": "application/x-amz-json-1.0",
        "X-Amz-Target": f"DynamoDB_20120810.{name}",
    }
    body = json.dumps(REQUESTS.get(name, {}) | more)
    status, _, text = console.send(world.db.endpoint, "POST", "/", headers, body)
    assert (status, b"#ValidationException" in text) == (400, True), text
    return text.decode()


def batch_of_statements(world):
    (answer,) = world.client.batch_execute_statement(Statements=[SELECT])["Responses"]
    return answer["Error"]["Message"]


def restore_of_a_backup(world):
    backup = back_up(world.client, "items")
    yield
    yield operation("RestoreTableFromBackup", world, BackupArn=backup, **COPY)


def import_under_the_key(world):
    table = vectors.table(name="imported", SSESpecification=under(world.key))
    members = {
        "S3BucketSource": {"S3Bucket": "bucket"},
        "InputFormat": "DYNAMODB_JSON",
        "ClientToken": "token",
    }
    return operation("ImportTable", world, TableCreationParameters=table, **members)


def creation_under_the_key(world):
    return operation(
        "CreateTable", world, **vectors.table(name="created", SSESpecification=under(world.key))
    )


# --- streams ---


def _shard(world, name, is_deleted):
    streams, arn = world.client_of("dynamodbstreams"), world.table(name, is_doomed=is_deleted)
    (shard,) = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
    return streams, {"StreamArn": arn, "ShardId": shard["ShardId"]}


def polling(world, *, is_deleted=False):
    streams, shard = _shard(world, f"polled-{is_deleted}", is_deleted)
    iterator = streams.get_shard_iterator(**shard, ShardIteratorType="TRIM_HORIZON")
    yield
    yield refusal(streams.get_records, ShardIterator=iterator["ShardIterator"])


def seeking_a_time(world):
    _, shard = _shard(world, "sought", is_deleted=False)
    yield
    headers = {
        "Content-Type": "application/x-amz-json-1.0",
        "X-Amz-Target": "DynamoDBStreams_20120810.GetShardIterator",
    }
    body = json.dumps(shard | {"ShardIteratorType": "AT_TIMESTAMP", "Timestamp": 1})
    yield console.send(world.db.endpoint, "POST", "/", headers, body)[2].decode()


def following(world, *, is_deleted=False, has_begun=False):
    arn = world.table(f"followed-{is_deleted}-{has_begun}", is_doomed=is_deleted)
    request = messages.FollowStreamRequest(stream_arn=arn)
    with grpc.insecure_channel(world.db.grpc_endpoint) as channel:
        follow = partial(DynamoDBStub(channel).FollowStream, request, timeout=120)
        if has_begun:
            batches = follow()
            assert next(batches).records
        yield
        with pytest.raises(grpc.RpcError) as raised:
            next(batches if has_begun else follow())
    assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    yield raised.value.details()


# --- methods that only gRPC has ---


def pipeline_under_way(world):
    with Client(world.db.grpc_endpoint) as client:
        get = partial(client.get_item, **TABLE, Key={"pk": "one"})
        assert get()["Item"]
        yield
        with pytest.raises(ValidationException) as raised:
            get()
    yield str(raised.value)


def watch_under_way(world):
    arn = world.table("watched")
    with Client(world.db.grpc_endpoint) as client, client.watch(arn) as watch:
        yield
        with pytest.raises(ValidationException) as raised:
            list(watch)
    yield str(raised.value)


def pages(name, world):
    request = from_members(REQUESTS[name], getattr(messages, f"{name}Request"))
    with (
        grpc.insecure_channel(world.db.grpc_endpoint) as channel,
        pytest.raises(grpc.RpcError) as raised,
    ):
        next(getattr(DynamoDBStub(channel), f"{name}Pages")(request, timeout=120))
    return raised.value.details()


# --- triggers ---


def trigger_in_retry(world, *, is_deleted=False, has_failure_destination=False):
    """The batch is in the admin's memory, and its next attempt is due after the key is disabled."""
    name, calls = f"retried-{is_deleted}-{has_failure_destination}", []
    world.table(name, is_doomed=is_deleted)

    def handler(event, _context):
        calls.append(event)
        raise RuntimeError("not yet")

    settings = {"MaximumBatchingWindowInSeconds": 0}
    if has_failure_destination:  # a bucket gets the records themselves
        destination = {"OnFailure": {"Destination": "arn:aws:s3:::failures"}}
        settings |= {"MaximumRecordAgeInSeconds": 600, "DestinationConfig": destination}
    uuid = world.db.triggers.add(name, handler, **settings)
    world.client.put_item(TableName=name, Item=KEY)
    wait_until(lambda: calls, 60, "the first attempt")
    yield
    attempts = len(calls)
    world.db.clock.advance(1000)
    assert len(calls) == attempts
    assert not any((world.buckets / "failures").iterdir())
    describe = partial(world.client_of("lambda").get_event_source_mapping, UUID=uuid)
    yield _once_it_names_the_key(world, lambda: describe()["LastProcessingResult"])


def kinesis_in_retry(world):
    world.table("sent")
    world.client.enable_kinesis_streaming_destination(TableName="sent", StreamArn=KINESIS)
    world.db.triggers.wait(raises=False)
    world.client.put_item(TableName="sent", Item=KEY)
    wait_until(lambda: world.kinesis, 60, "the first attempt")
    yield
    attempts = len(world.kinesis)
    world.db.clock.advance(1000)
    assert len(world.kinesis) == attempts

    def problem():
        answer = world.client.describe_kinesis_streaming_destination(TableName="sent")
        return answer["KinesisDataStreamDestinations"][0].get("DestinationStatusDescription", "")

    yield _once_it_names_the_key(world, problem)


def _once_it_names_the_key(world, look):
    return wait_until(lambda: world.key in (text := look()) and text, 60, "the key's name", 0.05)


# --- DAX ---


def dax(method, world):
    """The first call puts its answer into a cache, if it has one."""
    control, arguments = world.client_of("dax"), DAX_CALLS[method]
    if not (clusters := control.describe_clusters()["Clusters"]):
        create_cluster(control)
        clusters = control.describe_clusters()["Clusters"]
    with closing(BareClient(clusters[0]["ClusterDiscoveryEndpoint"]["Port"])) as client:
        client.call("DefineKeySchema", b"items")
        client.call(method, *arguments)
        yield
        with pytest.raises(DaxRefusal) as raised:
            client.call(method, *arguments)
    yield str(raised.value)


_NO_VALUES = b"\x01"  # the empty attribute list
_PK_IS_ONE = encode([1, [0, [18, "pk"], [17, 0]], ["one"]])
DAX_CALLS = {
    "DefineKeySchema": (b"items",),
    "GetItem": (b"items", b"one", None),
    "BatchGetItem": ({"items": [False, None, [b"one"]]}, None),
    "TransactGetItems": ([b"items"], [b"one"], None, None),
    "Query": (b"items", _PK_IS_ONE, None),
    "Scan": (b"items", None),
    "PutItem": (b"items", b"dax", _NO_VALUES, None),
    "UpdateItem": (b"items", b"dax", None),
    "DeleteItem": (b"items", b"dax", None),
    "BatchWriteItem": ({"items": [b"dax", None]}, None),
    "TransactWriteItems": ([7], [b"items"], [b"dax"], None, None, None, None, None, None),
}


# --- hot keys ---


def heat_map(world):
    def look():
        return console.call(world.db.endpoint, "HeatMap", {"table": "items"})

    def names(found):
        return [each["name"] for each in found["whole"]["keys"]]

    wait_until(
        lambda: console.warm(world.client, "items", "hot") or any(names(look())), 60, "a hot key"
    )
    yield
    found = look()
    assert not any(names(found))
    yield found["key_refusal"]


def report_of_contributors(world):
    world.client.update_contributor_insights(**REQUESTS["UpdateContributorInsights"])
    cloudwatch = world.client_of("cloudwatch")
    rule = cloudwatch.describe_insight_rules()["InsightRules"][0]["Name"]
    yield
    now = world.db.clock.now()
    yield refusal(
        cloudwatch.get_insight_rule_report,
        RuleName=rule,
        StartTime=now - 600,
        EndTime=now,
        Period=60,
    )


WAYS_IN = {
    **{name: partial(operation, name) for name in REQUESTS},
    "BatchExecuteStatement": batch_of_statements,
    "CreateTable": creation_under_the_key,
    "ImportTable": import_under_the_key,
    "RestoreTableFromBackup": restore_of_a_backup,
    "GetRecords": polling,
    "GetRecords of a deleted table": partial(polling, is_deleted=True),
    "GetShardIterator": seeking_a_time,
    "FollowStream": following,
    "FollowStream under way": partial(following, has_begun=True),
    "FollowStream of a deleted table": partial(following, is_deleted=True),
    "Pipeline": pipeline_under_way,
    "Watch": watch_under_way,
    "QueryPages": partial(pages, "Query"),
    "ScanPages": partial(pages, "Scan"),
    "a trigger in retry": trigger_in_retry,
    "a trigger of a deleted table": partial(trigger_in_retry, is_deleted=True),
    "a failure destination": partial(trigger_in_retry, has_failure_destination=True),
    "Kinesis in retry": kinesis_in_retry,
    **{f"DAX {method}": partial(dax, method) for method in DAX_CALLS},
    "the console's heat map": heat_map,
    "GetInsightRuleReport": report_of_contributors,
}
"""By name. The names of DynamoDB's operations, and `DAX` with a method, are compared with the routers' tables."""
