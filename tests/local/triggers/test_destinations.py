"""Kinesis, SQS and SNS as moto serves them, and Kafka as librdkafka's mock cluster does."""

import json
from base64 import b64decode
from contextlib import closing
from decimal import Decimal

import pytest

from tests.support.servers.s3_servers import Moto, running
from tests.support.triggers import create_table, put, refusal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("moto_server")

TOPIC = "arn:aws:kafka:us-east-1:000000000000:topic/"
MICROSECOND = {"ApproximateCreationDateTimePrecision": "MICROSECOND"}


@pytest.fixture(scope="module")
def moto(tmp_path_factory):
    with running(Moto(tmp_path_factory.mktemp("moto"))) as server:
        yield server.endpoint


@pytest.fixture(scope="module")
def broker():
    from confluent_kafka import Producer

    owner = Producer({"test.mock.num.brokers": 3, "log_level": 0})
    yield ",".join(
        f"{each.host}:{each.port}" for each in owner.list_topics(timeout=30).brokers.values()
    )
    del owner


@pytest.fixture(scope="module")
def flags(moto, broker, tmp_path_factory):
    file = tmp_path_factory.mktemp("kafka") / "kafka.properties"
    file.write_text(
        f"\ufeff# as Notepad saves it\r\nbootstrap.servers = {broker}\r\nmessage.max.bytes=100000\r\n"
    )
    return f"--trigger-endpoints=kinesis={moto},sqs={moto},sns={moto}", f"--kafka-config={file}"


@pytest.fixture
def kinesis(client_of, moto, request):
    """The members that name a new stream as the destination of `orders`, and a function that reads it."""
    service, name = client_of("kinesis", endpoint_url=moto), {"StreamName": request.node.name}
    service.create_stream(**name, ShardCount=1)

    def read():
        start = service.get_shard_iterator(
            **name, ShardId="shardId-000000000000", ShardIteratorType="TRIM_HORIZON"
        )
        return [
            json.loads(each["Data"])
            for each in service.get_records(ShardIterator=start["ShardIterator"])["Records"]
        ]

    return {
        "TableName": "orders",
        "StreamArn": service.describe_stream(**name)["StreamDescription"]["StreamARN"],
    }, read


def messages(broker, topic, count):
    """Return the values of a topic by key, once it has so many."""
    from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

    found, by_key = [], {}
    with closing(
        Consumer({"bootstrap.servers": broker, "group.id": topic, "enable.auto.commit": False})
    ) as consumer:
        partitions = consumer.list_topics(topic, 30).topics[topic].partitions
        consumer.assign([TopicPartition(topic, each, OFFSET_BEGINNING) for each in partitions])
        wait_until(
            lambda: found.extend(consumer.consume(10_000, 0.2)) or len(found) >= count,
            30,
            "messages",
        )
    assert len(found) == count
    for each in found:
        by_key.setdefault(each.key().decode(), []).append(
            json.loads(each.value() or "null", parse_float=Decimal)
        )
    return by_key


def described(db, client):
    db.triggers.wait()
    return client.describe_kinesis_streaming_destination(TableName="orders")[
        "KinesisDataStreamDestinations"
    ]


def test_a_change_beyond_the_streams_limit_arrives_with_smaller_images(db, client, kinesis):
    named, read = kinesis
    create_table(client, stream=None)
    client.enable_kinesis_streaming_destination(**named)
    db.triggers.wait()
    key = {"pk": {"S": "a"}}
    for size in (280_000, 280_001, 330_000):  # Base64 twice makes 1 MiB of 590,000 bytes
        put(client, "a", raw={"B": bytes(size)})
    put(client, "a", text={"S": "\1" * 300_000})  # six bytes each in JSON
    client.delete_item(TableName="orders", Key=key)
    db.triggers.wait()
    records = read()
    assert [(each["eventName"], each.get("truncated")) for each in records] == [
        ("INSERT", None),
        ("MODIFY", None),
        ("MODIFY", ["OldImage"]),
        ("MODIFY", ["OldImage", "NewImage"]),
        ("REMOVE", ["OldImage"]),
    ]
    changes = [each["dynamodb"] for each in records[2:]]
    assert b64decode(b64decode(changes[0]["NewImage"]["raw"]["B"])) == bytes(330_000)
    assert all(each["OldImage"] == each["Keys"] == key for each in changes)
    assert "NewImage" not in changes[1]


def test_kinesis_gets_both_images_whatever_the_tables_stream_is(db, client, kinesis, client_of):
    (named, read), streams = kinesis, client_of("dynamodbstreams")
    create_table(client, stream=None)
    put(client, "a")
    assert client.enable_kinesis_streaming_destination(**named)["DestinationStatus"] == "ENABLING"
    assert described(db, client) == [
        {"StreamArn": named["StreamArn"], "DestinationStatus": "ACTIVE"}
    ]
    assert not streams.list_streams()["Streams"]
    put(client, "a", raw={"L": [{"B": b"\x90"}]})
    client.update_table(
        TableName="orders",
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
    )
    events = []
    db.triggers.add("orders", lambda event, _: events.extend(event["Records"]))
    put(client, "a", n={"N": "1"})
    client.update_table(TableName="orders", StreamSpecification={"StreamEnabled": False})
    db.triggers.wait()
    client.update_kinesis_streaming_destination(
        **named, UpdateKinesisStreamingConfiguration=MICROSECOND
    )
    db.triggers.wait()
    client.delete_item(TableName="orders", Key={"pk": {"S": "a"}})
    client.disable_kinesis_streaming_destination(**named)
    assert described(db, client) == [
        {"StreamArn": named["StreamArn"], "DestinationStatus": "DISABLED", **MICROSECOND}
    ]
    put(client, "b")
    db.clock.advance(1)
    client.enable_kinesis_streaming_destination(**named)
    assert len(described(db, client)) == 1
    put(client, "c")
    db.triggers.wait()
    records = read()
    first, second, third, fourth = (each.pop("dynamodb") for each in records)
    assert len({each.pop("eventID") for each in records}) == 4
    assert records[0] == {
        "awsRegion": "us-east-1",
        "eventName": "MODIFY",
        "userIdentity": None,
        "recordFormat": "application/json",
        "tableName": "orders",
        "eventSource": "aws:dynamodb",
    }
    assert b64decode(b64decode(first["NewImage"]["raw"]["L"][0]["B"])) == b"\x90"
    assert (second["OldImage"], second["NewImage"]) == (first["NewImage"], third["OldImage"])
    assert [len(str(each["ApproximateCreationDateTime"])) for each in (first, third)] == [13, 16]
    assert fourth["Keys"] == {"pk": {"S": "c"}}
    assert [{"NewImage", "OldImage"} & each["dynamodb"].keys() for each in events] == [set()]


def test_the_states_of_a_destination(db, client, stream, kinesis):
    named = kinesis[0]
    unknown = named | {"StreamArn": named["StreamArn"] + "-not"}
    assert described(db, client) == []
    client.enable_kinesis_streaming_destination(**unknown)
    assert described(db, client) == [
        {
            "StreamArn": unknown["StreamArn"],
            "DestinationStatus": "ENABLE_FAILED",
            "DestinationStatusDescription": "User does not have a permission to use kinesis stream",
        }
    ]
    change = {"UpdateKinesisStreamingConfiguration": MICROSECOND}
    assert "No streaming destination" in refusal(
        client.update_kinesis_streaming_destination, **named, **change
    )
    client.enable_kinesis_streaming_destination(
        **named, EnableKinesisStreamingConfiguration=MICROSECOND
    )
    db.triggers.wait()
    assert "must be DISABLED or ENABLE_FAILED" in refusal(
        client.enable_kinesis_streaming_destination, **unknown
    )
    assert "must be ACTIVE" in refusal(client.disable_kinesis_streaming_destination, **unknown)
    assert "not in ACTIVE state" in refusal(
        client.update_kinesis_streaming_destination, **unknown, **change
    )
    assert "already set" in refusal(client.update_kinesis_streaming_destination, **named, **change)
    assert "cannot be null" in refusal(client.update_kinesis_streaming_destination, **named)
    client.delete_table(TableName="orders")
    client.get_waiter("table_not_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
    assert refusal(client.describe_kinesis_streaming_destination, TableName="orders").endswith(
        "Table: orders not found"
    )
    create_table(client)
    assert described(db, client) == []


def test_a_record_beyond_the_limit_is_alike_in_both(db, client, stream, kinesis, broker):
    client.enable_kinesis_streaming_destination(**kinesis[0])
    client.enable_kinesis_streaming_destination(TableName="orders", StreamArn=f"{TOPIC}limit")
    db.triggers.wait()
    put(client, "a", text={"S": "\1" * 300_000})
    put(client, "b")
    db.triggers.wait()
    small, large = sorted(kinesis[1](), key=len)
    assert large["truncated"] == ["NewImage"]
    assert messages(broker, "limit", 2) == {
        '{"pk":{"S":"a"}}': [large],
        '{"pk":{"S":"b"}}': [small],
    }


def test_a_topic_gets_a_snapshot_and_then_changes_in_debeziums_envelope(db, client, broker):
    create_table(client, stream=None, Tags=[{"Key": "quorate:partitions", "Value": "2"}])
    for first in range(0, 1200, 25):
        client.batch_write_item(
            RequestItems={
                "orders": [
                    {"PutRequest": {"Item": {"pk": {"S": str(n)}}}}
                    for n in range(first, first + 25)
                ]
            }
        )
    client.enable_kinesis_streaming_destination(
        TableName="orders", StreamArn=f"{TOPIC}orders?format=debezium&snapshot=true"
    )
    db.triggers.wait()
    long = "0." + "123456789" * 4
    put(
        client,
        "7",
        n={"N": long},
        m={"M": {"l": {"L": [{"NULL": True}, {"NS": ["1"]}, {"B": b"foo"}]}}},
    )
    client.delete_item(TableName="orders", Key={"pk": {"S": "7"}})
    db.triggers.wait()
    found = messages(broker, "orders", 1203)
    copied, updated, deleted, tombstone = found['{"pk":"7"}']
    assert (len(found), copied["op"], updated["op"], deleted["op"], tombstone) == (
        1200,
        "r",
        "u",
        "d",
        None,
    )
    assert (
        updated["after"]
        == deleted["before"]
        == {"pk": "7", "n": Decimal(long), "m": {"l": [None, [1], "Zm9v"]}}
    )


def test_failures_reach_queues_and_topics(db, client, stream, client_of, moto, broker):
    sqs, sns = (client_of(name, endpoint_url=moto) for name in ("sqs", "sns"))
    url = sqs.create_queue(QueueName="failures")["QueueUrl"]
    queue = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"][
        "QueueArn"
    ]
    topic = sns.create_topic(Name="failures")["TopicArn"]
    sns.subscribe(
        TopicArn=topic, Protocol="sqs", Endpoint=queue, Attributes={"RawMessageDelivery": "true"}
    )
    for arn in (queue, topic, "kafka://failures"):
        uuid = db.triggers.add(
            "orders",
            lambda *_: 1 / 0,
            MaximumRetryAttempts=0,
            DestinationConfig={"OnFailure": {"Destination": arn}},
        )
    put(client, "a")
    db.triggers.wait(raises=False)
    reports = [
        json.loads(each["Body"])
        for each in sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
    ]
    reports += messages(broker, "failures", 1)[uuid]
    assert [(each["DDBStreamBatchInfo"]["streamArn"], "payload" in each) for each in reports] == [
        (stream, False)
    ] * 3
