"""Frames of a heat map: how the load of one table or index lay over its keys for a while. Pure.

The hashes of partition keys are cut into `BANDS` equal bands, so a key stays in its band when partitions split.
Nodes count by partition and name only their hottest partition keys. Those count in their own bands; the rest of a
partition's load is spread evenly over its range.

A stored frame is the MessagePack array of `Frame`'s fields. Version 1 ends with `keys`; version 2 appends
`partition_keys`. A reader ignores fields that it does not know.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from math import ceil
from typing import Final, NamedTuple

from msgspec import Struct, msgpack
from msgspec.structs import replace

from admin.control.tables.key_shares import NO_SHARES, KeyShares, by_partition_key, load_of
from catalog.erasures.hot_keys import ErasedHotKeys
from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import Item
from datamodel.items.key_encoding import hash_share
from datamodel.items.shown_keys import position_of, shown_key
from runtime.cluster.key_names import KeyNames, key_names, only, texts_of

FRAME_S: Final = 10
"""The time that one sample of the nodes stands for."""
BANDS: Final = 64
KEYS_KEPT: Final = 8
VALUE_LENGTH_MAX: Final = 120
"""Maximum length of a key attribute's value. A longer one is cut."""

Name = tuple[tuple[str, str], ...]
"""A key's attributes with their values as text."""


class PartitionLoad(NamedTuple):
    """A partition with its read units, write units and refused requests per second."""

    row: PartitionRow
    reads: float = 0.0
    writes: float = 0.0
    refused: float = 0.0

    @property
    def load(self) -> float:
        """Read units, with a write unit counting as three."""
        return load_of(self.reads, self.writes)


class HotKey(Struct, array_like=True, frozen=True):
    """A key, its band, and its load."""

    name: Name
    band: int
    load: float


class Frame(Struct, array_like=True):
    """Means per second over `seconds` from `start_s`. A load is read units, with a write unit counting as three.

    `keys` are the hottest items and `partition_keys` the hottest partition keys, both with the hottest first.
    """

    start_s: int
    seconds: int
    bands: list[float]
    reads: float
    writes: float
    refused: float
    keys: list[HotKey]
    partition_keys: list[HotKey] = []


def topic_of(table_id: int, index: int) -> str:
    """The topic in the history that has the frames of a table, or of its global index of this number."""
    return f"heat/{table_id}/{index}"


def decode_frame(data: bytes, table: TableDescription, index: int) -> Frame:
    """Read a stored frame. In one of version 1, a partition key gets the load of its hottest items."""
    frame = msgpack.decode(data, type=Frame)
    if not frame.partition_keys:
        count = len(key_names(table, index).partition)
        frame.partition_keys = _summed(replace(key, name=key.name[:count]) for key in frame.keys)
    return frame


def without_erased(frame: Frame, erased: ErasedHotKeys) -> Frame:
    """Return a frame that names no key which was erased later. Their load stays in the bands."""

    def kept(keys: list[HotKey]) -> list[HotKey]:
        return [key for key in keys if not erased.takes(key.name, frame.start_s, VALUE_LENGTH_MAX)]

    return replace(frame, keys=kept(frame.keys), partition_keys=kept(frame.partition_keys))


def hottest_keys(
    partitions: Sequence[PartitionLoad], shares: Mapping[int, KeyShares]
) -> list[bytes]:
    """The keyspace keys that `frame_of` names."""
    return [key for loads in _key_loads(partitions, shares) for key in _hottest(loads)]


def _key_loads(
    partitions: Sequence[PartitionLoad], shares: Mapping[int, KeyShares]
) -> tuple[dict[bytes, float], dict[bytes, float]]:
    """The loads of hot items, and of hot partition keys."""
    items: dict[bytes, float] = {}
    partition_keys: list[tuple[bytes, float]] = []
    for each in partitions:
        of_keys = shares.get(each.row.group, NO_SHARES)
        items |= {key: share * each.load for key, share in of_keys.items.items()}
        partition_keys += [
            (key, share * each.load) for key, share in of_keys.partition_keys.items()
        ]
    return items, by_partition_key(partition_keys)


def frame_of(
    names: KeyNames,
    partitions: Sequence[PartitionLoad],
    shares: Mapping[int, KeyShares],
    attributes: Mapping[bytes, Item],
    start_s: int,
    seconds: int,
) -> Frame:
    """The frame of these partitions.

    `shares` has, by group, what each hot key has of its partition's load. `attributes` are those of `hottest_keys`.
    """
    bands = [0.0] * BANDS
    items, partition_keys = _key_loads(partitions, shares)
    for key, load in partition_keys.items():
        bands[_band(position_of(key))] += load
    for each in partitions:
        rest = each.load * max(
            0.0, 1 - sum(shares.get(each.row.group, NO_SHARES).partition_keys.values())
        )
        _spread(bands, position_of(each.row.start), hash_share(each.row.start, each.row.end), rest)
    return Frame(
        start_s,
        seconds,
        bands,
        sum(each.reads for each in partitions),
        sum(each.writes for each in partitions),
        sum(each.refused for each in partitions),
        _hot_keys(items, attributes, names.all),
        _hot_keys(partition_keys, attributes, names.partition),
    )


def _band(position: float) -> int:
    return min(int(position * BANDS), BANDS - 1)


def _spread(bands: list[float], position: float, width: float, load: float) -> None:
    first, low, high = _band(position), position * BANDS, (position + width) * BANDS
    if high <= first + 1:  # also a partition within one partition key, which has no width
        bands[first] += load
        return
    for band in range(first, min(ceil(high), BANDS)):
        bands[band] += load * (min(high, band + 1) - max(low, band)) / (high - low)


def _hottest(loads: Mapping[bytes, float]) -> list[bytes]:
    return sorted(loads, key=lambda key: (-loads[key], key))[:KEYS_KEPT]


def _hot_keys(
    loads: Mapping[bytes, float], attributes: Mapping[bytes, Item], names: Sequence[str]
) -> list[HotKey]:
    return [
        HotKey(_name(key, only(attributes[key], names)), _band(position_of(key)), loads[key])
        for key in _hottest(loads)
    ]


def _name(key: bytes, found: Item) -> Name:
    return tuple(
        (name, text if len(text) <= VALUE_LENGTH_MAX else f"{text[:VALUE_LENGTH_MAX]}…")
        for name, text in texts_of(found) or [("key", shown_key(key, None))]
    )


def merged(frames: Iterable[Frame], start_s: int, seconds: int) -> Frame:
    """The mean of frames that lie within a longer time. Time without a frame was idle."""
    whole = Frame(start_s, seconds, [0.0] * BANDS, 0.0, 0.0, 0.0, [])
    for frame in frames:
        weight = frame.seconds / seconds
        whole.bands = [
            old + weight * new for old, new in zip(whole.bands, frame.bands, strict=True)
        ]
        whole.reads += weight * frame.reads
        whole.writes += weight * frame.writes
        whole.refused += weight * frame.refused
        whole.keys += (replace(key, load=weight * key.load) for key in frame.keys)
        whole.partition_keys += (
            replace(key, load=weight * key.load) for key in frame.partition_keys
        )
    whole.keys, whole.partition_keys = _summed(whole.keys), _summed(whole.partition_keys)
    return whole


def _summed(keys: Iterable[HotKey]) -> list[HotKey]:
    """The hottest keys, each with the sum of its loads."""
    loads: defaultdict[tuple[Name, int], float] = defaultdict(float)
    for key in keys:
        loads[key.name, key.band] += key.load
    hottest = sorted(loads, key=lambda key: (-loads[key], key))[:KEYS_KEPT]
    return [HotKey(*key, loads[key]) for key in hottest]


def columns_of(frames: Iterable[Frame], start_s: int, end_s: int, step_s: int) -> list[Frame]:
    """One frame for each step from `start_s` on that has any load. The last one ends at `end_s`.

    A frame that is longer than a step counts in each step that it covers.
    """
    parts: defaultdict[int, list[Frame]] = defaultdict(list)
    for frame in frames:
        seconds = min(frame.seconds, step_s)
        for at in range(frame.start_s, frame.start_s + frame.seconds, seconds):
            if start_s <= at < end_s:
                part = replace(frame, start_s=at, seconds=seconds)
                parts[at - (at - start_s) % step_s].append(part)
    return [merged(parts[at], at, min(step_s, end_s - at)) for at in sorted(parts)]
