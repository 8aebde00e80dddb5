"""An application that counts and watches its counters, with boto3 and the Python client of its container's image.

    python watching_client.py ENDPOINT TABLE

It prints a line when the watch has its first record, and counts on until stdin ends. The watch must then have shown
every value of every counter, once and in order. An addition is a transaction, so the SDK's repeats count once.
"""

import itertools
import os
import sys
import threading
import time
from collections import Counter
from urllib.parse import urlsplit

import boto3
from load import client_of

from quorate.client import Client, tls_credentials

COUNTERS = [f"counter-{number}" for number in range(8)]
LAST = "is_last"
"""A counter's final write sets this attribute, so the watch knows when it has seen all."""
PAUSE_S = 0.1


def count(endpoint: str, table: str, added: Counter[str]) -> None:
    """Add to the counters in turn until stdin ends, and note each acknowledged addition."""
    client = client_of(endpoint)

    def add(name: str, also: str = "") -> None:
        update = {
            "TableName": table,
            "Key": {"pk": {"S": name}},
            "UpdateExpression": f"ADD n :one{also}",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }
        client.transact_write_items(TransactItems=[{"Update": update}])
        added[name] += 1

    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    for name in itertools.takewhile(lambda _: reader.is_alive(), itertools.cycle(COUNTERS)):
        add(name)
        time.sleep(PAUSE_S)
    for name in COUNTERS:
        add(name, f", {LAST} :one")


def end_with(failure: threading.ExceptHookArgs) -> None:
    """End the program when the writer has failed, since the watch would wait for ever."""
    threading.__excepthook__(failure)
    os._exit(1)


def main(endpoint: str, table: str) -> str:
    """Create the table, count and watch. Return what was seen."""
    address = f"{urlsplit(endpoint).hostname}:50051"
    tls = tls_credentials(os.environ["AWS_CA_BUNDLE"])
    added, seen, unfinished = Counter[str](), Counter[str](), set(COUNTERS)
    writer = threading.Thread(target=count, args=(endpoint, table, added), daemon=True)
    threading.excepthook = end_with
    with Client(address, boto3.Session().get_credentials(), tls=tls) as dynamodb:
        dynamodb.create_table(
            TableName=table,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        )
        dynamodb.wait_until_active(table)
        with dynamodb.watch(table, COUNTERS) as watch:
            writer.start()
            for record in (record for changes in watch for record in changes.records):
                if not seen:
                    print("watching", flush=True)
                item = record["dynamodb"]["NewImage"]
                seen[item["pk"]] += 1
                assert item["n"] == seen[item["pk"]], f"{item} is record {seen[item['pk']]}"
                if LAST in item:
                    unfinished.remove(item["pk"])
                if not unfinished:
                    break
    writer.join()
    assert seen == added, f"the watch has shown {seen} of {added}"
    return f"the watch has shown all {seen.total()} additions, once and in order"


if __name__ == "__main__":
    print(main(*sys.argv[1:]), flush=True)
