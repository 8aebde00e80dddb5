"""A bad writer, good writers that go on, a rewind under faults, and a model of what the table must hold.

`test_rewind.py` runs it.
"""

import http.client
import json
import os
import random
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from tests.cluster.harness import ROOT, LocalCluster, split_partitions
from tests.cluster.workload import Answer, Clients, WireClient
from tests.support.waiting import wait_until

Item = dict[str, Any]

ITEMS_PER_KEY = 2
"""Of each partition key at first. An item's number is twice that of its partition key, plus its sort key."""
GLOBAL, LOCAL = "by-status", "by-rank"
GOOD_WRITERS = 4
TIMEOUT_S = 120.0


def definition(name: str) -> dict[str, Any]:
    def schema(*names: str) -> list[dict[str, str]]:
        kinds = ("HASH", "RANGE")
        return [{"AttributeName": n, "KeyType": k} for n, k in zip(names, kinds, strict=True)]

    def index(name: str, *names: str) -> list[dict[str, Any]]:
        return [
            {
                "IndexName": name,
                "KeySchema": schema(*names),
                "Projection": {"ProjectionType": "ALL"},
            }
        ]

    types = {"pk": "S", "sk": "N", "status": "S", "rank": "N"}
    return {
        "TableName": name,
        "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": schema("pk", "sk"),
        "AttributeDefinitions": [
            {"AttributeName": n, "AttributeType": t} for n, t in types.items()
        ],
        "GlobalSecondaryIndexes": index(GLOBAL, "status", "pk"),
        "LocalSecondaryIndexes": index(LOCAL, "pk", "rank"),
    }


def key_of(number: int) -> Item:
    """Negative numbers are the items that the bad writer adds beside those of the same magnitude."""
    partition, sort = divmod(abs(number), ITEMS_PER_KEY)
    return {
        "pk": {"S": f"customer-{partition}"},
        "sk": {"N": str(sort + ITEMS_PER_KEY * (number < 0))},
    }


def number_of(item: Item) -> int:
    is_added, sort = divmod(int(item["sk"]["N"]), ITEMS_PER_KEY)
    number = int(item["pk"]["S"].removeprefix("customer-")) * ITEMS_PER_KEY + sort
    return -number if is_added else number


def first_item(number: int) -> Item:
    """The item as it is loaded. One in five is in the global index, and two in three are in the local one."""
    item = key_of(number) | {"text": {"S": f"{number * 2654435761:x}".ljust(100, ".")}}
    if number % 5 == 0:
        item["status"] = {"S": f"open-{number % 1000}"}
    if number % 3:
        item["rank"] = {"N": str(number % 97)}
    return item


def call(client: WireClient, operation: str, **members: Any) -> Any:
    """Repeat a request, which must be idempotent, until it is answered."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return client.call(operation, **members)
        except (Answer, OSError, http.client.HTTPException) as error:
            is_final = (
                isinstance(error, Answer) and error.status < 500 and "Throughput" not in error.code
            )
            if is_final or time.monotonic() > deadline:
                raise
            time.sleep(0.05)


class Model:
    """A table, and what it must hold: `size` first items, except for those in `written`."""

    def __init__(self, cluster: LocalCluster, table: str, size: int) -> None:
        self.cluster, self.table, self.size = cluster, table, size
        self.written: dict[int, Item | None] = {}

    def item(self, number: int) -> Item | None:
        if number in self.written:
            return self.written[number]
        return first_item(number) if 0 <= number < self.size else None

    def items(self) -> Iterator[Item]:
        numbers = (*range(self.size), *(each for each in self.written if each < 0))
        return filter(None, map(self.item, numbers))

    def client(self) -> WireClient:
        return WireClient(self.cluster.http, timeout_s=60, region=self.cluster.region)

    def wait_for_archive(self) -> None:
        """Return when the table, whose point-in-time recovery is on, can be read as it is now."""
        client, at_s = self.client(), time.time()

        def has_it() -> bool:
            described = call(client, "DescribeContinuousBackups", TableName=self.table)
            recovery = described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            return recovery.get("LatestRestorableDateTime", 0) > at_s

        wait_until(has_it, 10 * TIMEOUT_S, "the archive has the table", 0.1)

    def write(self, items: dict[int, Item | None]) -> None:
        """Write to the table, and not to the model."""
        requests = [
            {"DeleteRequest": {"Key": key_of(number)}}
            if item is None
            else {"PutRequest": {"Item": item}}
            for number, item in items.items()
        ]

        def write(first: int) -> None:
            client = self.client()
            for at in range(25 * first, len(requests), 25 * 4):
                left = {self.table: requests[at : at + 25]}
                while left:
                    left = call(client, "BatchWriteItem", RequestItems=left)["UnprocessedItems"]

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(write, range(4)))

    def wrong_items(self, index: str = "", client: WireClient | None = None) -> list[Any]:
        """Return how the table or one of its indexes differs from the model."""
        client = client or self.client()
        needed = {GLOBAL: "status", LOCAL: "rank", "": "pk"}[index]
        members = {"TableName": self.table, "ConsistentRead": index != GLOBAL}
        members |= {"IndexName": index} if index else {}
        count, wrong = 0, []
        while True:
            page = call(client, "Scan", **members)
            count += page["Count"]
            wrong += [each for each in page["Items"] if each != self.item(number_of(each))]
            if "LastEvaluatedKey" not in page:
                break
            members["ExclusiveStartKey"] = page["LastEvaluatedKey"]
        expected = sum(needed in each for each in self.items())
        return wrong + [f"{count} items instead of {expected}"] * (count != expected)

    def check(self, *indexes: str) -> None:
        wrong = self.wrong_items()
        assert not wrong, (len(wrong), wrong[:3], wrong[-1])
        for index in indexes:
            wait_until(
                lambda name=index: not self.wrong_items(name), TIMEOUT_S, f"{index} is right", 0.5
            )


def now() -> str:
    """Return a time between all writes that were answered and all that follow."""
    time.sleep(0.003)
    at = time.time()
    time.sleep(0.003)
    return f"{at:.3f}"


def bad_writes(model: Model, count: int, chance: random.Random) -> dict[int, Item | None]:
    """Return `count` items as a bad deployment would overwrite, delete or add them, by their numbers."""
    writes: dict[int, Item | None] = {}
    written = {abs(number) // ITEMS_PER_KEY for number in model.written}
    untouched = [each for each in range(1, model.size // ITEMS_PER_KEY) if each not in written]
    for partition in chance.sample(untouched, count // ITEMS_PER_KEY):
        for number in range(partition * ITEMS_PER_KEY, (partition + 1) * ITEMS_PER_KEY):
            bad = {
                "status": {"S": f"bad-{number % 1000}"},
                "rank": {"N": "-1"},
                "bad": {"BOOL": True},
            }
            kind = chance.choices(("overwrite", "delete", "add"), (70, 15, 15))[0]
            place = -number if kind == "add" else number
            writes[place] = None if kind == "delete" else key_of(place) | bad
    return writes


class GoodWriters(Clients):
    """Clients that keep writing under other partition keys, and also to spoiled items once `may_race` is set.

    A write only adds an attribute, which no condition of DynamoDB could notice. Each item has one writer, so the
    model is that writer's last answer.

    Attributes:
        touched: The spoiled items that they have written.
        raced: Those of them that the rewind had not put back yet.
    """

    def __init__(self, model: Model, spoiled: dict[int, Item | None], rate: float) -> None:
        super().__init__(GOOD_WRITERS)
        self._model, self._spoiled, self._pause_s = model, spoiled, GOOD_WRITERS / rate
        self.may_race = False
        self.touched: set[int] = set()
        self.raced: set[int] = set()
        self.answered: list[int] = []
        self.errors: list[Exception] = []

    def run(self, number: int) -> None:
        client, chance = self._model.client(), random.Random()
        taken = {abs(each) // ITEMS_PER_KEY for each in self._spoiled}
        own = [each for each in self._spoiled if each % GOOD_WRITERS == number]
        own = own[: len(own) // 4]  # the rest is left to the rewind, however slow the machine is
        try:
            while not self.is_over.wait(self._pause_s):
                other = chance.randrange(number, self._model.size, GOOD_WRITERS)
                if self.may_race and own and chance.random() < 0.25:
                    self._race(client, own.pop())
                elif other // ITEMS_PER_KEY not in taken:
                    self._write(client, other)
        except (Answer, OSError, http.client.HTTPException) as error:
            self.errors.append(error)

    def wait_for_writes(self) -> None:
        enough = len(self.answered) + 20
        wait_until(lambda: len(self.answered) > enough or self.errors, TIMEOUT_S, "good writes")

    def _race(self, client: WireClient, number: int) -> None:
        before = self._spoiled[number] or key_of(number)
        item = self._write(client, number)
        self.touched.add(number)
        if item == before | {"good": item["good"]}:
            self.raced.add(number)

    def _write(self, client: WireClient, number: int) -> Item:
        item = call(
            client, "UpdateItem", TableName=self._model.table, Key=key_of(number), ReturnValues="ALL_NEW",
            UpdateExpression="SET good = :at", ExpressionAttributeValues={":at": {"N": str(time.time_ns())}},
        )["Attributes"]  # fmt: skip
        self._model.written[number] = item
        self.answered.append(number)
        return item


class Rewinding:
    """`quorate rewind --json` as a process. It notes its start beside the cluster's directory."""

    def __init__(self, model: Model, *arguments: str) -> None:
        folder = model.cluster.data_dir
        command = [sys.executable, "-m", "admin", "rewind", model.table, "--data-dir", str(folder)]
        self.process = subprocess.Popen(
            [*command, "--json", *arguments],
            cwd=ROOT, env=os.environ | {"XDG_STATE_HOME": str(folder.parent / "state")},
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
        )  # fmt: skip

    def __enter__(self) -> "Rewinding":
        return self

    def __exit__(self, *_: object) -> None:
        with self.process:
            self.process.kill()

    def announced(self) -> str:
        """Wait until it names the time for undoing it, and return that."""
        said = ""
        for line in self.process.stderr:
            said += line
            if found := re.search(r"To undo it, rewind --to (\S+)", line):
                return found[1]
        raise AssertionError(said)

    def report(self) -> dict[str, Any]:
        """Wait for its end, and return its report, which must agree with its exit code."""
        out, err = self.process.communicate(timeout=10 * TIMEOUT_S)
        assert self.process.returncode in (0, 3), (out, err)
        report = json.loads(out)
        assert self.process.returncode == (3 if report["left_alone"] or report["refused"] else 0)
        return report


def rewind(model: Model, *arguments: str) -> dict[str, Any]:
    """Run a rewind to its end, and return its report."""
    with Rewinding(model, *arguments) as running:
        return running.report()


class Undone(NamedTuple):
    """A mistake and its rewind."""

    spoiled: dict[int, Item | None]
    arguments: list[str]
    report: dict[str, Any]


def spoil_and_rewind(
    model: Model, count: int, seed: int, *, good_rate: float, rate_under_faults: int = 0
) -> Undone:
    """Spoil items and rewind their partition keys, while good writers write `good_rate` times a second.

    With `rate_under_faults`, a first run writes at that pace, which must let it outlast the faults: the table is
    split, a storage node is killed, and then the command. The second run ends before that node is back.
    """
    spoiled = bad_writes(model, count, random.Random(seed))
    file = model.cluster.data_dir.parent / f"keys-{seed}.txt"
    file.write_text("".join(f"{key_of(number)['pk']['S']}\n" for number in spoiled))
    with GoodWriters(model, spoiled, good_rate) as good:
        arguments = ["--to", now(), "--partition-keys-from", str(file)]
        model.write(spoiled)
        good.wait_for_writes()
        first_start, victim = "", ""
        if rate_under_faults:
            with Rewinding(model, *arguments, "--yes", "--rate", str(rate_under_faults)) as running:
                first_start = running.announced()
                good.may_race = True
                victim = _cause_faults(model, spoiled)
                assert running.process.poll() is None, "the rewind has ended before it was killed"
            good.wait_for_writes()
        with Rewinding(model, *arguments, "--yes") as running:
            start = running.announced()
            good.may_race = True
            report = running.report()
    if victim:
        model.cluster.restart(victim)
        model.cluster.wait_process_ready(victim, TIMEOUT_S)
    assert not good.errors
    assert start == report["undo_to"] == (first_start or start)
    counts, left_alone = report["counts"], {number_of(each["key"]) for each in report["left_alone"]}
    assert sum(counts.values()) == count, counts
    assert good.raced <= left_alone <= good.touched
    assert report["continued"] == (counts["back_already"] > 0) == bool(rate_under_faults)
    return Undone(spoiled, arguments, report)


def _cause_faults(model: Model, spoiled: dict[int, Item | None]) -> str:
    """Split the table, and kill a node that leads a part of it. Return that node when the rewind has gone on."""
    # Good writers do not race for the last items.
    watched = [key_of(number) for number, item in spoiled.items() if item and number > 0][-100:]
    cluster, client = model.cluster, model.client()

    def still_spoiled() -> int:
        keys = {model.table: {"Keys": watched, "ConsistentRead": True}}
        answer = call(client, "BatchGetItem", RequestItems=keys)
        unread = answer["UnprocessedKeys"].get(model.table, {}).get("Keys", [])
        return len(unread) + sum("bad" in each for each in answer["Responses"][model.table])

    def wait_for_progress() -> None:
        before = still_spoiled()
        wait_until(lambda: still_spoiled() < before, TIMEOUT_S, "the rewind writes", 0.1)

    def leader() -> str:
        status = cluster.status()
        names = {node["node_id"]: node["name"] for node in status["nodes"]}
        (table,) = (each for each in status["tables"] if each["name"] == model.table)
        replicas = table["partitions"][0]["replicas"]
        return next((names[each["node_id"]] for each in replicas if each["role"] == "leader"), "")

    wait_for_progress()
    assert split_partitions(cluster, model.table)
    victim = wait_until(leader, TIMEOUT_S, "a leader")
    cluster.kill(victim)
    wait_for_progress()
    return victim
