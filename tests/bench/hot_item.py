"""How fast the changes of one item reach each kind of target, as a share of the rate of different items.

One client writes to `quorate local` without a pause. A rate counts from its first write until the last change has
arrived. Every target answers after 5 ms. Kafka is librdkafka's mock cluster, with three brokers.
"""

import argparse
import json
import statistics
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer

from quorate.testing import local
from tests.bench.frame import markdown
from tests.cluster.workload import WireClient
from tests.support.triggers import create_table, http_function

ANSWER_MS = 5
DESTINATIONS = {
    "Kafka": "arn:aws:kafka:us-east-1:000000000000:topic/changes?format=debezium",
    "Kinesis": "arn:aws:kinesis:us-east-1:000000000000:stream/changes",
}


def _function(_event, _context) -> None:
    time.sleep(ANSWER_MS / 1000)


def _kinesis(request) -> tuple[int, bytes]:
    time.sleep(ANSWER_MS / 1000)
    return 200, json.dumps({"Records": [{} for _ in request.get("Records", ())]}).encode()


def _rate(db, table: str, keys: list[str]) -> float:
    client, began = WireClient(db.client_options["endpoint_url"]), time.monotonic()
    for key in keys:
        # A write that changes nothing makes no record.
        item = {"pk": {"S": key}, "n": {"N": str(time.monotonic_ns())}}
        client.call("PutItem", TableName=table, Item=item)
    db.triggers.wait()
    return len(keys) / (time.monotonic() - began)


def _row(db, target: str, changes: int, rounds: int) -> list[str]:
    create_table(client := db.client(), target, stream=None)
    if target in DESTINATIONS:
        client.enable_kinesis_streaming_destination(
            TableName=target, StreamArn=DESTINATIONS[target]
        )
        db.triggers.wait()
        answer = client.describe_kinesis_streaming_destination(TableName=target)
        assert answer["KinesisDataStreamDestinations"][0]["DestinationStatus"] == "ACTIVE", answer
    else:
        db.triggers.add(target, _function)
    _rate(db, target, ["connects"])
    turns = [
        (_rate(db, target, ["hot"] * changes), _rate(db, target, list(map(str, range(changes)))))
        for _ in range(rounds)
    ]
    ratios = [hot / different for hot, different in turns]
    return [
        target,
        *(f"{statistics.median(rates):.0f}" for rates in zip(*turns, strict=True)),
        f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
    ]


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--changes", type=int, default=1000, help="in each turn (1,000)")
    parser.add_argument("--rounds", type=int, default=5, help="of both turns (5)")
    flags = parser.parse_args()
    mock = Producer({"test.mock.num.brokers": 3, "test.mock.broker.rtt": ANSWER_MS, "log_level": 0})
    brokers = ",".join(f"{b.host}:{b.port}" for b in mock.list_topics(timeout=30).brokers.values())
    with tempfile.TemporaryDirectory() as folder, http_function(_kinesis) as url:
        (file := Path(folder, "kafka.properties")).write_text(f"bootstrap.servers={brokers}")
        with local(f"--kafka-config={file}", f"--trigger-endpoints=kinesis={url}") as db:
            rows = [
                _row(db, target, flags.changes, flags.rounds)
                for target in (*DESTINATIONS, "function")
            ]
    print(markdown(["Target", "One item, changes/s", "Different items", "Ratio"], rows))


if __name__ == "__main__":
    main()
