"""Clients of the archived table: single items that come and go, and money that moves between accounts."""

import itertools
from typing import Any

from datamodel.items.items import decode_item
from tests.simulation.archives.truth import Items
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.walks import TABLE
from tests.simulation.parts import Part

ACCOUNTS = tuple(f"a{n}" for n in range(6))
THINGS = tuple(f"t{n}" for n in range(14))


def key_of(name: str) -> dict[str, Any]:
    """Some items share a collection."""
    return {"pk": {"S": "t" if name in THINGS[:4] else name}, "sk": {"S": name}}


def balance(items: Items) -> int:
    """The sum of all accounts: 0, unless a transaction is cut in two."""
    found = map(decode_item, items.values())
    return sum(int(item["money"]["N"]) for item in found if "money" in item)


def transfers(items: Items) -> dict[str, int]:
    """How many transfers each account has seen."""
    found = map(decode_item, items.values())
    return {item["pk"]["S"]: int(item["seen"]["N"]) for item in found if "seen" in item}


class Writers(Part):
    """The clients.

    Attributes:
        acknowledged: How many transfers of each account its clients know to be done.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._numbers = itertools.count(1)
        self._rate = self._world.rng.choice((15.0, 30.0))
        self.acknowledged = dict.fromkeys(ACCOUNTS, 0)

    def begin(self) -> None:
        """Write at a rate, without waiting for answers: a partition that is away holds up no other."""
        if self.is_on:
            self._write()
            self._world.after(self._world.rng.expovariate(self._rate), self.begin)

    def crowd(self, count: int, within_s: float) -> None:
        for _ in range(count // 3):
            self._world.after(within_s * self._world.rng.random(), self._write)

    def _write(self) -> None:
        if not self.is_on:
            return
        rng, names = self._world.rng, []
        draw, number = rng.random(), next(self._numbers)
        key = key_of(rng.choice(THINGS))
        if draw < 0.35:
            item = {**key, "v": {"N": str(number)}, "pad": {"S": "x" * rng.randrange(60)}}
            operation, members = "PutItem", {"TableName": TABLE, "Item": item}
        elif draw < 0.5:
            operation, members = "DeleteItem", {"TableName": TABLE, "Key": key}
        else:
            names = rng.sample(ACCOUNTS, rng.choice((2, 3)))
            amounts = [-number * (len(names) - 1), number, number]
            actions = list(map(_transfer, names, amounts))
            operation, members = "TransactWriteItems", {"TransactItems": actions}

        def answered(status: int, _body: dict[str, Any]) -> None:
            self._world.stats[f"{operation} {status}"] += 1
            for name in names if status == 200 else ():
                self.acknowledged[name] += 1

        rng.choice(self._cluster.routers).call(operation, members, answered)


def _transfer(name: str, amount: int) -> dict[str, Any]:
    update = {
        "TableName": TABLE,
        "Key": key_of(name),
        "UpdateExpression": "ADD money :amount, seen :one",
        "ExpressionAttributeValues": {":amount": {"N": str(amount)}, ":one": {"N": "1"}},
    }
    return {"Update": update}
