"""An application with a strong table. It takes the root key and the CA from its environment.

python strong_client.py create ENDPOINT REGION OTHER OTHER   fill a table, and make it strong in the three regions
python strong_client.py add ENDPOINT REGION ROUND            read all that earlier rounds wrote, and write more

Creating the table is round 0.
"""

import sys
import time
from typing import Any

import boto3

TABLE = "songs"
ROUND_ITEMS = 50
ACTIVE_S = 300


def _write(dynamodb: Any, round_number: int) -> float:
    """Write a round's items in transactions. Returns the longest time that one took, with boto3's retries."""
    longest_s = 0.0
    for first in range(round_number * ROUND_ITEMS, (round_number + 1) * ROUND_ITEMS, 2):
        puts = [
            {"Put": {"TableName": TABLE, "Item": {"pk": {"N": str(n)}}}} for n in (first, first + 1)
        ]
        began = time.monotonic()
        dynamodb.transact_write_items(TransactItems=puts)
        longest_s = max(longest_s, time.monotonic() - began)
    return longest_s


def create(dynamodb: Any, *others: str) -> str:
    """Create the table, and return when all replicas are active."""
    dynamodb.create_table(
        TableName=TABLE,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "N"}],
        BillingMode="PAY_PER_REQUEST",
    )
    waiter, patience = dynamodb.get_waiter("table_exists"), {"Delay": 1, "MaxAttempts": ACTIVE_S}
    waiter.wait(TableName=TABLE, WaiterConfig=patience)
    _write(dynamodb, 0)
    updates = [{"Create": {"RegionName": region}} for region in others]
    dynamodb.update_table(TableName=TABLE, MultiRegionConsistency="STRONG", ReplicaUpdates=updates)
    waiter.wait(TableName=TABLE, WaiterConfig=patience)
    table = dynamodb.describe_table(TableName=TABLE)["Table"]
    assert table["MultiRegionConsistency"] == "STRONG"
    replicas = {each["RegionName"]: each["ReplicaStatus"] for each in table["Replicas"]}
    assert all(replicas[region] == "ACTIVE" for region in others), replicas
    return f"{ROUND_ITEMS} items"


def add(dynamodb: Any, round_number: str) -> str:
    """Check that one strong scan has exactly the items of all earlier rounds, and write those of this one."""
    began = time.monotonic()
    pages = dynamodb.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
    found = sorted(int(item["pk"]["N"]) for page in pages for item in page["Items"])
    read_s = time.monotonic() - began
    assert found == list(range(int(round_number) * ROUND_ITEMS)), found
    longest_s = _write(dynamodb, int(round_number))
    return f"{len(found)} items read in {read_s:.1f} s; the longest write took {longest_s:.1f} s"


if __name__ == "__main__":
    action, endpoint, region, *more = sys.argv[1:]
    client = boto3.client("dynamodb", endpoint_url=endpoint, region_name=region)
    print(create(client, *more) if action == "create" else add(client, *more))
