"""A sample application: customers hold seats for ten minutes, then buy them. It knows nothing of Quorate."""

import time
from collections.abc import Callable, Iterable
from typing import Any

import boto3
from boto3.dynamodb.conditions import Attr, Key
from botocore.config import Config

HOLD_SECONDS = 600
ATTEMPTS = 3

TABLE = {
    "TableName": "seats",
    "BillingMode": "PAY_PER_REQUEST",
    "KeySchema": [
        {"AttributeName": "show", "KeyType": "HASH"},
        {"AttributeName": "seat", "KeyType": "RANGE"},
    ],
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": "S"} for name in ("show", "seat", "buyer")
    ],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "by-buyer",
            "KeySchema": [{"AttributeName": "buyer", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
    ],
    "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
}
TIME_TO_LIVE = {"Enabled": True, "AttributeName": "expires"}


class NotAvailable(Exception):
    """The seat is somebody else's, or the hold has run out."""


class BoxOffice:
    """Sells seats. A seat without an item is free."""

    def __init__(self, now: Callable[[], float] = time.time) -> None:
        config = Config(retries={"mode": "legacy", "total_max_attempts": ATTEMPTS})
        self._table = boto3.resource("dynamodb", config=config).Table(TABLE["TableName"])
        self._client = self._table.meta.client
        self._now = now

    def give_away(self, show: str, seats: Iterable[str], guest: str) -> None:
        """Give seats to a guest, before the sale opens."""
        with self._table.batch_writer() as batch:
            for seat in seats:
                batch.put_item({"show": show, "seat": seat, "buyer": guest})

    def hold(self, show: str, seat: str, customer: str) -> None:
        """Keep a seat for a customer. Raises `NotAvailable`."""
        now = int(self._now())
        # AWS deletes expired items late. And a retry may find the hold that its first attempt made.
        is_free = Attr("seat").not_exists() | Attr("expires").lt(now) | Attr("holder").eq(customer)
        item = {"show": show, "seat": seat, "holder": customer, "expires": now + HOLD_SECONDS}
        try:
            self._table.put_item(Item=item, ConditionExpression=is_free)
        except self._client.exceptions.ConditionalCheckFailedException:
            raise NotAvailable(seat) from None

    def buy(self, show: str, seats: list[str], customer: str) -> None:
        """Buy all of these held seats, or none. Raises `NotAvailable`."""
        sale = {
            "TableName": self._table.name,
            "UpdateExpression": "SET buyer = :customer REMOVE holder, expires",
            "ConditionExpression": "holder = :customer AND expires >= :now",
        }
        now = int(self._now())
        actions = [
            {
                "Update": {
                    **sale,
                    "Key": {"show": show, "seat": seat},
                    "ExpressionAttributeValues": {":customer": customer, ":now": now},
                }
            }
            for seat in seats
        ]
        for attempt in range(1, ATTEMPTS + 1):  # SDKs do not retry a cancelled transaction
            try:
                self._client.transact_write_items(TransactItems=actions)
                return
            except self._client.exceptions.TransactionCanceledException as error:
                codes = [reason["Code"] for reason in error.response["CancellationReasons"]]
                if "ConditionalCheckFailed" in codes:
                    raise NotAvailable(seats[codes.index("ConditionalCheckFailed")]) from None
                if attempt == ATTEMPTS:
                    raise
                time.sleep(0.01 * attempt)

    def tickets(self, customer: str) -> list[str]:
        """The seats that a customer owns. A purchase may take a moment to show."""
        pages = self._client.get_paginator("query").paginate(
            TableName=self._table.name,
            IndexName="by-buyer",
            KeyConditionExpression=Key("buyer").eq(customer),
        )
        return sorted(item["seat"] for page in pages for item in page["Items"])

    def admits(self, show: str, seat: str, customer: str) -> bool:
        """Whether a customer owns a seat, even one bought a moment ago."""
        found = self._table.get_item(Key={"show": show, "seat": seat}, ConsistentRead=True)
        return bool(found.get("Item", {}).get("buyer") == customer)

    def released(self) -> list[str]:
        """The seats whose holds time to live deleted in the last day, from the table's stream."""
        streams = boto3.client("dynamodbstreams")
        arn = self._table.latest_stream_arn
        records: list[Any] = []
        for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
            iterator = streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            while iterator and (page := streams.get_records(ShardIterator=iterator))["Records"]:
                records += page["Records"]
                iterator = page.get("NextShardIterator")
        expired = (
            each for each in records if each.get("userIdentity", {}).get("Type") == "Service"
        )
        return sorted(record["dynamodb"]["Keys"]["seat"]["S"] for record in expired)
