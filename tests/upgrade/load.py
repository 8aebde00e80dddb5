"""Clients that use every kind of table and remember what was acknowledged, and the checks against that.

Each client writes its own keys, so it knows exactly what every strong read must return. It uses boto3 with the
default retries, and ends at the first error that boto3 lets through.
`Customer._read_together` has the one exception.
"""

import random
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any
from uuid import uuid4

import boto3

from tests.cluster.harness import CREDENTIALS, LocalCluster, wait_until

Item = dict[str, Any]
SETTLE_S = 120
"""How long global indexes, the stream and expiry may lag behind at the end."""
CONFLICT_S = 10
"""How long a client repeats a TransactGetItems that is cancelled for a conflict."""
TOKEN_S = 500
"""How long a client repeats a transaction under its token, which lasts for ten minutes."""
FAR_FUTURE = 9_999_999_999


def _schema(*keys: str) -> list[dict[str, str]]:
    kinds = zip(keys, ("HASH", "RANGE"), strict=False)
    return [{"AttributeName": name, "KeyType": kind} for name, kind in kinds]


def _index(name: str, *keys: str) -> dict[str, Any]:
    return {"IndexName": name, "KeySchema": _schema(*keys), "Projection": {"ProjectionType": "ALL"}}


def create_table(client: Any, name: str, *index_keys: str, **members: Any) -> None:
    """Create a table of two partitions with the keys `pk` and `sk`, and wait for it. All keys are numbers."""
    if "ProvisionedThroughput" not in members:
        members["BillingMode"] = "PAY_PER_REQUEST"
    client.create_table(
        TableName=name,
        KeySchema=_schema("pk", "sk"),
        AttributeDefinitions=[
            {"AttributeName": key, "AttributeType": "N"} for key in ("pk", "sk", *index_keys)
        ],
        Tags=[{"Key": "quorate:partitions", "Value": "2"}],
        **members,
    )
    client.get_waiter("table_exists").wait(
        TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": SETTLE_S}
    )


def create_tables(client: Any) -> None:
    """Create `orders` (both kinds of index, a stream), `sessions` (time to live) and `totals` (provisioned)."""
    create_table(
        client,
        "orders",
        "stage",
        LocalSecondaryIndexes=[_index("local", "pk", "stage")],
        GlobalSecondaryIndexes=[_index("global", "stage", "sk")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    )
    create_table(client, "sessions")
    client.update_time_to_live(
        TableName="sessions", TimeToLiveSpecification={"Enabled": True, "AttributeName": "ends"}
    )
    create_table(
        client,
        "totals",
        ProvisionedThroughput={"ReadCapacityUnits": 1000, "WriteCapacityUnits": 1000},
    )


def numbers(**attributes: int) -> Item:
    """An item or a key of numbers."""
    return {name: {"N": str(value)} for name, value in attributes.items()}


def _key(item: Item) -> tuple[int, int]:
    return int(item["pk"]["N"]), int(item["sk"]["N"])


class Customer(threading.Thread):
    """One client. It repeats a round of writes and reads until `stopping` is set.

    Attributes:
        rounds, requests, retries: How many it has completed, and how often boto3 sent a request again.
        conflicts: How often a TransactGetItems was cancelled for a conflict.
        slowest_s: The longest request, retries included.
        failure: What ended it early.
        orders: Every acknowledged state of each order, by key; None stands for deleted.
        sessions: The acknowledged sessions that must not expire.
    """

    def __init__(self, cluster: LocalCluster, number: int, stopping: threading.Event) -> None:
        super().__init__(daemon=True)
        self.number = number
        self.rounds = self.requests = self.retries = self.conflicts = 0
        self.slowest_s = 0.0
        self.failure: Exception | None = None
        self.orders: dict[tuple[int, int], list[Item | None]] = {}
        self.sessions: list[Item] = []
        self._paid: list[tuple[float, dict[str, Any]]] = []
        self._client = cluster.client()
        self._stopping = stopping

    def run(self) -> None:
        try:
            while not self._stopping.is_set():
                self._order()
                self._session()
                self.rounds += 1
        except Exception as error:  # noqa: BLE001 - the main thread reports it
            self.failure = error

    def close(self) -> None:
        """Close the client's connections."""
        self._client.close()

    def reconnect(self, cluster: LocalCluster) -> None:
        """Use the endpoint and the certificate authority that the cluster has now."""
        self._client = cluster.client()

    def _ask(self, operation: str, **members: Any) -> Any:
        began = time.monotonic()
        answer = getattr(self._client, operation)(**members)
        self.slowest_s = max(self.slowest_s, time.monotonic() - began)
        self.requests += 1
        self.retries += answer["ResponseMetadata"]["RetryAttempts"]
        return answer

    def _order(self) -> None:
        key = numbers(pk=self.rounds, sk=self.number)
        total = {"TableName": "totals", "Key": numbers(pk=self.number, sk=0)}
        order = {"TableName": "orders", "Key": key}
        placed, paid, sent = (key | numbers(stage=stage) for stage in range(3))
        self._ask("put_item", TableName="orders", Item=placed)
        # The total shows a transaction that was lost, or applied twice.
        count = {
            "UpdateExpression": "ADD paid :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }
        actions = [{"Put": {"TableName": "orders", "Item": paid}}, {"Update": total | count}]
        payment = {"TransactItems": actions, "ClientRequestToken": str(uuid4())}
        self._paid.append((time.monotonic(), payment))
        self._ask("transact_write_items", **payment)
        self.pay_again([random.choice(self._paid)])
        both = wait_until(lambda: self._read_together(order, total), CONFLICT_S, "no conflict")
        assert both == [{"Item": paid}, {"Item": total["Key"] | numbers(paid=self.rounds + 1)}], (
            both
        )
        last = sent if self.rounds % 4 else None
        if last is None:
            self._ask("delete_item", **order)
        else:
            self._ask(
                "update_item",
                **order,
                UpdateExpression="SET stage = :s",
                ExpressionAttributeValues={":s": sent["stage"]},
            )
        self.orders[_key(key)] = [placed, paid, last]
        found = self._ask("get_item", **order, ConsistentRead=True).get("Item")
        assert found == last, f"read {found} after writing {last}"
        self._query(key, last)

    def pay_again(self, payments: Sequence[tuple[float, dict[str, Any]]] = ()) -> int:
        """Repeat these transactions, or all, as far as their tokens must still hold. Return how many."""
        count = 0
        for began, payment in payments or self._paid:
            if time.monotonic() - began < TOKEN_S:
                self._ask("transact_write_items", **payment)
                count += 1
        return count

    def _read_together(self, *gets: dict[str, Any]) -> list[Item] | None:
        """TransactGetItems; None if it was cancelled for a conflict, which boto3 does not retry.

        A transaction is acknowledged before all its partitions have applied it. A router waits only about 50 ms
        for that, so on a slow cluster a client can conflict with its own last transaction.
        """
        try:
            return self._ask("transact_get_items", TransactItems=[{"Get": get} for get in gets])[
                "Responses"
            ]
        except self._client.exceptions.TransactionCanceledException as error:
            codes = {reason["Code"] for reason in error.response["CancellationReasons"]}
            if codes - {"None"} != {"TransactionConflict"}:
                raise
            self.conflicts += 1
            return None

    def _query(self, key: Item, expected: Item | None) -> None:
        found = self._ask(
            "execute_statement",
            Statement='SELECT * FROM "orders"."local" WHERE pk = ? AND sk = ?',
            Parameters=[key["pk"], key["sk"]],
            ConsistentRead=True,
        )["Items"]
        assert found == ([expected] if expected else []), (
            f"the local index has {found} for {expected}"
        )
        entries = self._ask(
            "query",
            TableName="orders",
            IndexName="global",
            KeyConditionExpression="stage = :s AND sk = :k",
            ExpressionAttributeValues={":s": {"N": "2"}, ":k": key["sk"]},
            Limit=5,
        )["Items"]
        assert all(entry in self.orders[_key(entry)] for entry in entries), entries

    def _session(self) -> None:
        lasts = self.rounds % 2
        session = numbers(
            pk=self.rounds, sk=self.number, ends=FAR_FUTURE if lasts else int(time.time()) + 1
        )
        self._ask("put_item", TableName="sessions", Item=session)
        if lasts:
            self.sessions.append(session)


def check(cluster: LocalCluster, customers: Sequence[Customer]) -> Iterator[str]:
    """Compare tables, indexes and stream with what was acknowledged; yields a line for each that agrees.

    Raises:
        AssertionError: One does not.
    """
    pages = cluster.client().get_paginator("scan")

    def holds(expected: list[Item], table: str, **members: Any) -> bool:
        found = pages.paginate(TableName=table, Limit=200, **members).search("Items")
        return sorted(found, key=_key) == sorted(expected, key=_key)

    repeated = sum(each.pay_again() for each in customers)
    history = {key: states for each in customers for key, states in each.orders.items()}
    orders = [states[-1] for states in history.values() if states[-1]]
    assert holds(orders, "orders", ConsistentRead=True), "the table differs"
    assert holds(orders, "orders", IndexName="local", ConsistentRead=True), (
        "the local index differs"
    )
    wait_until(
        lambda: holds(orders, "orders", IndexName="global"), SETTLE_S, "the global index agrees", 1
    )
    yield f"table, local and global index: {len(orders)} items, {len(history) - len(orders)} deleted"
    totals = [numbers(pk=each.number, sk=0, paid=each.rounds) for each in customers]
    assert holds(totals, "totals", ConsistentRead=True), "the totals of transactions differ"
    yield f"transactions: {len(history)}, each applied once, though {repeated} were repeated at the end"
    wait_until(
        lambda: _streamed(cluster) == history, SETTLE_S, "the stream has every change once", 1
    )
    yield f"stream: {sum(map(len, history.values()))} records, each once and in its item's order"
    sessions = [session for each in customers for session in each.sessions]
    wait_until(
        lambda: holds(sessions, "sessions", ConsistentRead=True),
        SETTLE_S,
        "just the lasting sessions are left",
        1,
    )
    yield f"time to live: {len(history) - len(sessions)} items expired, {len(sessions)} left"


def _streamed(cluster: LocalCluster) -> dict[tuple[int, int], list[Item | None]]:
    """The states of each order, as the stream tells them."""
    arn = cluster.client().describe_table(TableName="orders")["Table"]["LatestStreamArn"]
    streams = boto3.client("dynamodbstreams", endpoint_url=cluster.http, **CREDENTIALS)
    states = defaultdict(list)
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        iterator = streams.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )["ShardIterator"]
        while iterator:
            page = streams.get_records(ShardIterator=iterator)
            for record in page["Records"]:
                states[_key(record["dynamodb"]["Keys"])].append(record["dynamodb"].get("NewImage"))
            iterator = page.get("NextShardIterator") if page["Records"] else None
    return states
