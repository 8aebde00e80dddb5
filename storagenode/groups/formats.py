"""The formats that shared groups write into the node's log.

    closing entry := [127, slot]               the last payload of a partition's own group that counts
    entry    := [1, shares, arrivals, departures]
    share    := [partition, index, payload]    the next entry of a partition's log (`replicas.log_entries`)
    arrival  := [partition, index, term, replica ids]
    departure := [partition, is closed]
    manifest := [127, nodes, slot, places]     a shared group's state
    place    := [arrival, index, has left, is closed]
    checkpoint := [127, nodes, slot, places, tails] or [128, nodes, slot, places, tails, base]
    tails    := {partition: [[index, group's index], ...]}     optional
    base     := [index, term, manifest]

Everything is msgpack. An entry is applied in the order arrivals, shares, departures. A closing entry and a manifest
stand in the place of a partition's entry and state, and their versions tell them apart. A manifest may lack the
tails. One with a base has a version of its own.
"""

from typing import Final

import msgspec

from proto.wire.group_messages import Arrival
from storagenode.replicas.log_entries import NewerFormat, decode_versioned

ENTRY_VERSION: Final = 1
MANIFEST_VERSION: Final = 127
WITH_BASE_VERSION: Final = 128
SHARE_OVERHEAD_BYTES: Final = 32
"""Maximum bytes of a share beside its payload."""

_CLOSING_ENTRY: Final = b"\x92\x7f"


class SharedEntry(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """One entry of a shared group: what its partitions proposed in one turn."""

    version: int
    shares: list[tuple[int, int, bytes]]
    arrivals: list[Arrival] = []
    departures: list[tuple[int, bool]] = []


class Place(msgspec.Struct, array_like=True, gc=False):
    """What a shared group knows of a partition.

    Attributes:
        arrival: The partition's latest arrival.
        index: The index of its newest entry; of its departure if it has left.
        has_left: It is elsewhere now. The place stays, so that an old arrival is never taken twice.
        is_closed: It has left because its table is gone.
    """

    arrival: Arrival
    index: int
    has_left: bool = False
    is_closed: bool = False


class ManifestState(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A shared group's state: its identity, and how far each partition's log reaches. It has no items."""

    version: int
    nodes: tuple[str, ...]
    slot: int
    places: list[Place]


class Position(msgspec.Struct, array_like=True, gc=False, frozen=True, order=True):
    """All shares of a partition after its `index` lie after `group_index` in the group's log."""

    index: int
    group_index: int


class CheckpointState(ManifestState, frozen=True):
    """A shared group's checkpoint on one node: the manifest, and what the node needs of the log before it.

    Attributes:
        tails: `tails.Tails.held`.
        base: Index, term and manifest of the newest checkpoint up to which a majority is whole, if that is an
            earlier one (`retention`).
    """

    tails: dict[int, list[Position]] = {}
    base: tuple[int, int, bytes] | None = None


encode = msgspec.msgpack.Encoder().encode
_decode_entry = msgspec.msgpack.Decoder(SharedEntry).decode
_decode_manifest = msgspec.msgpack.Decoder(ManifestState).decode
_decode_checkpoint = msgspec.msgpack.Decoder(CheckpointState).decode


def closing_entry(slot: int) -> bytes:
    """Return the payload that ends a partition's own log and moves the partition to that slot."""
    return _CLOSING_ENTRY + bytes([slot])


def slot_of_closing_entry(payload: bytes | None) -> int:
    """Return the slot that a closing entry leads into; 0 for any other payload."""
    return (
        payload[2]
        if payload is not None and len(payload) == 3 and payload[:2] == _CLOSING_ENTRY
        else 0
    )


def decode_entry(payload: bytes) -> SharedEntry:
    """The entry in a payload of a shared group.

    Raises:
        NewerFormat: Written by a newer release.
        UnknownFormat: Damaged.
    """
    return decode_versioned(_decode_entry, payload, "shared entry", ENTRY_VERSION)


def decode_manifest(data: bytes) -> ManifestState:
    """The state of a shared group.

    Raises:
        NewerFormat: Written by a newer release.
        UnknownFormat: Damaged.
    """
    return decode_versioned(_decode_manifest, data, "manifest", MANIFEST_VERSION)


def encode_checkpoint(
    manifest: bytes, tails: dict[int, list[Position]], base: tuple[int, int, bytes] | None
) -> bytes:
    """Return the encoded `CheckpointState`; that is the manifest itself if there is nothing to add."""
    if not tails and base is None:
        return manifest
    state = decode_manifest(manifest)
    version = MANIFEST_VERSION if base is None else WITH_BASE_VERSION
    return encode(CheckpointState(version, state.nodes, state.slot, state.places, tails, base))


def decode_checkpoint(data: bytes) -> CheckpointState:
    """The state in a checkpoint of a shared group.

    Raises:
        NewerFormat: Written by a newer release.
        UnknownFormat: Damaged.
    """
    try:
        return decode_versioned(_decode_checkpoint, data, "manifest", MANIFEST_VERSION)
    except NewerFormat:
        return decode_versioned(_decode_checkpoint, data, "manifest", WITH_BASE_VERSION)
