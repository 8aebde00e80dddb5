"""A table with clients at work, whose every acknowledged write is known, for scenes that convert it."""

import itertools
import math
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from admin.control import conversions, key_conversion
from admin.control.conversions import copier, handover, sides
from admin.control.splits.split_jobs import leave_split
from admin.control.strong_tables import conversion
from catalog.job_kinds import CONVERT_KEYS, MAKE_REGIONAL, MAKE_STRONG
from catalog.rows import JobRow
from datamodel.items.key_encoding import hash_share
from runtime.cluster.catalog import CatalogClient
from tests.simulation.clusters.clients import definition
from tests.simulation.patching import mutated
from tests.simulation.strong.installation import A, B, C, Installation, Layout, three_regions

TABLE = "things"
NEAR = {(A, B): 0.02, (B, C): 0.04, (A, C): 0.05}
SMALL = (
    (sides, "PAGE_ITEMS", 3),
    (sides, "WRITE_ACTIONS_MAX", 2),
    (copier, "ROUND_BYTES", 4_000),
    (copier, "ROUND_PAGES_MAX", 1),
    (copier, "ROUND_TOKENS", 2),
    (copier, "PARTITION_TOKENS_MIN", 8),
    (handover, "CHECKPOINT_S", 0.3),
)
"""Bounds made small, so that a copy of some dozen items has many rounds."""
COUNTERS = ("left", "right")
_CONVERSION = tuple(
    str(Path(each.__file__).parent) for each in (conversion, conversions, key_conversion)
)


def key_of(name):
    return {"pk": {"S": name}, "sk": {"S": name}}


class Work:
    """Clients in one region that repeat each request until it succeeds, as an SDK does.

    Two of them put and delete items of their own. A third adds to two counters in transactions, and sends each
    transaction again under its token some time later.

    Attributes:
        items: What the table must hold in the end, by name, beside the counters.
        longest_wait_s: The longest time between two successes of one client.
    """

    THINK_S = 0.25

    def __init__(self, regions: Installation, items: int) -> None:
        self.regions = regions
        self.region = A
        self.longest_wait_s = 0.0
        self._numbers = itertools.count(1)
        self._names = [f"item{number}" for number in range(items)]
        self.items = {name: self._item(name) for name in self._names}
        self._transactions: list[dict] = []
        self._is_on = False
        self._running = 0
        table = definition(TABLE, 2, has_indexes=True)
        table["GlobalSecondaryIndexes"] = [
            {
                "IndexName": "global",
                "KeySchema": [{"AttributeName": "w", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }
        ]
        regions.create(A, table)
        for first in range(0, items, 25):
            puts = [
                {"PutRequest": {"Item": self.items[n]}} for n in self._names[first : first + 25]
            ]
            assert not regions.must(A, "BatchWriteItem", RequestItems={TABLE: puts})[
                "UnprocessedItems"
            ]

    def _item(self, name):
        number = next(self._numbers)
        return key_of(name) | {"v": {"N": str(number)}, "w": {"S": f"w{number % 5}"}}

    def begin(self) -> None:
        self._is_on, self._running = True, 3
        self._change(self._names[::2])
        self._change(self._names[1::2])
        self._transact(is_new=True)

    def _repeat(self, operation, members, then: Callable[[], None], since=math.inf) -> None:
        world = self.regions.world
        since = min(since, world.now)

        def answered(status, body):
            if status != 200:
                is_conflict = "Transaction" in body.get("__type", "")
                assert status in (0, 500, 503) or is_conflict, (operation, status, body)
                world.after(0.1, self._repeat, operation, members, then, since)
                return
            self.longest_wait_s = max(self.longest_wait_s, world.now - since)
            world.after(self.THINK_S * (0.5 + world.rng.random()), self._go_on, then)

        self.regions.clusters[self.region].routers[0].call(operation, members, answered)

    def _go_on(self, then) -> None:
        if self._is_on:
            then()
        else:
            self._running -= 1

    def _change(self, names) -> None:
        rng = self.regions.world.rng
        name = rng.choice(names)
        if rng.random() < 0.35:
            self.items.pop(name, None)
            request = "DeleteItem", {"TableName": TABLE, "Key": key_of(name)}
        else:
            self.items[name] = self._item(name)
            request = "PutItem", {"TableName": TABLE, "Item": self.items[name]}
        self._repeat(*request, lambda: self._change(names))

    def _transact(self, *, is_new: bool) -> None:
        if is_new:
            update = {
                "UpdateExpression": "ADD n :one",
                "ExpressionAttributeValues": {":one": {"N": "1"}},
            }
            actions = [
                {"Update": {"TableName": TABLE, "Key": key_of(n), **update}} for n in COUNTERS
            ]
            token = f"token{len(self._transactions)}"
            self._transactions.append({"TransactItems": actions, "ClientRequestToken": token})
        members = self._transactions[-1 if is_new else -min(2, len(self._transactions))]
        self._repeat("TransactWriteItems", members, lambda: self._transact(is_new=not is_new))

    def end(self) -> None:
        """Let the clients finish, and check the table and its indexes."""
        self._is_on = False
        self.regions.until(lambda: not self._running)
        self.check()

    def check(self) -> None:
        count = {"n": {"N": str(len(self._transactions))}}
        counters = {name: key_of(name) | count for name in COUNTERS if self._transactions}
        assert self.scan(ConsistentRead=True) == self.items | counters
        local = self.regions.must(self.region, "DescribeTable", TableName=TABLE)["Table"]
        for index in local["LocalSecondaryIndexes"]:
            assert (
                self.scan(IndexName=index["IndexName"], ConsistentRead=True).keys()
                == self.items.keys()
            )
        self.regions.wait(
            lambda: "" if self.scan(IndexName="global") == self.items else "global", "index", 5.0
        )

    def scan(self, **members):
        page = self.regions.must(self.region, "Scan", TableName=TABLE, **members)
        assert "LastEvaluatedKey" not in page
        return {item["sk"]["S"]: item for item in page["Items"]}

    # --- what scenes look at and do ---

    def job(self, region=A) -> JobRow | None:
        """Return a region's conversion job."""
        jobs = self.regions.clusters[region].view.jobs.values()
        kinds = (MAKE_STRONG.name, MAKE_REGIONAL.name, CONVERT_KEYS.name)
        return next((job for job in jobs if job.kind in kinds), None)

    def step(self, region=A) -> str:
        job = self.job(region)
        return "" if job is None else job.step

    def split(self, cluster, name=TABLE) -> None:
        """Have a table's widest partition in a cluster split, and wait for it."""
        table_id = cluster.view.tables[name].table_id
        count = len(cluster.view.partitions(table_id))
        row = max(cluster.view.partitions(table_id), key=_width)
        admin = next(each for each in cluster.admins if each.product.lease.is_held)
        while not self.regions.in_admin(
            admin, leave_split(admin.product.catalog, row, 0, reason="a scene")
        ):
            self.regions.run(0.05)
        self.regions.until(lambda: len(cluster.view.partitions(table_id)) > count, 10.0)


def _width(row) -> float:
    return hash_share(row.start, row.end)


@contextmanager
def converting(items: int = 12, *, seed: int = 0, layout: Layout | None = None) -> Iterator[Work]:
    """Yield the clients of a new regional table in A. They have not begun yet."""
    with mutated(SMALL), three_regions(seed, layout or Layout(NEAR)) as regions:
        for cluster in regions.all_clusters():
            for node in cluster.nodes:
                node.send_at_once()
        yield Work(regions, items)


Intercept = Callable[[tuple[str, ...], Callable[[], Awaitable[None]]], Awaitable[None]]


def functions(places):
    """Return the names of the functions in the places of `catalog_writes_of_conversions`."""
    return {name.partition(":")[0] for place in places for name in place}


@contextmanager
def catalog_writes_of_conversions(intercept: Intercept) -> Iterator[None]:
    """Pass each write that a conversion makes to a catalog through `intercept(place, write)`.

    `place` names the lines of the conversion's code from which it is made.
    """
    write = CatalogClient.write

    async def intercepted(catalog, rows, *rest):
        frame, place = sys._getframe(), []
        while frame is not None:
            if frame.f_code.co_filename.startswith(_CONVERSION):
                place.append(f"{frame.f_code.co_name}:{frame.f_lineno}")
            frame = frame.f_back
        if place:
            await intercept(tuple(place), lambda: write(catalog, rows, *rest))
        else:
            await write(catalog, rows, *rest)

    with mock.patch.object(CatalogClient, "write", intercepted):
        yield
