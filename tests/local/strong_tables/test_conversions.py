"""What a table keeps when it becomes strong, and regional again."""

import json

import pytest

from tests.support.strong_tables import ACTIVE_S, HERE, REGIONS, THERE, make_strong
from tests.support.waiting import wait_until

TABLE = "notes"
ITEMS = 300


def note(number):
    return {
        "pk": {"S": f"note{number}"},
        "topic": {"S": f"topic{number % 3}"},
        "vector": {"L": [{"N": str(number)}, {"N": "1"}]},
    }


def make_regional(clients, target):
    others = [{"Delete": {"RegionName": region}} for region in REGIONS if region != target]
    clients[target].update_table(TableName=TABLE, ReplicaUpdates=others)

    def is_regional():
        table = clients[target].describe_table(TableName=TABLE)["Table"]
        return table["TableStatus"] == "ACTIVE" and "MultiRegionConsistency" not in table

    wait_until(is_regional, ACTIVE_S, "regional")


@pytest.fixture
def client(db, clients):
    client = clients[HERE]
    client.create_table(
        TableName=TABLE,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": n, "AttributeType": "S"} for n in ("pk", "topic")],
        BillingMode="PAY_PER_REQUEST",
        GlobalSecondaryIndexes=[
            {
                "IndexName": "by-topic",
                "KeySchema": [{"AttributeName": "topic", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "KEYS_ONLY"},
            }
        ],
        VectorIndexes=[
            {
                "IndexName": "meaning",
                "VectorAttribute": {"AttributeName": "vector"},
                "Dimensions": 2,
                "DistanceFunction": "EUCLIDEAN",
                "Projection": {"ProjectionType": "ALL"},
            }
        ],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        Tags=[{"Key": "team", "Value": "notes"}],
    )
    client.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
    for first in range(0, ITEMS, 25):
        puts = [{"PutRequest": {"Item": note(number)}} for number in range(first, first + 25)]
        assert not client.batch_write_item(RequestItems={TABLE: puts})["UnprocessedItems"]
    return client


def settings(client):
    """Return what hangs on the table's identity in its region."""
    table = client.describe_table(TableName=TABLE)["Table"]
    arn = table["TableArn"]
    return (
        table["TableId"],
        table["CreationDateTime"],
        client.list_tags_of_resource(ResourceArn=arn)["Tags"],
        client.get_resource_policy(ResourceArn=arn)["RevisionId"],
        client.describe_contributor_insights(TableName=TABLE)["ContributorInsightsStatus"],
    )


def check_items(client, numbers):
    items = client.scan(TableName=TABLE, ConsistentRead=True)["Items"]
    assert sorted(items, key=lambda item: int(item["vector"]["L"][0]["N"])) == [*map(note, numbers)]
    assert client.scan(TableName=TABLE, IndexName="by-topic")["Count"] == len(numbers)
    found = client.search_vectors(
        TableName=TABLE, IndexName="meaning", SearchVector=[{"N": "0"}, {"N": "1"}], TopK=1
    )
    assert found["SearchResults"][0]["Item"]["pk"] == note(numbers[0])["pk"]


def keys_in(streams, arn):
    keys = []
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        iterator = streams.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )["ShardIterator"]
        records = streams.get_records(ShardIterator=iterator)["Records"]
        keys += [record["dynamodb"]["Keys"]["pk"]["S"] for record in records]
    return keys


def test_items_indexes_and_settings_stay_and_no_stream_shows_the_copy(db, clients, client):
    arn = client.describe_table(TableName=TABLE)["Table"]["TableArn"]
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": arn.split(":")[4]},
        "Action": "dynamodb:GetItem",
        "Resource": arn,
    }
    client.put_resource_policy(ResourceArn=arn, Policy=json.dumps({"Statement": [statement]}))
    client.update_contributor_insights(TableName=TABLE, ContributorInsightsAction="ENABLE")
    wait_until(lambda: settings(client)[-1] == "ENABLED", ACTIVE_S, "insights")
    before, arns = settings(client), []

    def note_stream():
        arns.append(client.describe_table(TableName=TABLE)["Table"]["LatestStreamArn"])

    note_stream()
    make_strong(clients, TABLE)
    note_stream()
    check_items(clients[THERE], range(ITEMS))
    assert settings(client) == before
    clients[THERE].delete_item(TableName=TABLE, Key={"pk": {"S": "note0"}})
    make_regional(clients, HERE)
    note_stream()
    check_items(client, range(1, ITEMS))
    assert settings(client) == before
    client.delete_item(TableName=TABLE, Key={"pk": {"S": "note1"}})
    streams = db.streams_client()
    first, *later = (keys_in(streams, each) for each in arns)
    assert (len(first), later) == (ITEMS, [["note0"], ["note1"]])


def test_another_region_keeps_the_table_and_makes_it_strong_again(clients, client):
    make_strong(clients, TABLE)
    make_regional(clients, THERE)
    check_items(clients[THERE], range(ITEMS))
    wait_until(
        lambda: all(
            not clients[each].list_tables()["TableNames"] for each in REGIONS if each != THERE
        ),
        ACTIVE_S,
        "the other replicas are gone",
    )
    make_strong(clients, TABLE, source=THERE)
    check_items(client, range(ITEMS))
