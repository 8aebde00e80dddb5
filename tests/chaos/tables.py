"""The table that chaos runs write to, with indexes, a stream and time to live, and a key for each partition."""

import contextlib
import itertools
import time
from collections.abc import Callable, Sequence
from typing import Any

from datamodel.items.global_indexes import index_prefix
from datamodel.items.items import Item
from datamodel.items.key_encoding import KeySchema, encode_key, partition_bounds
from tests.chaos.index_checks import Index
from tests.chaos.stream_checks import EXPIRY
from tests.cluster.fault_table import create_table
from tests.cluster.harness import LocalCluster
from tests.cluster.workload import Answer, WireClient
from tests.support.keyed_tables import settled

PARTITIONS = 3
PLAIN_PARTITIONS = 2
SCHEMA = KeySchema("pk", "S")


INDEXES = (
    # Every write moves the item's entry, mostly to another partition.
    Index("by-value", (("v", "N"),)),
    # Entries are changed in place, move, come and go.
    Index("by-shade", (("shade", "S"), ("pk", "S")), frozenset({"note"})),
)
SHADES = 4


def dress(value: int) -> dict[str, dict[str, str] | None]:
    """What items have beside a value, for the sake of the indexes; None for what they have not."""
    shade = value * 7 % (SHADES + 1)
    return {
        "shade": {"S": f"shade-{shade}"} if shade else None,
        "note": {"S": f"note of {value}"},
        "rest": {"N": str(value % 10)},
    }


def index_members() -> list[dict[str, Any]]:
    """The indexes as CreateTable has them."""
    shown = []
    for index in INDEXES:
        kinds = itertools.chain(["HASH"], itertools.repeat("RANGE"))
        projection: dict[str, Any] = {"ProjectionType": "ALL"}
        if index.included is not None:
            projection = {
                "ProjectionType": "INCLUDE",
                "NonKeyAttributes": sorted(index.included),
            }
        shown.append(
            {
                "IndexName": index.name,
                "KeySchema": [
                    {"AttributeName": name, "KeyType": kind}
                    for (name, _), kind in zip(index.keys, kinds, strict=False)
                ],
                "Projection": projection,
            }
        )
    return shown


def first_in_each(bounds: Sequence[bytes], key_of: Callable[[int], bytes]) -> list[int]:
    """For each range between ascending bounds the first number whose key lies in it."""
    found: dict[int, int] = {}
    for number in itertools.count():
        if len(found) == len(bounds) - 1:
            break
        place = sum(key_of(number) >= bound for bound in bounds) - 1
        found.setdefault(place, number)
    return [found[place] for place in range(len(bounds) - 1)]


def keys_in_each(table_id: int, partitions: int, prefix: str = "probe-") -> list[str]:
    """For each partition in key order the first of the keys probe-0, probe-1, ... that lies in it."""

    def key_of(number: int) -> bytes:
        return encode_key(table_id, SCHEMA, {"pk": {"S": f"{prefix}{number}"}})

    numbers = first_in_each(partition_bounds(table_id, partitions), key_of)
    return [f"{prefix}{number}" for number in numbers]


def markers(table_id: int, partitions: int) -> list[Item]:
    """Items for every way from a partition of the table to a partition of each index, all in as many partitions."""
    targets = []
    for number, index in enumerate(INDEXES, 1):
        name, kind = index.keys[0]

        def value_of(n: int, kind: str = kind) -> dict[str, str]:
            # Nobody else has them.
            return {kind: f"marker-{n}" if kind == "S" else str(-1_000_000_000 - n)}

        def key_of(n: int, number: int = number, value_of: Any = value_of) -> bytes:
            return index_prefix(table_id, number, [value_of(n)], secret=b"")

        found = first_in_each(partition_bounds(table_id, partitions, number), key_of)
        targets.append([(name, value_of(n)) for n in found])
    return [
        {"pk": {"S": key}, **dict(values)}
        for place, values in enumerate(zip(*targets, strict=True))
        for key in keys_in_each(table_id, partitions, f"marker-{place}-")
    ]


class ChaosTable:
    """Created on entry, deleted on exit, and with it a plain one: transactions write to both.

    Attributes:
        name: Its name.
        plain_name: The other one's.
        markers: See `markers`.
    """

    def __init__(self, cluster: LocalCluster, name: str) -> None:
        self.name = name
        self.plain_name = f"{name}-plain"
        self.markers: list[Item] = []
        self._cluster = cluster
        self._keys: dict[int, str] = {}

    def __enter__(self) -> "ChaosTable":
        types = {name: kind for index in INDEXES for name, kind in index.keys}
        create_table(
            self._cluster,
            PARTITIONS,
            self.name,
            attributes=types,
            GlobalSecondaryIndexes=index_members(),
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        )
        create_table(self._cluster, PLAIN_PARTITIONS, self.plain_name)
        client = WireClient(self._cluster.http)
        enabled = {"Enabled": True, "AttributeName": EXPIRY}
        client.call("UpdateTimeToLive", TableName=self.name, TimeToLiveSpecification=enabled)
        client.close()
        table = next(t for t in self._cluster.status()["tables"] if t["name"] == self.name)
        table_id = int(table["table_id"])
        keys = keys_in_each(table_id, PARTITIONS)
        groups = [  # in key order
            int(part["group"]) for part in table["partitions"] if not part["index_number"]
        ]
        self._keys = dict(zip(groups, keys, strict=True))
        self.markers = markers(table_id, PARTITIONS)
        self.wait_writable(30)
        return self

    def __exit__(self, *_: object) -> None:
        client = WireClient(self._cluster.http)
        for name in (self.name, self.plain_name):
            with contextlib.suppress(Answer, OSError):
                client.call("DeleteTable", TableName=name)
        client.close()

    def key_by_group(self) -> dict[int, str]:
        """A key in each partition, by its group."""
        return dict(self._keys)

    def wait_writable(self, timeout_s: float) -> None:
        """Return once every partition takes a write."""
        deadline = time.monotonic() + timeout_s
        left = list(self._keys.values())
        client = WireClient(self._cluster.http)
        while left:
            item = {"pk": {"S": left[0]}, "v": {"N": "0"}}
            try:
                client.call("PutItem", TableName=self.name, Item=item)
                left.pop(0)
            except (Answer, OSError) as error:
                if time.monotonic() > deadline:
                    raise AssertionError(f"no writes within {timeout_s} s: {error}") from error
                time.sleep(0.05)
        client.close()


def restore_newest_backup(client: Any, table: str, target: str) -> float:
    """Restore a table's newest complete backup as the table `target`, and return the backup's Unix time."""
    pages = client.get_paginator("list_backups").paginate(TableName=table, BackupType="ALL")
    complete = pages.search("BackupSummaries[?BackupStatus == 'AVAILABLE']")
    newest = max(complete, key=lambda backup: backup["BackupCreationDateTime"])
    client.restore_table_from_backup(BackupArn=newest["BackupArn"], TargetTableName=target)
    settled(client, target, timeout_s=600)
    return newest["BackupCreationDateTime"].timestamp()
