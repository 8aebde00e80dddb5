"""Who changes tables while clients work: indexes come and go, streams, time to live; and items that expire, or that
nobody changes, so that an index has them by being filled only.
"""

from collections.abc import Callable
from typing import Any

from tests.simulation.clusters.clients import Clients
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.walks import MORTAL, STILL, TABLE
from tests.simulation.parts import Part, repeat

# By name: partition keys, sort keys, projection. Few items have a `w`, items that expire have an `e`.
GLOBAL_INDEXES: dict[str, tuple[tuple[str, ...], tuple[str, ...], str]] = {
    "of-v": (("v",), (), "ALL"),
    "of-w": (("w",), ("v", "sk"), "KEYS_ONLY"),
}
LATE_INDEX = "late"
TYPES = {"pk": "S", "sk": "S", "v": "N", "w": "S"}
MORTALS = 3
STILLS = 4
MAY_BE_REFUSED = (
    "ResourceInUseException",
    "ResourceNotFoundException",
    "LimitExceededException",
    "ValidationException",
    "ServiceUnavailable",
    "InternalServerError",
)


def global_index(name: str) -> dict[str, Any]:
    """Members of a CreateTable's, or an UpdateTable's, index."""
    partition, sort, projection = GLOBAL_INDEXES.get(name, (("sk",), ("v",), "INCLUDE"))
    projected: dict[str, Any] = {"ProjectionType": projection}
    if projection == "INCLUDE":
        projected["NonKeyAttributes"] = ["pad"]
    return {
        "IndexName": name,
        "KeySchema": [
            *({"AttributeName": attribute, "KeyType": "HASH"} for attribute in partition),
            *({"AttributeName": attribute, "KeyType": "RANGE"} for attribute in sort),
        ],
        "Projection": projected,
    }


class Changers(Part):
    """Changes the table of a run, and puts items that expire."""

    def __init__(self, cluster: Cluster, clients: Clients, on_filling: Callable[[], None]) -> None:
        """Create; `on_filling` hears that an index begins to be filled."""
        self._on_filling = on_filling
        self._cluster = cluster
        self._world = cluster.world
        self._clients = clients
        self._number = 0

    def begin(self) -> None:
        rng = self._world.rng
        for number in range(STILLS):
            self._put_still(f"{STILL}{number}", 2_000_000 + number)
        for rate, action in ((0.7, self._change), (6.0, self._mortal)):
            repeat(self._world, self, rate * rng.choice((0, 1, 1, 2)), action)

    def _put_still(self, name: str, value: int) -> None:
        """Put an item, until it is there."""
        item = {"pk": {"S": name}, "sk": {"S": name}, "v": {"N": str(value)}}

        def judge(status: int, body: dict[str, Any]) -> bool:
            if status not in (0, 200, 500, 503):
                self._world.violate("answer", ("still", status, body))
            return status == 200

        def then(is_done: bool) -> None:
            if not is_done and self.is_on:
                self._world.after(0.3, self._put_still, name, value)

        router = self._world.rng.choice(self._cluster.routers)
        members = {"TableName": TABLE, "Item": item}
        self._clients.ask(router, "still", "PutItem", members, judge, then, name)

    def _change(self) -> None:
        rng = self._world.rng
        members: dict[str, Any] = {"TableName": TABLE}
        operation = "UpdateTable"
        match rng.choice(("index", "index", "no index", "stream", "no stream", "live", "live")):
            case "index":
                members["AttributeDefinitions"] = [
                    {"AttributeName": name, "AttributeType": TYPES[name]}
                    for name in ("pk", "sk", "v")
                ]
                members["GlobalSecondaryIndexUpdates"] = [{"Create": global_index(LATE_INDEX)}]
            case "no index":
                members["GlobalSecondaryIndexUpdates"] = [{"Delete": {"IndexName": LATE_INDEX}}]
            case "stream":
                members["StreamSpecification"] = {
                    "StreamEnabled": True,
                    "StreamViewType": "NEW_AND_OLD_IMAGES",
                }
            case "no stream":
                members["StreamSpecification"] = {"StreamEnabled": False}
            case _:
                operation = "UpdateTimeToLive"
                members["TimeToLiveSpecification"] = {
                    "Enabled": rng.random() < 0.7,
                    "AttributeName": rng.choice(("e", "e", "f")),
                }

        def answered(status: int, body: dict[str, Any]) -> None:
            code = str(body.get("__type", "")).rpartition("#")[2]
            self._world.log("CHANGE", operation, status, code, body.get("message"))
            self._world.stats[f"{operation} {status or code}"] += 1
            if status not in (0, 200) and code not in MAY_BE_REFUSED:
                self._world.violate("answer", (operation, status, body))
            if status == 200 and "GlobalSecondaryIndexUpdates" in members:
                self._on_filling()

        self._world.log("CHANGES", operation, members)
        rng.choice(self._cluster.routers).call(operation, members, answered)

    def _mortal(self) -> None:
        """Put an item that expires soon, or renew one that may be about to."""
        rng = self._world.rng
        self._number += 1
        router = rng.choice(self._cluster.routers)
        expiry = int(router.wall_s() + rng.choice((0.5, 1.5, 3.0, 30.0)))
        name = f"m{rng.randrange(MORTALS)}"
        item = {
            "pk": {"S": MORTAL},
            "sk": {"S": name},
            "v": {"N": str(1_000_000 + self._number)},
            "e": {"N": str(expiry)},
            "f": {"N": str(expiry + 1)} if rng.random() < 0.7 else {"S": "never"},
        }

        def judge(status: int, body: dict[str, Any]) -> bool:
            if status not in (0, 200, 500, 503):
                self._world.violate("answer", ("mortal", status, body))
            return status == 200

        members = {"TableName": TABLE, "Item": item}
        self._clients.ask(router, "mortal", "PutItem", members, judge, lambda _: None, name)
        # Renewed when its time comes: just before, or just after.
        for _ in range(rng.choice((0, 1, 3))):
            delay_s = expiry - router.wall_s() + 0.8 * rng.random()
            if 0 < delay_s < 4.0:
                self._world.after(delay_s, self._renew, name)

    def _renew(self, name: str) -> None:
        if not self.is_on:
            return
        router = self._world.rng.choice(self._cluster.routers)
        members = {
            "TableName": TABLE,
            "Key": {"pk": {"S": MORTAL}, "sk": {"S": name}},
            "UpdateExpression": "SET e = :e",
            "ExpressionAttributeValues": {":e": {"N": str(int(router.wall_s() + 20))}},
        }

        def judge(status: int, body: dict[str, Any]) -> bool:
            if status not in (0, 200, 500, 503):
                self._world.violate("answer", ("renew", status, body))
            return status == 200

        self._clients.ask(router, "renew", "UpdateItem", members, judge, lambda _: None, name)
