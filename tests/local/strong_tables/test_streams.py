"""Each region's stream of a strong table, and the triggers on it."""

import json
from base64 import b64decode
from contextlib import closing

import grpc
import pytest

from datamodel.policies.grammar import as_list
from proto import dynamodb_pb2
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import Client
from quorate.testing import local
from tests.local.triggers.test_destinations import broker, messages  # noqa: F401
from tests.support.strong_tables import ACTIVE_S, HERE, REGIONS_FLAG, THERE, THIRD, make_strong
from tests.support.triggers import BOTH_IMAGES, create_table, http_function, keys_of, put, refusal
from tests.support.waiting import wait_until

TABLE = {"TableName": "orders"}
TWO_PARTITIONS = [{"Key": "quorate:partitions", "Value": "2"}]


def active(client):
    """Return the table's description once it is active."""
    wait_until(
        lambda: client.describe_table(**TABLE)["Table"]["TableStatus"] == "ACTIVE",
        ACTIVE_S,
        "active",
    )
    return client.describe_table(**TABLE)["Table"]


def switch(client, view=None):
    """Switch a region's stream on with a view, or off, and return its ARN."""
    stream = {"StreamEnabled": True, "StreamViewType": view} if view else {"StreamEnabled": False}
    client.update_table(**TABLE, StreamSpecification=stream)
    return active(client)["LatestStreamArn"]


def make_regional(clients, target):
    others = [{"Delete": {"RegionName": region}} for region in clients if region != target]
    clients[target].update_table(**TABLE, ReplicaUpdates=others)
    wait_until(
        lambda: "MultiRegionConsistency" not in active(clients[target]), ACTIVE_S, "regional"
    )


def read(region, arn):
    """Return a stream's status, and its records shard by shard."""
    records = []
    with closing(region.streams_client(retries=0)) as streams:
        stream = streams.describe_stream(StreamArn=arn)["StreamDescription"]
        for shard in stream["Shards"]:
            iterator = streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            while iterator:
                page = streams.get_records(ShardIterator=iterator)
                records += page["Records"]
                iterator = page["Records"] and page.get("NextShardIterator")
    return stream["StreamStatus"], records


def keys_in(region, arn):
    status, records = read(region, arn)
    return status, "".join(sorted(keys_of({"Records": records})))


def test_each_region_has_its_own_stream_of_the_same_records(db, clients):
    # Regional tables with streams take the numbers that the strong table has in the other cluster.
    for name, client in clients.items():
        create_table(client, "regional", Tags=TWO_PARTITIONS)
        put(client, name[-1], "regional")
    create_table(clients[HERE], stream=None, Tags=TWO_PARTITIONS)
    make_strong(clients, "orders")
    assert not any("StreamSpecification" in active(client) for client in clients.values())

    put(clients[THIRD], "ab")
    here = switch(clients[HERE], "NEW_AND_OLD_IMAGES")
    put(clients[THIRD], "cd")
    there = switch(clients[THERE], "KEYS_ONLY")
    put(clients[THIRD], "aefg", n={"N": "1"})
    switch(clients[HERE])
    put(clients[HERE], "hi")

    assert keys_in(db, here) == ("DISABLED", "acdefg")
    assert keys_in(db.regions[THERE], there) == ("ENABLED", "aefghi")
    ours, theirs = read(db, here)[1], read(db.regions[THERE], there)[1]
    assert {each["awsRegion"] for each in theirs} == {THERE}
    assert not any("NewImage" in each["dynamodb"] for each in theirs)
    assert [each["eventName"] for each in ours if "OldImage" in each["dynamodb"]] == ["MODIFY"]

    def shared(records):
        changes = (each["dynamodb"] for each in records)
        named = [(each["SequenceNumber"], each["Keys"]["pk"]["S"]) for each in changes]
        return sorted(each for each in named if each[1] in "aefg")

    assert shared(ours) == shared(theirs)
    with closing(db.regions[THIRD].streams_client()) as streams:
        assert not streams.list_streams(**TABLE)["Streams"]

    again = switch(clients[HERE], "NEW_IMAGE")
    put(clients[THERE], "j")
    assert (keys_in(db, again), keys_in(db, here)) == (("ENABLED", "j"), ("DISABLED", "acdefg"))
    clients[HERE].tag_resource(ResourceArn=again, Tags=[{"Key": "k", "Value": "v"}])
    assert keys_in(db, again) == ("ENABLED", "j")

    switch(clients[THERE])
    with grpc.insecure_channel(db.regions[THERE].grpc_endpoint) as channel:
        request = dynamodb_pb2.FollowStreamRequest(stream_arn=there)
        batches = DynamoDBStub(channel).FollowStream(request, timeout=ACTIVE_S)
        keys = [
            each.dynamodb.keys.attributes["pk"].s for batch in batches for each in batch.records
        ]
    assert "".join(sorted(keys)) == "aefghij"
    with Client(db.regions[THERE].grpc_endpoint) as client:
        watch = client.watch(there, ["a", "c", "j"], start="TRIM_HORIZON")
        watched = [each["dynamodb"]["Keys"]["pk"] for changes in watch for each in changes.records]
    assert sorted(watched) == ["a", "j"]


def denial(arn):
    deny = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:GetRecords", "Resource": arn}
    return json.dumps({"Version": "2012-10-17", "Statement": [deny]})


@pytest.mark.parametrize("case", ["wildcard", "any stream", "unmovable"])
def test_a_denial_of_a_stream_covers_its_successor(clients, case):
    client = clients[HERE]
    first = create_table(client)
    resource = {
        "wildcard": first[:-1] + "?",
        "any stream": first.partition("/")[0] + "/${aws:username}/stream/*",
        "unmovable": first[:-1] + "${aws:username}",
    }[case]
    client.put_resource_policy(ResourceArn=first, Policy=denial(resource))
    make_strong(clients, "orders")
    second = active(client)["LatestStreamArn"]
    moved = json.loads(client.get_resource_policy(ResourceArn=second)["Policy"])["Statement"]
    expected = {"wildcard": second, "any stream": resource, "unmovable": "*"}[case]
    assert as_list(moved) == json.loads(denial(expected))["Statement"]


def test_streams_and_mappings_through_both_conversions(db, clients):
    client, got = clients[HERE], []
    first = create_table(client, Tags=TWO_PARTITIONS)
    client.tag_resource(ResourceArn=first, Tags=[{"Key": "k", "Value": "v"}])
    client.put_resource_policy(ResourceArn=first, Policy=denial(first))
    mapping = db.triggers.add("orders", lambda event, _: got.extend(keys_of(event)))
    put(client, "ab")
    make_strong(clients, "orders")
    second = active(client)["LatestStreamArn"]
    there = switch(clients[THERE], "KEYS_ONLY")
    put(clients[THERE], "cd")
    make_regional(clients, HERE)
    table = active(client)
    put(client, "ef")

    assert table["StreamSpecification"] == BOTH_IMAGES
    assert [keys_in(db, arn) for arn in (first, second, table["LatestStreamArn"])] == [
        ("DISABLED", "ab"),
        ("DISABLED", "cd"),
        ("ENABLED", "ef"),
    ]
    assert client.list_tags_of_resource(ResourceArn=second)["Tags"] == [{"Key": "k", "Value": "v"}]
    for arn in (second, table["LatestStreamArn"]):
        policy = client.get_resource_policy(ResourceArn=arn)["Policy"]
        assert json.loads(policy) == json.loads(denial(arn))
    wait_until(lambda: keys_in(db.regions[THERE], there) == ("DISABLED", "cd"), ACTIVE_S, "ended")

    wait_until(lambda: len(got) >= 6, ACTIVE_S, "the mapping has followed")
    db.triggers.wait()
    assert [sorted(got[at : at + 2]) for at in range(0, len(got), 2)] == [[*"ab"], [*"cd"], [*"ef"]]
    with closing(db.lambda_client()) as functions:
        described = functions.get_event_source_mapping(UUID=mapping)
    assert (described["EventSourceArn"], described["State"]) == (
        table["LatestStreamArn"],
        "Enabled",
    )


def test_destinations_get_all_regions_writes_and_prevent_a_conversion(broker, tmp_path):  # noqa: F811
    got, kafka = [], tmp_path / "kafka.properties"
    kafka.write_text(f"bootstrap.servers={broker}\n")

    def kinesis(request):
        records = [json.loads(b64decode(each["Data"])) for each in request.get("Records", ())]
        got.extend(keys_of({"Records": records}))
        return 200, json.dumps({"Records": [{}] * len(records)}).encode()

    def destination(region, call, status, service="kinesis", resource="stream/all"):
        client, arn = clients[region], f"arn:aws:{service}:{region}:000000000000:{resource}"
        getattr(client, f"{call}_kinesis_streaming_destination")(**TABLE, StreamArn=arn)

        def statuses():
            found = client.describe_kinesis_streaming_destination(**TABLE)
            return [each["DestinationStatus"] for each in found["KinesisDataStreamDestinations"]]

        wait_until(lambda: statuses() == [status], ACTIVE_S, status)

    def eventually(convert, *arguments):
        """The table stops recording a moment after its destination is disabled."""

        def is_accepted():
            try:
                convert(clients, *arguments)
            except clients[HERE].exceptions.ClientError as error:
                if "streaming destination" not in str(error):
                    raise
                return False
            return True

        wait_until(is_accepted, ACTIVE_S, "the conversion is accepted")

    with (
        http_function(kinesis) as url,
        local(REGIONS_FLAG, f"--trigger-endpoints=kinesis={url}", f"--kafka-config={kafka}") as db,
    ):
        clients = {name: region.client(retries=0) for name, region in db.regions.items()}
        create_table(clients[HERE], stream=None, Tags=TWO_PARTITIONS)
        destination(HERE, "enable", "ACTIVE")
        assert "streaming destination in us-east-1" in refusal(make_strong, clients, "orders")
        destination(HERE, "disable", "DISABLED")
        eventually(make_strong, "orders")

        switch(clients[HERE], "KEYS_ONLY")  # its shards lie over the same records
        put(clients[HERE], "a")
        destination(THERE, "enable", "ACTIVE")
        destination(THIRD, "enable", "ACTIVE", "kafka", "topic/orders?snapshot=true")
        db.regions[THIRD].triggers.wait()
        for client, keys in zip(clients.values(), ("bc", "de", "fg"), strict=True):
            put(client, keys)
        db.regions[THERE].triggers.wait()
        assert "".join(sorted(got)) == "bcdefg"
        db.regions[THIRD].triggers.wait()
        assert len(messages(broker, "orders", 7)) == 7  # also the item from before
        assert "streaming destination in us-east-2" in refusal(make_regional, clients, THERE)
        destination(THERE, "disable", "DISABLED")
        eventually(make_regional, THERE)


def test_a_deleted_replica_stays_until_its_destination_has_all_writes_or_is_disabled():
    got, reachable = [], set()

    def kinesis(request):
        records = [json.loads(b64decode(each["Data"])) for each in request.get("Records", ())]
        if records and request["StreamName"] not in reachable:
            return 503, b"{}"
        got.extend(keys_of({"Records": records}))
        return 200, json.dumps({"Records": [{}] * len(records)}).encode()

    def destination(region):
        return TABLE | {"StreamArn": f"arn:aws:kinesis:{region}:000000000000:stream/{region}"}

    def is_active(region):
        found = clients[region].describe_kinesis_streaming_destination(**TABLE)
        return found["KinesisDataStreamDestinations"][0]["DestinationStatus"] == "ACTIVE"

    def await_deletion(region):
        wait_until(lambda: not clients[region].list_tables()["TableNames"], ACTIVE_S, "deleted")

    with (
        http_function(kinesis) as url,
        local(REGIONS_FLAG, f"--trigger-endpoints=kinesis={url}") as db,
    ):
        clients = {name: region.client(retries=0) for name, region in db.regions.items()}
        create_table(clients[HERE], stream=None, Tags=TWO_PARTITIONS)
        make_strong(clients, "orders")
        for region in (THERE, THIRD):
            clients[region].enable_kinesis_streaming_destination(**destination(region))
        wait_until(lambda: is_active(THERE) and is_active(THIRD), ACTIVE_S, "enabled")
        put(clients[THERE], "abcdef")
        make_regional(clients, HERE)
        put(clients[HERE], "z")

        assert (got, is_active(THERE)) == ([], True)
        reachable.add(THERE)
        await_deletion(THERE)
        assert "".join(sorted(got)) == "abcdef"

        assert clients[THIRD].describe_table(**TABLE)["Table"]["TableStatus"] == "DELETING"
        clients[THIRD].disable_kinesis_streaming_destination(**destination(THIRD))
        await_deletion(THIRD)
        make_strong(clients, "orders")  # nothing is left of the old stretch table
