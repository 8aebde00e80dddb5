"""Asks storage nodes for the hot keys of partitions, and adds up what their replicas report."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

from admin.control.nodes import StorageNodes, fetch_statuses
from catalog.rows import NodeRow
from datamodel.items.items import Item, decode_item
from datamodel.items.key_encoding import hashed_part
from datamodel.limits import PARTITION_READ_UNITS_MAX, PARTITION_WRITE_UNITS_MAX
from proto import control_pb2

WRITE_WEIGHT: Final = PARTITION_READ_UNITS_MAX / PARTITION_WRITE_UNITS_MAX
"""Read units that are as much as a write unit, by the limits of a partition."""
KEYED_PARTITIONS_MAX: Final = 200
"""Maximum number of the busiest partitions that are asked for their hot keys at a time."""
KEYS_ASKED: Final = 16
"""Number of hot keys, and of hot partition keys, requested from each replica."""


class KeyShares(NamedTuple):
    """Hot keys' shares of all that a partition's replicas serve, by keyspace key.

    Attributes:
        items: The shares of single items or index entries.
        partition_keys: The shares of partition keys, each under any key that has it.
        told: The attributes of those keys whose requests have told them.
    """

    items: Mapping[bytes, float]
    partition_keys: Mapping[bytes, float]
    told: Mapping[bytes, Item] = MappingProxyType({})


NO_SHARES: Final = KeyShares({}, {})


def load_of(read_units: float, write_units: float) -> float:
    """Read units, with a write unit counting as `WRITE_WEIGHT` of them."""
    return read_units + WRITE_WEIGHT * write_units


async def fetch_key_shares(
    nodes: StorageNodes, rows: Iterable[NodeRow], groups: Sequence[int], keys: int = KEYS_ASKED
) -> dict[int, KeyShares]:
    """The hot keys of these partitions by group, as far as nodes answer."""
    if not groups or not keys:
        return {}
    replicas: defaultdict[int, list[control_pb2.ReplicaStatus]] = defaultdict(list)
    for report in (await fetch_statuses(nodes, rows, groups, keys)).values():
        for status in () if isinstance(report, str) else report.replicas:
            replicas[status.partition.group].append(status)
    return {group: key_shares(statuses) for group, statuses in replicas.items()}


def key_shares(replicas: Iterable[control_pb2.ReplicaStatus]) -> KeyShares:
    """Add up the reports of one partition's replicas, each weighted by its part of the load."""
    weighed = [(load_of(each.read_units_s, each.write_units_s), each) for each in replicas]
    total = sum(weight for weight, _ in weighed) or 1.0
    items: defaultdict[bytes, float] = defaultdict(float)
    partition_keys: list[tuple[bytes, float]] = []
    for weight, replica in weighed:
        for hot in replica.hot_keys:
            items[hot.key] += hot.share * weight / total
        partition_keys += [
            (hot.key, hot.share * weight / total) for hot in replica.hot_partition_keys
        ]
    told = {
        hot.key: decode_item(hot.attributes)
        for _, replica in weighed
        for hot in (*replica.hot_keys, *replica.hot_partition_keys)
        if hot.attributes
    }
    return KeyShares(items, by_partition_key(partition_keys), told)


def told_attributes(shares: Mapping[int, KeyShares]) -> dict[bytes, Item]:
    """Return the attributes of the hot keys of all these partitions, as far as requests have told them."""
    return {key: attributes for each in shares.values() for key, attributes in each.told.items()}


def by_partition_key(loads: Iterable[tuple[bytes, float]]) -> dict[bytes, float]:
    """Add up the loads of keyspace keys that have the same partition key, under the first of these keys."""
    first_keys: dict[bytes, bytes] = {}
    sums: defaultdict[bytes, float] = defaultdict(float)
    for key, load in loads:
        sums[first_keys.setdefault(hashed_part(key), key)] += load
    return sums
