"""Clients of the archived table: single items that come and go, and money that moves between accounts."""

import itertools
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf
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


@dataclass(slots=True)
class Sent:
    """A write as its client knows it. One that was never acknowledged may take effect at any later time."""

    at: float
    item: dict[str, Any] | None
    acknowledged_at: float = inf


class Writers(Part):
    """The clients, and what they have sent and were told."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._numbers = itertools.count(1)
        self._rate = self._world.rng.choice((15.0, 30.0))
        self._sent: dict[str, list[Sent]] = {name: [] for name in ACCOUNTS + THINGS}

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
        rng, item = self._world.rng, None
        draw, number = rng.random(), next(self._numbers)
        names = [rng.choice(THINGS)]
        key = key_of(names[0])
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
        sent = Sent(self._world.now, item)
        for name in names:
            self._sent[name].append(sent)

        def answered(status: int, _body: dict[str, Any]) -> None:
            self._world.stats[f"{operation} {status}"] += 1
            if status == 200:
                sent.acknowledged_at = self._world.now
            elif status == 400:
                sent.at = inf  # it was refused

        rng.choice(self._cluster.routers).call(operation, members, answered)

    def check_state(self, what: object, items: Iterable[Any], since: float, until: float) -> None:
        """The items must have all writes acknowledged before `since`, and none that was sent after `until`."""
        violate, found = self._world.violate, {item["sk"]["S"]: item for item in items}
        if sum(int(found[name]["money"]["N"]) for name in ACCOUNTS if name in found):
            violate("transaction-cut", what)
        for name in ACCOUNTS:
            seen = int(found[name]["seen"]["N"]) if name in found else 0
            if seen < sum(each.acknowledged_at < since for each in self._sent[name]):
                violate("moment-too-old", (what, since, name, seen))
            if seen > sum(each.at <= until for each in self._sent[name]):
                violate("moment-too-new", (what, until, name, seen))
        for name in THINGS:
            writes = [Sent(-inf, None, -inf), *self._sent[name]]
            origins = [each for each in writes if each.item == found.get(name) and each.at <= until]
            if not origins:
                violate("moment-too-new", (what, until, name, found.get(name)))
            replaced_at = max(each.at for each in writes if each.acknowledged_at < since)
            if all(each.acknowledged_at < replaced_at for each in origins):
                violate("moment-overwritten", (what, since, until, name, found.get(name)))


def _transfer(name: str, amount: int) -> dict[str, Any]:
    update = {
        "TableName": TABLE,
        "Key": key_of(name),
        "UpdateExpression": "ADD money :amount, seen :one",
        "ExpressionAttributeValues": {":amount": {"N": str(amount)}, ":one": {"N": "1"}},
    }
    return {"Update": update}
