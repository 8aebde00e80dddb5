"""Clients of one region, who write to the same items as those of the others: puts, updates, deletions, with
conditions, several at once, in transactions, and items that expire, are renewed or lose their expiry.
"""

from collections import Counter
from collections.abc import Callable
from typing import Any

from tests.simulation.clusters.changes import GLOBAL_INDEXES, TYPES, global_index
from tests.simulation.clusters.clients import definition
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.walks import TABLE, mark_of
from tests.simulation.regions.asked import Asked

NAMES = ("a", "b", "c", "d", "e", "f")
TIMEOUT_S = 8.0
MORTAL_S = 1000.0
KINDS = ("put", "put", "put", "put", "update", "update", "delete", "delete", "delete")
KINDS += ("create", "replace", "batch", "transact", "mortal", "mortal", "renew", "keep")
# Nothing was done, or it is not known (a 500).
REFUSALS = (
    "ConditionalCheckFailedException",
    "TransactionCanceledException",
    "TransactionConflictException",
    "ResourceNotFoundException",
    "ThrottlingException",
    "ServiceUnavailable",
    "InternalServerError",
)


def key_of(name: str) -> dict[str, Any]:
    """Half of them are in one item collection."""
    return {"pk": {"S": "r" if name in NAMES[:3] else name}, "sk": {"S": name}}


def table(partitions: int, *, has_indexes: bool) -> dict[str, Any]:
    """Members of a CreateTable."""
    members = definition(TABLE, partitions, has_indexes=has_indexes)
    if has_indexes:
        members["GlobalSecondaryIndexes"] = [global_index(name) for name in GLOBAL_INDEXES]
        members["AttributeDefinitions"] = [
            {"AttributeName": name, "AttributeType": kind} for name, kind in TYPES.items()
        ]
    return members


class Writers:
    """They write at random until told to end.

    Attributes:
        region: Where they are.
        is_on: Whether they go on.
        asked: All that they have sent.
        puts: (region, number) of what was acknowledged.
        deletions: How many items were deleted, by region.
    """

    names = NAMES
    rates = (3.0, 6.0, 12.0)

    def __init__(self, cluster: Cluster, region: str, numbers: list[int]) -> None:
        """Create; `numbers` has the last number written, of all regions together."""
        self.region = region
        self.is_on = True
        self.asked = Asked()
        self.puts: set[tuple[str, str]] = set()
        self.deletions: Counter[str] = Counter()
        self._cluster = cluster
        self._world = cluster.world
        self._numbers = numbers
        self._rate = cluster.world.rng.choice(self.rates)

    def begin(self, count: int) -> None:
        for _ in range(count):
            self._think()

    def crowd(self, count: int, within_s: float) -> None:
        """So many writes in the next moments."""
        for _ in range(count // 4):
            self._world.after(within_s * self._world.rng.random(), self._write, lambda: None)

    def leave_mortal(self) -> None:
        """Put an item that expires in `MORTAL_S`. It has a key of its own, so that it hides no lost write."""
        members, number = self._put(f"mortal of {self.region}")
        members["Item"]["e"] = {"N": str(int(self._cluster.routers[0].wall_s() + MORTAL_S))}
        self._ask("PutItem", members, lambda: None, {number})

    def _think(self) -> None:
        self._world.after(self._world.rng.expovariate(self._rate), self._write, self._think)

    def _write(self, then: Callable[[], None]) -> None:
        if not self.is_on:
            return
        rng = self._world.rng
        name, kind = rng.choice(self.names), rng.choice(KINDS)
        at = {"TableName": TABLE, "Key": key_of(name)}
        match kind:
            case "put" | "create" | "replace" | "mortal":
                members, number = self._put(name, is_mortal=kind == "mortal")
                if kind in ("create", "replace"):
                    exists = "attribute_exists" if kind == "replace" else "attribute_not_exists"
                    members["ConditionExpression"] = f"{exists}(pk)"
                self._ask("PutItem", members, then, {number})
            case "update" | "renew" | "keep":
                members, number = self._update(name)
                if kind == "renew":
                    members["UpdateExpression"] += ", e = :e"
                    members["ExpressionAttributeValues"][":e"] = self._expiry()
                elif kind == "keep":
                    members["UpdateExpression"] += " REMOVE e"
                self._ask("UpdateItem", members, then, {number})
            case "delete":
                self._ask("DeleteItem", {**at, "ReturnValues": "ALL_OLD"}, then, set())
            case "batch":
                puts = [self._put(each) for each in rng.sample(self.names, 2)]
                requests = [{"PutRequest": {"Item": put["Item"]}} for put, _ in puts]
                numbers = {number for _, number in puts}
                self._ask("BatchWriteItem", {"RequestItems": {TABLE: requests}}, then, numbers)
            case _:
                first, second, third = rng.sample(self.names, 3)
                put, number = self._put(first)
                update, other = self._update(second)
                actions = [{"Put": put}, {"Update": update}]
                if rng.random() < 0.5:
                    actions.append({"Delete": {"TableName": TABLE, "Key": key_of(third)}})
                members = {"TransactItems": actions}
                self._ask("TransactWriteItems", members, then, {number, other})

    def _next(self) -> int:
        self._numbers[0] += 1
        return self._numbers[0]

    def _put(self, name: str, *, is_mortal: bool = False) -> tuple[dict[str, Any], str]:
        number = self._next()
        item = {**key_of(name), "v": {"N": str(number)}}
        if mark := mark_of(number):
            item["w"] = {"S": mark}
        if is_mortal:
            item["e"] = self._expiry()
        return {"TableName": TABLE, "Item": item}, str(number)

    def _expiry(self) -> dict[str, str]:
        wait_s = self._world.rng.choice((-5.0, 0.5, 2.0, 60.0, MORTAL_S))
        return {"N": str(int(self._cluster.routers[0].wall_s() + wait_s))}

    def _update(self, name: str) -> tuple[dict[str, Any], str]:
        number = str(self._next())
        return {
            "TableName": TABLE,
            "Key": key_of(name),
            "UpdateExpression": "SET v = :v",
            "ExpressionAttributeValues": {":v": {"N": number}},
        }, number

    def _ask(
        self, operation: str, members: dict[str, Any], then: Callable[[], None], numbers: set[str]
    ) -> None:
        """One request; a client waits for its answer, but not for ever."""
        world = self._world
        world.log("WRITE", self.region, operation, sorted(numbers))
        answers: list[int] = []

        def end(status: int, body: dict[str, Any]) -> None:
            answers.append(status)
            if len(answers) > 1:
                return
            code = str(body.get("__type", "")).rpartition("#")[2]
            world.stats[f"{operation} {code or status}"] += 1
            if status == 200:
                self._done(operation, body, numbers)
            elif status and code not in REFUSALS:
                world.violate("answer", (operation, status, body))
            then()

        self.asked.note(operation, members)
        self._send(operation, members, end)
        world.after(TIMEOUT_S, end, 0, {})

    def _send(self, operation: str, members: dict[str, Any], then: Callable[..., None]) -> None:
        self._world.rng.choice(self._cluster.routers).call(operation, members, then)

    def _done(self, operation: str, body: dict[str, Any], numbers: set[str]) -> None:
        for request in body.get("UnprocessedItems", {}).get(TABLE, ()):
            numbers.discard(request["PutRequest"]["Item"]["v"]["N"])
        self.puts |= {(self.region, number) for number in numbers}
        if operation == "DeleteItem" and body.get("Attributes"):
            self.deletions[self.region] += 1
