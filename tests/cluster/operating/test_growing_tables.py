"""A table that grows and heats up is split again and again under its clients, and none of them notices.

No request is tried again here, so that a split may delay one and nothing else. What follows the table (indexes,
stream, time to live) is exact in the end.
"""

import http.client
import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.chaos.feeds import FeedChecks
from tests.chaos.stream_checks import EXPIRY
from tests.chaos.tables import INDEXES, dress, index_members
from tests.cluster.fault_table import create_table
from tests.cluster.harness import is_whole, running_cluster
from tests.cluster.workload import Answer, Clients, WireClient
from tests.support.waiting import wait_until

TABLE = "growing"
STORAGE_NODES = 5
GROUPS = 10
"""So many partitions the table and its indexes have in the end; they begin with three."""
GROWS_S = 150.0
SPLIT_BYTES = 150_000
SPLIT_WRITE_UNITS = 60
PAD = "x" * 2_000
STAYING = 300
"""Items that are there all the time, and nobody changes."""
CLIENTS = 3
SLOWEST_S = 5.0


class Owners(Clients):
    """Each client writes items of its own, and always finds them as it left them.

    Attributes:
        failures: Whatever was not answered as it should be.
        done: Requests by kind.
        slowest_s: The longest one.
        final: The values that items must have in the end, by key.
    """

    def __init__(self, endpoint: str) -> None:
        super().__init__(CLIENTS + 1)
        self.failures: list[str] = []
        self.done: Counter[str] = Counter()
        self.slowest_s = 0.0
        self.final: dict[str, int] = {}
        self._endpoint = endpoint
        self._lock = threading.Lock()
        self._values = 0

    def run(self, number: int) -> None:
        """Until told to stop, or something is wrong."""
        client = WireClient(self._endpoint)
        if number == CLIENTS:
            self._walk(client)
            return
        chance = random.Random(number)
        owned: dict[str, int] = {}
        while not self.is_over.is_set() and not self.failures:
            grown = len(owned) * 0.7 + 20  # mostly known ones, and always some new
            keys = [f"{number}-{chance.randrange(int(grown) + 1)}" for _ in range(2)]
            if chance.random() < 0.4:
                keys[0] = f"{number}-{len(owned)}"
            kind = chance.choices(
                ("put", "get", "glance", "write", "read", "expire"), (12, 3, 2, 3, 1, 1)
            )[0]
            self._one(client, kind, keys, owned)
        with self._lock:
            self.final |= owned

    def _one(self, client: WireClient, kind: str, keys: list[str], owned: dict[str, int]) -> None:
        began = time.monotonic()
        try:
            found = self._do(client, kind, keys, owned)
        except (Answer, OSError, http.client.HTTPException) as error:
            found = repr(error)
        passed = time.monotonic() - began
        with self._lock:
            self.done[kind] += 1
            self.slowest_s = max(self.slowest_s, passed)
            if found:
                self.failures.append(f"{kind} {keys} after {passed:.2f} s: {found}")

    def _do(self, client: WireClient, kind: str, keys: list[str], owned: dict[str, int]) -> str:
        """One request; what was wrong with its answer."""
        key = {"pk": {"S": keys[0]}}
        match kind:
            case "put":
                client.call("PutItem", TableName=TABLE, Item=self._item(keys[0], owned))
            case "get" | "glance":
                answer = client.call(
                    "GetItem", TableName=TABLE, Key=key, ConsistentRead=kind == "get"
                )
                return self._differs([answer], keys[:1], owned)
            case "write":
                items = [self._item(each, owned) for each in dict.fromkeys(keys)]
                client.call(
                    "TransactWriteItems",
                    TransactItems=[{"Put": {"TableName": TABLE, "Item": item}} for item in items],
                )
            case "read":
                keys = list(dict.fromkeys(keys))
                gets = [{"Get": {"TableName": TABLE, "Key": {"pk": {"S": each}}}} for each in keys]
                answers = client.call("TransactGetItems", TransactItems=gets)["Responses"]
                return self._differs(answers, keys, owned)
            case "expire":
                past = {"pk": {"S": f"past-{keys[0]}"}, "v": {"N": "0"}}
                expiry = {EXPIRY: {"N": str(int(time.time()) - 1)}}
                client.call("PutItem", TableName=TABLE, Item={**past, **expiry})
        return ""

    def _item(self, key: str, owned: dict[str, int]) -> dict[str, Any]:
        with self._lock:
            self._values += 1
            value = self._values
        owned[key] = value
        others = {name: what for name, what in dress(value).items() if what is not None}
        return {"pk": {"S": key}, "v": {"N": str(value)}, "pad": {"S": PAD}, **others}

    def _differs(
        self, answers: list[dict[str, Any]], keys: list[str], owned: dict[str, int]
    ) -> str:
        for answer, key in zip(answers, keys, strict=True):
            found = answer.get("Item")
            value = None if found is None else int(found["v"]["N"])
            if value != owned.get(key):
                return f"{key} is {value}, not {owned.get(key)}"
        return ""

    def _walk(self, client: WireClient) -> None:
        """Read the whole table, page by page: each item that stays comes once, whatever is split meanwhile."""
        expected = {f"stay-{number}" for number in range(STAYING)}
        while not self.is_over.is_set() and not self.failures:
            seen: Counter[str] = Counter()
            members: dict[str, Any] = {
                "TableName": TABLE,
                "Limit": 60,
                "ProjectionExpression": "pk",
            }
            try:
                while True:
                    page = client.call("Scan", **members)
                    seen.update(item["pk"]["S"] for item in page["Items"])
                    if "LastEvaluatedKey" not in page:
                        break
                    members["ExclusiveStartKey"] = page["LastEvaluatedKey"]
                    time.sleep(0.01)
            except (Answer, OSError, http.client.HTTPException) as error:
                self.failures.append(f"scan: {error!r}")
                return
            twice = [key for key, count in seen.items() if count > 1]
            if twice or expected - seen.keys():
                missing = sorted(expected - seen.keys())
                self.failures.append(f"a walk found {twice[:5]} twice, and {missing[:5]} never")
            self.done["walk"] += 1


def groups(cluster: Any) -> int:
    """Partitions of the table and of its indexes."""
    (table,) = (each for each in cluster.status()["tables"] if each["name"] == TABLE)
    return len(table["partitions"])


@pytest.mark.timed
def test_nobody_notices_that_a_table_is_split(tmp_path: Path, tell: Callable[[str], None]) -> None:
    flags = ["--storage-nodes", str(STORAGE_NODES), "--split-bytes", str(SPLIT_BYTES)]
    flags += ["--split-write-units", str(SPLIT_WRITE_UNITS)]
    with running_cluster(tmp_path / "data", *flags) as cluster:
        create_table(
            cluster, 1, TABLE,
            attributes={name: kind for index in INDEXES for name, kind in index.keys},
            GlobalSecondaryIndexes=index_members(),
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        )  # fmt: skip
        client = WireClient(cluster.http)
        live = {"Enabled": True, "AttributeName": EXPIRY}
        client.call("UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=live)
        for number in range(STAYING):
            item = {"pk": {"S": f"stay-{number}"}, "v": {"N": "0"}}
            client.call("PutItem", TableName=TABLE, Item=item)
        table: Any = SimpleNamespace(name=TABLE)
        began = time.monotonic()
        with FeedChecks(cluster, table, 1) as feeds:
            with Owners(cluster.http) as owners:
                wait_until(
                    lambda: owners.failures or groups(cluster) >= GROUPS,
                    GROWS_S,
                    f"{GROUPS} groups",
                    2.0,
                )
            grown_s = time.monotonic() - began
            assert not owners.failures
            wrong = feeds.settle({}, owners.final)
            assert not wrong
        assert owners.slowest_s < SLOWEST_S
        assert owners.done["walk"] > 1
        wait_until(lambda: is_whole(cluster, set()), 30, "three replicas of each partition")
        tell(
            f"{groups(cluster)} groups after {grown_s:.0f} s, {owners.done.total()} requests {dict(owners.done)},"
            f" slowest {owners.slowest_s:.3f} s, {feeds.ledger.records} stream records"
        )
