"""Expired items of a global table: one region deletes each, the other has an ordinary deletion."""

import time

from botocore.exceptions import ClientError

from tests.cluster.regions import THERE, running_regions
from tests.support.waiting import wait_until

TABLE = "sessions"


def removals(region):
    """Keys whose deletion is in a region's stream, with whether the service did it."""
    client = region.region_client("dynamodbstreams")
    (stream,) = client.list_streams(TableName=TABLE)["Streams"]
    arn = stream["StreamArn"]
    found = []
    for shard in client.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        iterator = client.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )["ShardIterator"]
        for record in client.get_records(ShardIterator=iterator)["Records"]:
            if record["eventName"] == "REMOVE":
                by_service = record.get("userIdentity") == {
                    "PrincipalId": "dynamodb.amazonaws.com",
                    "Type": "Service",
                }
                found.append((record["dynamodb"]["Keys"]["pk"]["S"], by_service))
    return sorted(found)


def test_the_region_that_wrote_an_item_deletes_it(tmp_path):
    with running_regions(tmp_path) as regions:
        here, there = (region.region_client() for region in regions)
        here.create_table(
            TableName=TABLE,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        )
        here.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})

        def add_replica():
            try:
                return here.update_table(
                    TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE}}]
                )
            except ClientError:  # the catalog has the regions a moment after the start
                return None

        def is_active():
            table = here.describe_table(TableName=TABLE)["Table"]
            return table["TableStatus"] == "ACTIVE" and table["Replicas"]

        wait_until(add_replica, 10, "the regions know each other")
        wait_until(is_active, 30, "the replica is there")
        expired = {"N": str(int(time.time()) + 3)}
        for client, name in ((here, "here"), (there, "there")):
            for number in range(3):
                key = {"pk": {"S": f"{name}{number}"}}
                client.put_item(TableName=TABLE, Item=key | {"until": expired})
        here.update_time_to_live(
            TableName=TABLE,
            TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"},
        )

        def are_empty():
            return not any(
                client.scan(TableName=TABLE, ConsistentRead=True)["Items"]
                for client in (here, there)
            )

        wait_until(are_empty, 45, "both regions have deleted the expired items")
        theirs = [(f"there{number}", False) for number in range(3)]
        ours = [(f"here{number}", True) for number in range(3)]
        assert removals(regions[0]) == ours + theirs
        assert removals(regions[1]) == [(key, not by_service) for key, by_service in ours + theirs]
