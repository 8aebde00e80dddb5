"""The commands on partitions, on a real cluster: what docs/run/scaling.md shows of them is what they print."""

import random
import re
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

from datamodel.items.key_encoding import encode_key
from tests.cluster.harness import ROOT, LocalCluster, running_cluster
from tests.cluster.table_secrets import stored_schema
from tests.support.waiting import wait_until

HOT_SHARE = 0.6


def examples() -> list[tuple[str, str]]:
    """Commands and what they print, in the order of the document."""
    text = (ROOT / "docs" / "run" / "scaling.md").read_text()
    section = text.split("\n## Partitions that split\n")[1].split("\n## ")[0]
    (block,) = (part for part in re.findall(r"```\n(.*?)```", section, re.S) if "$ quorate" in part)
    found = [part.partition("\n") for part in block.split("$ quorate ")[1:]]
    return [(command, output) for command, _, output in found]


def alike(text: str) -> list[str]:
    """The text without what differs from run to run: numbers, which node it is, widths of columns."""
    text = re.sub(r"storage-az\d-\d", "NODE", text)
    text = re.sub(r"[0-9a-f]{8}-([0-9a-f]{8}|end)", "HASHES", text)
    return [
        " ".join(re.sub(r"(?<!order-)\d+(\.\d+)?", "N", line).split()) for line in text.splitlines()
    ]


class Clients:
    """Write and read all orders alike, but for the one with the number `hot`, which has most of the load."""

    def __init__(self, cluster: LocalCluster, hot: int) -> None:
        self._hot = hot
        self.failures: list[str] = []
        self._ends = threading.Event()
        self._threads = [
            threading.Thread(target=self._work, args=(cluster.client(), random.Random(number)))
            for number in range(2)
        ]

    def __enter__(self) -> "Clients":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        for thread in self._threads:
            thread.join()

    def _work(self, client: Any, chance: random.Random) -> None:
        while not self._ends.is_set():
            number = self._hot if chance.random() < HOT_SHARE else chance.randrange(1_000)
            key = {"id": {"S": f"order-{number}"}}
            try:
                client.put_item(TableName="orders", Item={**key, "text": {"S": "x" * 100}})
                client.get_item(TableName="orders", Key=key, ConsistentRead=True)
            except Exception as error:  # noqa: BLE001 - each is a finding
                self.failures.append(repr(error))


def test_examples_of_the_documentation(tmp_path: Path) -> None:
    with running_cluster(tmp_path / "data") as cluster:
        client = cluster.client()
        client.create_table(
            TableName="orders",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        client.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})

        def quorate(command: str) -> str:
            done = subprocess.run(
                [sys.executable, "-m", "admin", *command.split(), "--data-dir", str(cluster.data_dir)],
                cwd=ROOT, capture_output=True, text=True, timeout=120, check=False,
            )  # fmt: skip
            said = [line.partition(" at ")[0] for line in done.stderr.splitlines()]
            assert said == ["quorate: writing to the admin"] * command.startswith("split")
            return done.stdout

        # The page's hot key lies in the upper part, which depends on the table's secret.
        schema = stored_schema(cluster, "orders")
        hot = max(range(20), key=lambda n: encode_key(0, schema, {"id": {"S": f"order-{n}"}}))
        with Clients(cluster, hot) as clients:
            time.sleep(5)
            for command, shown in examples():
                expected = shown.replace("order-7", f"order-{hot}")
                printed = quorate(command)
                print(f"$ quorate {command}\n{printed}")
                if command.startswith("split"):
                    assert alike(printed) == alike(expected)
                else:  # rates are averages of some seconds
                    wait_until(
                        lambda command=command, expected=expected: (  # type: ignore[misc]
                            alike(quorate(command)) == alike(expected)
                        ),
                        30,
                        f"{command} prints what the document says, not:\n{printed}",
                        1.0,
                    )
        assert not clients.failures
