"""Routers are killed under the Python client, while it counts and watches."""

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from quorate.client import Client
from quorate.errors import OutcomeUnknown
from tests.cluster.harness import running_cluster, split_partitions
from tests.conformance.tables import create_request
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

PLAIN = [f"plain-{number}" for number in range(5)]
TRANSACTED = ["transacted-0", "transacted-1"]
WATCHED = PLAIN[1:] + TRANSACTED
KILLS_MAX = 20


def test_no_add_is_applied_twice_and_no_record_is_missed(tmp_path):
    acknowledged, unknown, seen = {key: [] for key in PLAIN + TRANSACTED}, Counter(), {}
    is_over = threading.Event()

    def count(key):
        """Each ADD also stores its own number, so the stream shows every one that was applied."""
        number = 0
        while not is_over.is_set():
            number += 1
            update = {
                "TableName": "counters",
                "Key": {"pk": key},
                "UpdateExpression": "ADD n :one SET latest = :number",
                "ExpressionAttributeValues": {":one": 1, ":number": number},
            }
            try:
                if key in TRANSACTED:
                    client.transact_write_items(TransactItems=[{"Update": update}])
                else:
                    client.update_item(**update)
                acknowledged[key].append(number)
            except OutcomeUnknown:
                unknown[key] += 1

    def follow():
        for changes in watch:
            for record in changes.records:
                image = record["dynamodb"]["NewImage"]
                seen.setdefault(image["pk"], []).append(image)

    def progress():
        for each in running:
            if each.done():
                each.result()
        return [*map(len, acknowledged.values()), sum(map(len, list(seen.values())))]

    def wait_for_progress():
        before = progress()
        wait_until(
            lambda: all(a > b + 3 for a, b in zip(progress(), before, strict=True)), 60, "progress"
        )

    def has_seen_all():
        progress()
        stored = {
            each["pk"]: each
            for each in client.scan_items(TableName="counters", ConsistentRead=True)
        }
        return all(seen[key][-1] == stored[key] for key in WATCHED)

    # The routers share a port at first. From its first restart on, one listens at this address instead.
    other_address = f"127.0.0.1:{free_ports(1)[0]}"
    with (
        running_cluster(tmp_path, "--routers=2", "--no-restart") as cluster,
        Client([cluster.grpc, other_address], timeout=90) as client,
        ThreadPoolExecutor(len(acknowledged) + 1) as pool,
    ):
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        client.create_table(**create_request("counters", "S"), StreamSpecification=stream)
        client.wait_until_active("counters")
        routers = [each["name"] for each in cluster.processes("router")]
        with client.watch("counters", WATCHED) as watch:
            running = [pool.submit(follow), *(pool.submit(count, key) for key in acknowledged)]
            try:
                for kill in range(KILLS_MAX):
                    wait_for_progress()
                    if kill >= 4 and len(unknown) > 2:
                        break
                    cluster.kill(router := routers[kill % 2])
                    if kill == 1:
                        assert split_partitions(cluster, "counters")
                    wait_for_progress()
                    address = (other_address, cluster.grpc)[kill % 2]
                    cluster.restart(router, f"--grpc-listen={address}")
                    cluster.wait_process_ready(router)
            finally:
                is_over.set()
            for each in running[1:]:
                each.result()
            wait_until(has_seen_all, 60, "the last records")

    assert len(unknown) > 2, "the kills must hit writes in flight"
    assert unknown.keys() <= set(PLAIN), "a transaction is repeated under its token"
    assert seen.keys() == set(WATCHED)
    for key, images in seen.items():
        assert [each["n"] for each in images] == list(range(1, len(images) + 1))
        applied = {each["latest"] for each in images}
        assert len(applied) == len(images)
        assert applied.issuperset(acknowledged[key])
