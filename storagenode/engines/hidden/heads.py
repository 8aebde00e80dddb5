"""How much of a key stays readable: its head.

    items, index entries and tombstones with sort keys    kind, keyspace and digest
    the same without sort keys                            all: they are digests, and are stored as they are
    the same with plain keys                              kind and keyspace, since any part of an MD5 tests a guess
    expiries                                              kind, group, generation and second
    tokens                                                kind and generation

A *zone* is a keyspace or a kind whose heads all have one size. The engine knows no schemas, so a keyspace's first
key decides that size, which is then stored.
"""

from bisect import insort
from collections.abc import Iterable
from hashlib import md5
from typing import Final, NamedTuple

from datamodel.items.key_encoding import DIGEST_SIZE, HASH_SIZE, KEYSPACE_SIZE
from storagenode.engines.engine import DATA, EXPIRY, FEED, TOKENS, TOMBSTONES, Mutation
from storagenode.engines.hidden.formats import HEAD_SIZES
from storagenode.engines.range_cache import behind

BY_KEYSPACE: Final = DATA + TOMBSTONES
"""The kinds of keys that have a zone for each keyspace."""
FIXED_SIZES: Final = {EXPIRY: 21, TOKENS: 5}
ZONE_SIZE: Final = len(DATA) + KEYSPACE_SIZE
DIGEST_HEAD_SIZE: Final = ZONE_SIZE + DIGEST_SIZE

_END_MARK: Final = b"\x00\x01"


class Zone(NamedTuple):
    """The keys from `start` to below `end`, whose heads have `size` bytes."""

    start: bytes
    end: bytes
    size: int


def head_size_of(key: bytes) -> int:
    """Return the size of the heads in a key's keyspace, which any of its keys tells. 0 if it hides nothing."""
    hashed, rest = key[ZONE_SIZE : ZONE_SIZE + HASH_SIZE], key[ZONE_SIZE + HASH_SIZE :]
    mark = rest.replace(b"\x00\xff", b"..").find(0)
    raw = rest[:mark].replace(b"\x00\xff", b"\x00")
    # An index with plain keys hashes its partition values with their end marks, and may have none or several.
    values = [rest[: at + 2] for at in range(len(rest)) if rest.startswith(_END_MARK, at)]
    hashes = [md5(each, usedforsecurity=False).digest()[:HASH_SIZE] for each in (raw, b"", *values)]
    if mark < 0 or len(raw) != DIGEST_SIZE - HASH_SIZE or hashed in hashes:
        return ZONE_SIZE
    is_index = any(key[ZONE_SIZE - 2 : ZONE_SIZE])
    digests_end = mark + len(_END_MARK) + (DIGEST_SIZE if is_index else 0)
    return 0 if rest.startswith(_END_MARK, mark) and len(rest) == digests_end else DIGEST_HEAD_SIZE


class Heads:
    """The sizes of the heads on one disk. They are only ever added to, so they fit older snapshots too.

    Attributes:
        sizes: By kind and keyspace.
        kinds: The first bytes of all keys that may be hidden, sorted.
        zones: Those that hide something, sorted.
    """

    def __init__(self, records: Iterable[tuple[bytes, bytes]]) -> None:
        """Create from the records under `HEAD_SIZES`."""
        self.sizes = {key[len(HEAD_SIZES) :]: size[0] for key, size in records}
        self.kinds = bytes(sorted(BY_KEYSPACE + b"".join(FIXED_SIZES)))
        known = ({FEED: 0} | FIXED_SIZES | self.sizes).items()
        self._by_start = {zone: Zone(zone, behind(zone), size) for zone, size in known}
        self.zones = sorted(zone for zone in self._by_start.values() if zone.size)

    def size_of(self, key: bytes) -> int | None:
        """Return the size of a key's head: 0 if it is never hidden, and None if its keyspace has not begun."""
        if (size := self.sizes.get(key[:ZONE_SIZE])) is not None:
            return size
        if len(key) >= ZONE_SIZE and key[0] in BY_KEYSPACE:
            return None
        return FIXED_SIZES.get(key[:1], 0)

    def zone_around(self, start: bytes, end: bytes) -> Zone | None:
        """Return the zone that holds all of a range, if there is one. Its size may be 0."""
        zone = self._by_start.get(start[:ZONE_SIZE]) or self._by_start.get(start[:1])
        return zone if zone is not None and start < end <= zone.end else None

    def begin(self, key: bytes) -> Mutation:
        """Begin a keyspace with its first key. The result must be written before or with that key."""
        zone, size = key[:ZONE_SIZE], head_size_of(key)
        self._by_start[zone] = Zone(zone, behind(zone), size)
        if size:
            zones = self.zones.copy()  # threads read the old list
            insort(zones, self._by_start[zone])
            self.zones = zones
        self.sizes[zone] = size
        return HEAD_SIZES + zone, bytes([size])
