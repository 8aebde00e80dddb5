r"""Whether two sets of entries of a global index are equal, without sending them. Pure.

One side makes its `DigestTally` of a table's items, the other of the entries that an index has of them. Entries
fall into `BUCKETS` by their keys; of each bucket there is a count and a digest that does not depend on the order
in which entries come: the table has them in another order than the index. Buckets that differ are compared again
with their entries listed one by one.

    encoded = (count u32 · exclusive or of the entries' digests) of each bucket
    digest  = first 16 bytes of BLAKE2b(size of the key u32 · key · size of the item u32 · item)

The item is written with its attributes, and the members of its sets, in order: two items that DynamoDB holds for
equal have one digest.
"""

import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

import msgspec
from zlib_ng.zlib_ng import crc32

from datamodel.errors import MalformedItem
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.global_indexes import entry_of, index_entry_key
from datamodel.items.items import Item, comparable_item, decode_item, item_size
from datamodel.items.key_encoding import KeyType, key_bytes, partition_prefix
from datamodel.items.partial_items import reader_of
from proto.wire.feed_messages import GlobalIndexRule

BUCKETS: Final = 4096
DIGEST_SIZE: Final = 16

_KeyValues = list[dict[KeyType, str]]
_BUCKET = struct.Struct(f">I{DIGEST_SIZE}s")
_SIZES = struct.Struct(">II")


def entry_digest(key: bytes, item: Mapping[str, AttributeValue], size: int) -> bytes:
    """The digest of an entry with this key, these attributes, and this size by DynamoDB's rule."""
    body = comparable_item(item)
    return blake2b(_SIZES.pack(len(key), size) + key + body, digest_size=DIGEST_SIZE).digest()


def stored_entry_digest(key: bytes, body: bytes, size: int) -> bytes:
    """Return the digest of a stored entry. One with an invalid body matches no expected entry."""
    try:
        return entry_digest(key, decode_item(body), size)
    except MalformedItem:
        return blake2b(body, digest_size=DIGEST_SIZE, person=b"no item").digest()


def item_key_reader(
    table_id: int, key_names: Sequence[str], secret: bytes
) -> Callable[[bytes], bytes]:
    """Return a function from an entry's body to its item's keyspace key; empty if the body has no valid key.

    It decodes the key attributes alone: each entry is read once for each partition of its table.
    """
    read = reader_of(tuple(key_names))

    def item_key(body: bytes) -> bytes:
        try:
            item = read(body)
            values = [item[name] for name in key_names]
            msgspec.convert(values, _KeyValues)  # checks their types
            partition, *sort = map(key_bytes, values)
        except (MalformedItem, ValueError, LookupError):
            return b""
        return b"".join((partition_prefix(table_id, secret, partition), *sort))

    return item_key


def expected_entry(
    table_id: int, rule: GlobalIndexRule, item_key: bytes, item: Item
) -> tuple[bytes, bytes] | None:
    """Key and digest of the entry that an item must have in an index; None if it must have none."""
    key = index_entry_key(
        table_id,
        rule.number,
        rule.partition_keys,
        rule.sort_keys,
        item,
        item_key,
        secret=rule.secret,
    )
    if key is None or (entry := entry_of(item, rule.attributes, rule.vector)) is None:
        return None
    return key, entry_digest(key, entry, item_size(entry))


class DigestTally:
    """The counts and digests of one side's index entries, by bucket.

    Attributes:
        listed: Buckets whose entries are kept one by one.
        entries: The digests of those entries, by key.
        items: The keys of their items, likewise.
        unfit: At the table's side, the items that cannot be in the index. Only its first partition counts them.
    """

    def __init__(self, listed: Iterable[int] = ()) -> None:
        """Create, without entries."""
        self.listed = frozenset(listed)
        self.entries: dict[bytes, bytes] = {}
        self.items: dict[bytes, bytes] = {}
        self.unfit = 0
        self._counts = [0] * BUCKETS
        self._digests = [0] * BUCKETS

    @property
    def count(self) -> int:
        """The total of entries."""
        return sum(self._counts)

    def add(self, key: bytes, digest: bytes, item_key: bytes) -> bool:
        """Add an entry; return whether it is also kept in `entries`."""
        bucket = crc32(key) % BUCKETS
        self._counts[bucket] += 1
        self._digests[bucket] ^= int.from_bytes(digest, "big")
        if bucket not in self.listed:
            return False
        self.entries[key], self.items[key] = digest, item_key
        return True

    def encoded(self) -> bytes:
        """Counts and digests of the buckets."""
        return b"".join(
            _BUCKET.pack(count, digest.to_bytes(DIGEST_SIZE, "big"))
            for count, digest in zip(self._counts, self._digests, strict=True)
        )

    def load(self, data: bytes) -> None:
        """Take the buckets of `encoded`.

        Raises:
            ValueError: They are of another release.
        """
        if len(data) != BUCKETS * _BUCKET.size:
            raise ValueError(f"{len(data)} bytes are no tally")
        found = list(_BUCKET.iter_unpack(data))
        self._counts = [count for count, _ in found]
        self._digests = [int.from_bytes(digest, "big") for _, digest in found]

    def differing(self, other: "DigestTally") -> list[int]:
        """The buckets in which both do not have the same entries."""
        if self._counts == other._counts and self._digests == other._digests:
            return []
        return [
            bucket
            for bucket in range(BUCKETS)
            if (self._counts[bucket], self._digests[bucket])
            != (other._counts[bucket], other._digests[bucket])
        ]

    def within(self, buckets: Sequence[int], other: "DigestTally", entries_max: int) -> list[int]:
        """Return as many buckets as have `entries_max` entries together on the fuller side; one at least."""
        total = 0
        for place, bucket in enumerate(buckets):
            total += max(self._counts[bucket], other._counts[bucket])
            if place and total > entries_max:
                return list(buckets[:place])
        return list(buckets)


@dataclass(frozen=True, slots=True)
class Differences:
    """The keys of index entries that are missing, surplus, or have other attributes."""

    missing: list[bytes]
    surplus: list[bytes]
    wrong: list[bytes]

    @property
    def keys(self) -> list[bytes]:
        """The keys of all differing entries."""
        return self.missing + self.surplus + self.wrong


def differences(expected: Mapping[bytes, bytes], found: Mapping[bytes, bytes]) -> Differences:
    """What is wrong with the entries `found`; both are digests by key."""
    return Differences(
        [key for key in expected if key not in found],
        [key for key in found if key not in expected],
        [key for key, digest in expected.items() if found.get(key, digest) != digest],
    )
