"""The application of a mixed run: counters, lists and a bank, each spread over two tables.

The books are closed at the end and after each recovery: all that clients were told is judged by the items. After a
recovery the clients go on with new items.
"""

import itertools
from collections.abc import Sequence
from typing import Any

from cli.recovery.plan import Plan
from tests.conformance.tables import create_request
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.clients import Clients
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.copies import call
from tests.simulation.groups.recovery.losses import Losses
from tests.simulation.mixed.journals import JOURNALS, Journals
from tests.simulation.parts import Part, attempt, repeat, wait
from tests.simulation.patching import yes
from tests.simulation.strong.clients import NOT_EXECUTED
from tests.support.clients.environment import Json, OnAnswer, error_code
from tests.support.clients.transactions import Bank, Counters, Lists, Transactor, values_of

TABLES = ("north", "south")
ALL_TABLES = (*JOURNALS, *TABLES)
STEPS_PER_S = 3.0
"""Clients are slow but for a `rush`, so that the CPU of a run is spent where something happens."""
ATTEMPTS_MAX = 4


def items_of(cluster: Cluster, table: str) -> dict[str, Json]:
    """Read a whole table strongly, and return its items by key."""
    items, members = {}, {"TableName": table, "ConsistentRead": True}
    while True:
        page = call(cluster, "Scan", 90.0, **members)
        items |= {item["pk"]["S"]: item for item in page["Items"]}
        if "LastEvaluatedKey" not in page:
            return items
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]


class Books(Part):
    """The clients, and what they were told.

    Attributes:
        settings: Further members of each table's CreateTable, which other parts may add to.
        visited: Routers of other regions that clients use too.
        locked_until: Until when each table's key may be refused.
        is_paused: Whether clients send nothing for now.
        partitions: The numbers of partitions from which each table draws its own.
    """

    partitions = (1, 1, 2)

    def __init__(self, cluster: Cluster, losses: Losses) -> None:
        self._cluster, self._world, self._losses = cluster, cluster.world, losses
        self._clients = Clients(self._world, cluster.routers, has_indexes=False)
        self._numbers = itertools.count(1)
        self.journals = Journals(self._world, self._send, self._numbers)
        self.settings: dict[str, Json] = {name: {} for name in ALL_TABLES}
        self.visited: list[Any] = []
        self.locked_until: dict[str, float] = {}
        self.is_paused = False

    def set_up(self) -> None:
        rng, nodes = self._world.rng, self._cluster.nodes
        wait(self._world, lambda: not all(node.has_cluster for node in nodes), "no-start")
        for name in ALL_TABLES if rng.random() < 0.8 else rng.sample(ALL_TABLES, len(ALL_TABLES)):
            self.create(name)
        self.open()

    def create(self, name: str) -> None:
        """Create one of the tables, and wait until it is active."""
        rng = self._world.rng
        tags = [{"Key": "quorate:partitions", "Value": str(rng.choice(self.partitions))}]
        members = create_request(name, "S", Tags=tags, **self.settings[name])
        if rng.random() < 0.25:
            members["StreamSpecification"] = {
                "StreamEnabled": True,
                "StreamViewType": "NEW_AND_OLD_IMAGES",
            }

        def why_not() -> object:
            if (status := self.status_of(name)) == "ResourceNotFoundException":
                return attempt(self._cluster.routers[0], "CreateTable", **members)
            return status != "ACTIVE" and f"{name} is {status}"

        wait(self._world, why_not, "no-table", poll_s=0.1)

    def status_of(self, name: str) -> str:
        """Return a table's status, or the code of the error that DescribeTable gets."""
        _, body = attempt(self._cluster.routers[0], "DescribeTable", TableName=name)
        return body["Table"]["TableStatus"] if "Table" in body else error_code(body)

    def open(self) -> None:
        """Put new items, and let the clients work on them."""
        book = next(self._numbers)
        keys = [
            [f"{kind}{book}.{n}" for n in range(count)]
            for kind, count in (("l", 10), ("a", 4), ("c", 2))
        ]
        self._tables = dict(zip(itertools.chain(*keys), itertools.cycle(TABLES)))
        self.lists, self._bank, self._counters = (
            kind(own, self._tables.__getitem__)
            for kind, own in zip((Lists, Bank, Counters), keys, strict=True)
        )
        puts = self.lists.puts() + self._bank.puts() + self._counters.puts()
        call(
            self._cluster,
            "TransactWriteItems",
            TransactItems=puts,
            ClientRequestToken=f"book-{book}",
        )
        self.is_paused = False

    # --- clients ---

    def begin(self) -> None:
        repeat(self._world, self, STEPS_PER_S, self._step)

    def rush(self, count: int, within_s: float) -> None:
        """Take further steps in the next moments."""
        for _ in range(count):
            self._world.after(within_s * self._world.rng.random(), self._step)

    def _step(self) -> None:
        rng = self._world.rng
        if not self.is_on or self.is_paused:
            return
        if rng.random() < 0.2:
            self.journals.repeat_one()
            return
        client = Transactor(self._world, self._ask, self._numbers, self._may_repeat, lambda: None)
        rng.choices((self.lists, self._bank, self._counters), (6, 2, 1))[0].step(client)

    def _may_repeat(self, began: float, attempts: int) -> bool:
        is_working = self.is_on and not self.is_paused
        return is_working and attempts < ATTEMPTS_MAX and self.journals.is_remembered(began)

    def _ask(self, operation: str, members: Json, then: OnAnswer, *label: Any) -> None:
        if operation == "TransactWriteItems":
            self.journals.write(members, then, label[0])
        else:
            self._send(operation, members, then, *label)

    def _send(self, operation: str, members: Json, then: OnAnswer, *label: Any) -> None:
        """Send a request. A refusal that the operator has caused counts as "not done", as the items must show."""
        (kind, *details), sent_at, own = label, self._world.now, self._cluster.routers
        # Other regions cannot know all the tokens of a table's time in this one.
        router = self._world.rng.choice(own if kind == "repeat" else own + self.visited)

        def judge(status: int, body: Json) -> bool:
            is_locked = any(
                at > sent_at and name in str(members) for name, at in self.locked_until.items()
            )
            has_left = router not in own + self.visited
            if is_locked and status == 400 and "KMS key disabled" in str(body):
                took_effect("a request of a mixed run was refused for its table's key")
                status, body = NOT_EXECUTED
            elif has_left and error_code(body) == "ResourceNotFoundException":
                status, body = NOT_EXECUTED
            self._world.stats[f"{operation} {status}"] += 1
            then(status, body)
            return status == 200

        self._clients.ask(router, kind, operation, members, judge, lambda _: None, *details)

    # --- checks ---

    def await_answers(self) -> None:
        """Pause the clients, and wait until none of them waits for an answer."""
        self.is_paused = True
        self._world.run(self._world.now + 0.3)  # for the attempts that they have already decided on
        wait(self._world, lambda: self._clients.is_waiting, "no-answer")

    def difference(self) -> object:
        return self._cluster.open_transactions()

    def check(self) -> None:
        self.close(())

    def close(self, plans: Sequence[Plan]) -> None:
        """Judge all since `open`. Only what these plans of a recovery have announced may be missing."""
        world, cluster = self._world, self._cluster
        self.await_answers()
        wait(world, self.difference, "transactions-stay")
        items = {key: item for name in ALL_TABLES for key, item in items_of(cluster, name).items()}
        tables = cluster.routers[0].product.catalog.view.tables

        def may_lack(key: str, shows: Any = yes, table: str = "") -> bool:
            table_id = tables[table or self._tables[key]].table_id
            return self._losses.was_announced(plans, table_id, key, shows)

        for key, item in items.items():  # tokens of earlier books were repeated too
            if "l" in item and len(set(values_of(item))) < len(values_of(item)):
                world.violate("done-twice", (key, values_of(item)))
        for members in self.journals.close(
            self._losses.names(),
            lambda name, key: key not in items and not may_lack(key, table=name),
        ):
            self.lists.note_done(world, members)
        for each in (self.lists, self._bank, self._counters):
            each.check_but_for(world, items, may_lack)
