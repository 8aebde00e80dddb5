"""Limits on a real cluster that enforces them, as SDKs meet them."""

import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.cluster.harness import LocalCluster, running_cluster
from tests.conformance.tables import create_request

LIMIT = 50
SECONDS = 8
EXCEEDED = "ProvisionedThroughputExceededException"


@pytest.fixture(scope="module")
def enforcing(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    data = tmp_path_factory.mktemp("enforcing") / "data"
    with running_cluster(data, "--throughput", "enforce", "--routers", "2") as running:
        yield running


def client_of(cluster: LocalCluster, attempts: int) -> Any:
    return boto3.client(
        "dynamodb",
        endpoint_url=cluster.http,
        region_name="us-east-1",
        aws_access_key_id="any",
        aws_secret_access_key="any",
        config=Config(retries={"total_max_attempts": attempts, "mode": "standard"}),
    )


def create(client: Any, name: str, read: int, write: int) -> str:
    client.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        ProvisionedThroughput={"ReadCapacityUnits": read, "WriteCapacityUnits": write},
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
    return name


def overload(
    cluster: LocalCluster, name: str, seconds: int
) -> tuple[int, Counter[tuple[str, str]]]:
    """Write at three times the limit through two connections; how many were taken, and why others were not."""
    refused: Counter[tuple[str, str]] = Counter()
    begin = time.monotonic()

    def write(worker: int) -> int:
        client = client_of(cluster, attempts=1)
        taken = 0
        for number in range(seconds * LIMIT * 3 // 2):
            time.sleep(max(0.0, begin + number * 2 / (3 * LIMIT) - time.monotonic()))
            if time.monotonic() > begin + seconds:
                break  # a slow machine: it was fewer then
            try:
                client.put_item(TableName=name, Item={"pk": {"S": f"{worker}.{number}"}})
                taken += 1
            except ClientError as error:
                (reason,) = error.response["ThrottlingReasons"]
                assert reason["resource"].endswith(f":table/{name}")
                refused[error.response["Error"]["Code"], reason["reason"]] += 1
        return taken

    with ThreadPoolExecutor(2) as pool:
        return sum(pool.map(write, range(2))), refused


@pytest.mark.timed
def test_a_loader_at_three_times_the_limit_gets_the_limit(enforcing, tell):
    name = create(client_of(enforcing, 5), "loaded", 5, LIMIT)
    taken, refused = overload(enforcing, name, SECONDS)
    tell(f"taken at {3 * LIMIT} writes/s in {SECONDS} s with {LIMIT} write units: {taken}")
    # The first second's worth is there at the beginning, and each router may take one in advance.
    assert LIMIT * SECONDS * 0.95 <= taken <= LIMIT * (SECONDS * 1.05 + 2)
    assert set(refused) == {(EXCEEDED, "TableWriteProvisionedThroughputExceeded")}


def test_clients_get_through_in_the_end(enforcing):
    client = client_of(enforcing, 10)
    name = create(client, "patient", 5, 10)
    for number in range(25):  # the SDK waits and tries again
        client.put_item(TableName=name, Item={"pk": {"S": str(number)}})
    left = {name: [{"PutRequest": {"Item": {"pk": {"S": f"b{n}"}}}} for n in range(25)]}
    rounds = 0
    while left:
        left = client.batch_write_item(RequestItems=left)["UnprocessedItems"]
        rounds += 1
    assert rounds > 1
    assert client.scan(TableName=name, Select="COUNT")["Count"] == 50


def test_the_batch_writer_stores_large_items_whole_while_it_is_throttled(enforcing):
    resource = enforcing.resource()
    table = resource.create_table(**create_request("large-items", "S"))
    resource.meta.client.get_waiter("table_exists").wait(
        TableName=table.name, WaiterConfig={"Delay": 1}
    )
    unprocessed = []
    resource.meta.client.meta.events.register(
        "after-call.dynamodb.BatchWriteItem",
        lambda parsed, **_: unprocessed.append(bool(parsed.get("UnprocessedItems"))),
    )
    items: list[dict[str, str]] = []
    while not any(unprocessed):  # a slow machine may need more than one round to outrun the limit
        assert len(items) < 500, "nothing was throttled"
        items += [{"pk": str(len(items) + number), "v": "x" * 200_000} for number in range(50)]
        with table.batch_writer() as writer:
            for item in items[-50:]:
                writer.put_item(Item=item)
    stored = [table.get_item(Key={"pk": item["pk"]}, ConsistentRead=True)["Item"] for item in items]
    assert [item["pk"] for item, found in zip(items, stored, strict=True) if item != found] == []
