"""Every way out of a table's stream has only the keys of erased items, and says why."""

import json
from contextlib import closing

import boto3
import pytest

from proto import dynamodb_pb2 as messages
from proto.dynamodb_pb2_grpc import DynamoDBStub
from tests.conformance.tables import create_request
from tests.local.advice.past import running_past
from tests.local.rewinding.past.served import Served
from tests.local.rewinding.past.test_erase import erased
from tests.local.triggers import test_destinations
from tests.local.triggers.test_destinations import TOPIC, broker, flags, moto  # noqa: F401  # fixtures
from tests.support.keyed_tables import settled
from tests.support.triggers import (
    BOTH_IMAGES,
    connect,
    http_function,
    put,
    url_function,
)

pytestmark = pytest.mark.needs("moto_server")

ERASURE = {"type": "Erasure", "principalId": "quorate"}
SECRET = {"card": {"S": "MARKED"}}
INDEX = {
    "IndexName": "by-card",
    "KeySchema": [{"AttributeName": "card", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
BY_CARD = {"dynamodb": {"OldImage": {"card": {"S": [{"prefix": "MARK"}]}}}}


def erased_and_deleted(records, identity=ERASURE):
    """Check the records of the erasure of `gone`, and of a client's deletion of `kept`."""
    gone, kept = sorted(records, key=lambda each: each["dynamodb"]["Keys"]["pk"]["S"])
    assert (gone["eventName"], gone["userIdentity"]) == ("REMOVE", identity)
    assert gone["dynamodb"]["OldImage"] == gone["dynamodb"]["Keys"] == {"pk": {"S": "gone"}}
    assert gone["dynamodb"]["SizeBytes"] == 2 * len("pkgone")
    assert (kept["dynamodb"]["OldImage"], kept.get("userIdentity")) == (
        {"pk": {"S": "kept"}, **SECRET},
        None,
    )


def test_consumers_that_never_had_an_item_do_not_get_it_from_its_erasure(tmp_path, request):
    settings, endpoint, brokers = map(request.getfixturevalue, ("flags", "moto", "broker"))
    (tmp_path / "buckets/bucket").mkdir(parents=True)
    events, matched = [], []
    with (
        running_past(tmp_path, *settings, f"--buckets={tmp_path}/buckets", days=0) as server,
        http_function(lambda event: events.extend(event["Records"]) or (500, b"")) as failing,
        http_function(lambda event: matched.extend(event["Records"])) as filtered,
        closing(server.client("lambda")) as functions,
        closing(server.client("dynamodbstreams")) as streams,
        closing(
            boto3.client(
                "kinesis",
                "us-east-1",
                endpoint_url=endpoint,
                aws_access_key_id="a",
                aws_secret_access_key="b",
            )
        ) as kinesis,
        closing((served := Served(server)).dynamodb) as client,
        server.channel() as channel,
    ):
        server.reach_the_present()
        definitions = [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "card")]
        client.create_table(
            **create_request(
                "orders", "S", AttributeDefinitions=definitions, GlobalSecondaryIndexes=[INDEX]
            )
        )
        settled(client, "orders")
        put(client, ["gone", "kept"], **SECRET)
        client.update_table(TableName="orders", StreamSpecification=BOTH_IMAGES)
        settled(client, "orders")
        stream = client.describe_table(TableName="orders")["Table"]["LatestStreamArn"]
        role = served.role_for_functions()
        url_function(functions, failing, "failing", Role=role)
        url_function(functions, filtered, "filtered", Role=role)
        to_bucket = {"OnFailure": {"Destination": "arn:aws:s3:::bucket"}}
        connect(
            functions,
            stream,
            "failing",
            MaximumRetryAttempts=0,
            BatchSize=1,
            DestinationConfig=to_bucket,
        )
        connect(
            functions,
            stream,
            "filtered",
            FilterCriteria={"Filters": [{"Pattern": json.dumps(BY_CARD)}]},
        )
        kinesis.create_stream(StreamName="erased", ShardCount=1)
        arn = kinesis.describe_stream(StreamName="erased")["StreamDescription"]["StreamARN"]
        for each in (arn, f"{TOPIC}plain", f"{TOPIC}enveloped?format=debezium"):
            client.enable_kinesis_streaming_destination(TableName="orders", StreamArn=each)
            server.run(server.database.run_triggers())

        erased(served, "orders", "--partition-key=gone", "--max-items=1")
        assert client.scan(TableName="orders", IndexName="by-card")["Count"] == 1
        client.delete_item(TableName="orders", Key={"pk": {"S": "kept"}})
        server.run(server.database.run_triggers())

        erased_and_deleted(events)
        assert [each["dynamodb"]["Keys"] for each in matched] == [{"pk": {"S": "kept"}}]
        reports = [
            json.loads(each.read_text())
            for each in tmp_path.glob("buckets/bucket/aws/**/*T*")
            if each.is_file()
        ]
        erased_and_deleted(json.loads(each["payload"])["Records"][0] for each in reports)
        start = kinesis.get_shard_iterator(
            StreamName="erased", ShardId="shardId-000000000000", ShardIteratorType="TRIM_HORIZON"
        )
        sent = kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]
        erased_and_deleted(json.loads(each["Data"]) for each in sent)
        erased_and_deleted(
            each for (each,) in test_destinations.messages(brokers, "plain", 2).values()
        )
        envelopes = test_destinations.messages(brokers, "enveloped", 4)
        (gone, tombstone), (kept, _) = envelopes['{"pk":"gone"}'], envelopes['{"pk":"kept"}']
        assert (gone["before"], gone["source"]["erased"], tombstone) == ({"pk": "gone"}, True, None)
        assert (kept["before"]["card"], "erased" in kept["source"]) == ("MARKED", False)

        (shard,) = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"]
        start = streams.get_shard_iterator(
            StreamArn=stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )
        records = streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
        erased_and_deleted(records, {"Type": "Erasure", "PrincipalId": "quorate"})
        stub = DynamoDBStub(channel)
        for call in (
            stub.FollowStream(messages.FollowStreamRequest(stream_arn=stream), timeout=30),
            stub.Watch(messages.WatchRequest(stream_arn=stream, start="TRIM_HORIZON"), timeout=30),
        ):
            first = next(record for batch in call for record in batch.records)
            call.cancel()
            assert (first.user_identity.type, "MARKED" in str(first)) == ("Erasure", False)
            assert "gone" in str(first.dynamodb.old_image)
