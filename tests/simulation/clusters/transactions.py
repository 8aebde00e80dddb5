"""The shared lists and bank (`tests/support/clients/transactions.py`) in a simulated cluster.

Each attempt goes to any router. Eventual reads of lists must see what their router has acknowledged before.
"""

import itertools
from functools import partial
from typing import Any

from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, index_of_key, part_of
from datamodel.items.stored_items import open_record
from storagenode.engines.engine import DATA, data_range
from tests.simulation.clusters.clients import Clients
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import RouterProcess
from tests.simulation.clusters.sessions import Told
from tests.simulation.parts import Part
from tests.simulation.patching import no
from tests.support.clients.environment import Json, OnAnswer
from tests.support.clients.transactions import Bank, Lists, Transactor, outcome_of, values_of

LISTS = ("la", "lb", "lc", "ld", "le", "lf")
REPEATS_S = 8.0
"""For so long a request is repeated: its token is remembered for longer (`clusters.processes.TOKENS_KEPT_S`)."""


class SimulatedTransactions(Part):
    """Whoever uses transactions, and what they were told.

    Attributes:
        rate: How many steps each client takes in a second, if answers took no time.
        tables: How many partitions each of the two tables begins with.
    """

    rate = 25.0

    def __init__(self, cluster: Cluster, clients: Clients) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._clients = clients
        rng = self._world.rng
        many = rng.random() < 0.15
        self._lists = Lists(LISTS, lambda _: "lists")
        self._bank = Bank([f"a{n:02}" for n in range(50 if many else 6)], lambda _: "accounts")
        self.tables = {
            "lists": rng.choice((2, 3)),
            "accounts": 8 if many else rng.choice((1, 2, 3)),
        }
        self._has_index = rng.random() < 0.3
        self._active: set[str] = set()
        self._filled: set[str] = set()
        self._numbers = itertools.count(1)
        # The appends that one life of a router has acknowledged, by list.
        self._told: dict[tuple[str, int, str], list[Told]] = {}

    # --- tables ---

    def begin(self) -> None:
        """Make the tables, as long as it takes."""
        for name, partitions in self.tables.items():
            self._create(name, partitions)

    def _create(self, name: str, partitions: int) -> None:
        if name in self._active or not self.is_on:
            return
        members: dict[str, Any] = {
            "TableName": name,
            "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "Tags": [{"Key": "quorate:partitions", "Value": str(partitions)}],
        }
        if self._has_index:
            members["AttributeDefinitions"] += [{"AttributeName": "v", "AttributeType": "N"}]
            members["GlobalSecondaryIndexes"] = [
                {
                    "IndexName": "by-v",
                    "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"},
                }
            ]
        router = self._router()
        router.call("CreateTable", members, lambda *_: None)

        def described(status: int, body: dict[str, Any]) -> None:
            if (
                status == 200
                and body["Table"]["TableStatus"] == "ACTIVE"
                and name not in self._active
            ):
                self._active.add(name)
                self._fill(name)

        router.call("DescribeTable", {"TableName": name}, described)
        self._world.after(0.5, self._create, name, partitions)

    def _fill(self, name: str) -> None:
        """Put what is there from the beginning, until it is known to be there."""

        def answered(status: int, body: Json) -> None:
            if outcome_of(self._world, "fill", status, body) != "done":
                self._world.after(0.3, self._fill, name)
                return
            self._filled.add(name)
            for _ in range(3 if name == "lists" else 2):
                self._think(name)

        if self.is_on:
            puts = (self._lists if name == "lists" else self._bank).puts()
            members = {"TransactItems": puts, "ClientRequestToken": f"fill-{name}"}
            self._ask("TransactWriteItems", members, answered, "fill")

    # --- clients ---

    def _router(self) -> RouterProcess:
        return self._world.rng.choice(self._cluster.routers)

    def _think(self, name: str) -> None:
        self._world.after(self._world.rng.expovariate(self.rate), self._step, name)

    def _step(self, name: str) -> None:
        if not self.is_on:
            return
        think = partial(self._think, name)
        client = Transactor(self._world, self._ask, self._numbers, self._may_repeat, think)
        if name == "lists":
            self._lists.step(client, self._glance)
        else:
            self._bank.step(client)

    def _may_repeat(self, began: float, _attempts: int) -> bool:
        return self._world.now < began + REPEATS_S and not self._clients.is_over

    def _ask(self, operation: str, members: Json, then: OnAnswer, *label: Any) -> None:
        router = self._router()
        kind, *details = label

        def judge(status: int, body: Json) -> bool:
            if status == 200 and kind == "append":
                for action in members["TransactItems"]:
                    if "Update" in action:
                        self._tell(router, action["Update"])
            then(status, body)
            return status == 200

        self._clients.ask(router, kind, operation, members, judge, lambda _: None, *details)

    # --- eventual reads ---

    def _tell(self, router: RouterProcess, update: dict[str, Any]) -> None:
        """This router acknowledged an append."""
        if router.is_running:
            value, now = int(update["ExpressionAttributeValues"][":w"]["N"]), self._world.now
            told = Told(value, now, now, self._clients.sessions.waived(router), "append")
            self._told.setdefault((router.name, router.life, update["Key"]["pk"]["S"]), []).append(
                told
            )

    def _glance(self) -> None:
        """Read a list as any replica has it."""
        world, sessions, invoked = self._world, self._clients.sessions, self._world.now
        router, key = self._router(), world.rng.choice(LISTS)
        known = list(self._told.get((router.name, router.life, key), ()))

        def judge(status: int, body: dict[str, Any]) -> bool:
            if status == 200:
                world.stats["lists as told"] += bool(known)
                values = values_of(body["Item"]) if body else []
                read = Told(values, invoked, world.now, sessions.waived(router), "glance")
                for each in known:
                    if each.value not in values and not sessions.is_excused(
                        router.name, each, read
                    ):
                        world.violate("list as told", (router.name, key, each))
            return status == 200

        self._clients.ask(
            router, "glance at list", "GetItem", {"TableName": "lists", "Key": {"pk": {"S": key}}},
            judge, lambda _: self._think("lists"), key,
        )  # fmt: skip

    # --- in the end ---

    def difference(self) -> str:
        # `check` finds the items through the first router's catalog, which may not have the last split yet.
        cluster = self._cluster
        known = cluster.routers[0].product.catalog.view
        for admin in cluster.admins:
            for row in admin.product.catalog.view.groups() if admin.is_running else ():
                if known.group(row.group) is None:
                    return f"{cluster.routers[0].name} does not know group {row.group}"
        return cluster.open_transactions()

    def check(self) -> None:
        """Everything is quiet, and all replicas are the same."""
        for name, own in (("lists", self._lists), ("accounts", self._bank)):
            if (items := self._items(name)) or name in self._filled:
                own.check_but_for(self._world, items, may_lack=no)

    def _items(self, name: str) -> dict[str, dict[str, Any]]:
        view = self._cluster.routers[0].product.catalog.view
        table = view.tables.get(name)
        found: dict[str, dict[str, Any]] = {}
        for node in self._cluster.nodes:
            for replica in node.replicas.values():
                if (
                    table is None
                    or replica.table_id != table.table_id
                    or index_of_key(replica.start)
                ):
                    continue
                partition = view.group(replica.group_id)
                homes = [] if partition is None else [r.node_id for r in partition.replicas]
                if node.node_id not in homes:
                    continue  # it moved away, and is closed when repair comes by
                engine = node.machine.engine
                assert engine is not None
                for key, record in engine.raw(*data_range(replica.start, replica.end)):
                    if part_of(key, len(DATA)) == ITEMS_PART:
                        item = decode_item(open_record(record))
                        found[item["pk"]["S"]] = item
        return found
