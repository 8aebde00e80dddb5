"""The table that chaos runs write to, with indexes, a stream and time to live, and a key for each partition."""

import contextlib
import itertools
import time
from collections import ChainMap
from collections.abc import Callable
from functools import partial
from typing import Any

from datamodel.items.items import Item
from tests.chaos.index_checks import Index
from tests.chaos.stream_checks import EXPIRY
from tests.cluster.fault_table import create_table
from tests.cluster.harness import LocalCluster
from tests.cluster.workload import Answer, WireClient
from tests.support.keyed_tables import settled

PARTITIONS = 3
PLAIN_PARTITIONS = 2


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


Locate = Callable[[Item, str], int]
"""Returns in which of the `PARTITIONS` an item lies, in the table or in the index with this name."""


def segment_of(client: WireClient, table: str, key: Item, index: str) -> int:
    """See `Locate`. A Scan refuses a start key of another segment, and new partitions have the segments' bounds."""
    members = {
        "TableName": table,
        "TotalSegments": PARTITIONS,
        "ExclusiveStartKey": key,
        "Limit": 1,
    }
    for segment in range(PARTITIONS):
        try:
            client.call(
                "Scan", Segment=segment, **members, **({"IndexName": index} if index else {})
            )
        except Answer as answer:
            if "correct Segment" not in str(answer):
                raise
        else:
            return segment
    raise AssertionError(f"no segment has {key}")


def first_in_each(partitions: int, place_of: Callable[[int], int]) -> list[int]:
    """For each partition in key order the first number that lies in it."""
    found: dict[int, int] = {}
    for number in itertools.count():
        if len(found) == partitions:
            break
        found.setdefault(place_of(number), number)
    return [found[place] for place in range(partitions)]


def keys_in_each(locate: Locate, prefix: str = "probe-") -> list[str]:
    """For each partition in key order the first of the keys probe-0, probe-1, ... that lies in it."""
    numbers = first_in_each(PARTITIONS, lambda n: locate({"pk": {"S": f"{prefix}{n}"}}, ""))
    return [f"{prefix}{number}" for number in numbers]


def markers(locate: Locate) -> list[Item]:
    """Items for every way from a partition of the table to a partition of each index."""

    def values_in_each(index: Index) -> list[Item]:
        name, kind = index.keys[0]

        def value_of(n: int) -> Item:
            # Nobody else has them.
            return {name: {kind: f"marker-{n}" if kind == "S" else str(-1_000_000_000 - n)}}

        found = first_in_each(
            PARTITIONS, lambda n: locate({"pk": {"S": "any"}} | value_of(n), index.name)
        )
        return [value_of(n) for n in found]

    return [
        {"pk": {"S": key}, **ChainMap(*values)}
        for place, values in enumerate(zip(*map(values_in_each, INDEXES), strict=True))
        for key in keys_in_each(locate, f"marker-{place}-")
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
        locate = partial(segment_of, client, self.name)
        keys, self.markers = keys_in_each(locate), markers(locate)
        client.close()
        table = next(t for t in self._cluster.status()["tables"] if t["name"] == self.name)
        groups = [  # in key order
            int(part["group"]) for part in table["partitions"] if not part["index_number"]
        ]
        self._keys = dict(zip(groups, keys, strict=True))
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
