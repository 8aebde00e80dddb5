"""Storage nodes are killed together while large items wait in their write buffers."""

import http.client
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import count

import pytest

from tests.chaos.blob_files import ALWAYS, blobs_from, wait_for_change
from tests.cluster.harness import data_directory, running_cluster, scrub
from tests.cluster.workload import Answer, WireClient
from tests.support.waiting import wait_until

WRITERS = 4
KEYS = 40
KILLS = 3


def item_of(writer: int, number: int) -> dict[str, dict[str, str]]:
    text = random.Random(f"{writer} {number}").randbytes(2000).hex()
    return {"pk": {"S": f"{writer} {number % KEYS}"}, "n": {"N": str(number)}, "text": {"S": text}}


@pytest.mark.timeout(600)
def test_no_acknowledged_item_is_lost(tmp_path):
    acknowledged = [-1] * WRITERS

    def write(writer: int) -> None:
        """Overwrite items in turn until a write fails. The next call repeats that write."""
        with closing(WireClient(cluster.http)) as own, suppress(Answer, OSError):
            for number in count(acknowledged[writer] + 1):
                own.call("PutItem", TableName="large", Item=item_of(writer, number))
                acknowledged[writer] = number

    def scan() -> list[dict[str, dict[str, str]]] | None:
        with suppress(Answer, OSError, http.client.HTTPException):
            return client.call("Scan", TableName="large", ConsistentRead=True)["Items"]
        return None

    with blobs_from(ALWAYS), running_cluster(tmp_path, "--no-restart") as cluster:
        client = WireClient(cluster.http)
        client.call(
            "CreateTable",
            TableName="large",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        )
        cluster.client().get_waiter("table_exists").wait(
            TableName="large", WaiterConfig={"Delay": 1}
        )
        names = [each["name"] for each in cluster.processes("storagenode")]
        for _ in range(KILLS):
            with ThreadPoolExecutor(WRITERS) as pool:
                writers = pool.map(write, range(WRITERS))
                try:
                    for name in 2 * names:
                        wait_for_change(data_directory(cluster, name), "grew")
                    goal = max(acknowledged) + KEYS
                    wait_until(lambda n=goal: min(acknowledged) > n, 60, "further writes")
                finally:
                    for name in names:
                        cluster.kill(name)
                list(writers)
            for name in names:
                cluster.restart(name)
            items = wait_until(scan, 120, "a strong read")
            assert len(items) == WRITERS * KEYS
            for item in items:
                writer, number = int(item["pk"]["S"].split()[0]), int(item["n"]["N"])
                assert item == item_of(writer, number)
                assert acknowledged[writer] - KEYS < number <= acknowledged[writer] + 1
        client.close()
        for name in names:
            cluster.wait_process_ready(name, 120)
        status, output = scrub(cluster)
        assert status == 0, output
