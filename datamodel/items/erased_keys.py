"""The partition keys of an erasure, in a form that recognises them and does not show them.

    digest = 16 bytes of BLAKE2b(the key's bytes, or the prefix's), keyed with a random salt
    place  = the first 4 bytes of the hash under which the table stores a whole key (`key_encoding`)
    places = the digest of the table's secret · each place, in order

Whoever has the salt can confirm a guess, as any matcher can. A place tells no more than that: it is too short to
name a key, also where the table's hash has no secret. These bytes are stored, so the grammar never changes.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from hashlib import blake2b
from typing import Final, Generic, TypeVar

from msgspec import UNSET, UnsetType

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.key_encoding import (
    DIGEST_SIZE,
    HASH_SIZE,
    KEYSPACE_SIZE,
    KeySchema,
    key_bytes,
    partition_prefix,
    table_range,
)
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX

SALT_SIZE: Final = 16
PLACE_SIZE: Final = 4
"""Among a billion partition keys, a place has a quarter of another one on average."""
KEYS_MAX: Final = 100
"""Maximum keys and prefixes of one erasure. More are refused, since a table's row carries them to other regions."""
WHOLE: Final = 0
"""The length that stands for a whole key."""
NO_CUT: Final = 1 << 62
"""The cut of a region that is not known to have stopped building on erased items. It is later than all writes."""

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class ErasedKeys:
    """Some partition keys, and prefixes of partition keys.

    Attributes:
        key_type: S, N or B. A key of another type never matches.
        salt: The key of the digests.
        digests: The length of a prefix in bytes, or `WHOLE`, with the digest; sorted.
        places: Where a table stores the keys. It only saves reading, so it is not compared, and may be lost. It is
            unset if there is a prefix, and in records of 1.0.0rc2.
    """

    key_type: str
    salt: bytes = field(repr=False)
    digests: tuple[tuple[int, bytes], ...] = field(repr=False)
    places: bytes | UnsetType = field(default=UNSET, repr=False, compare=False)

    def has_places_in(self, schema: KeySchema) -> bool:
        """Whether the places hold in a table. They do in its replicas too, but not after a key conversion."""
        return self.places is not UNSET and self.places.startswith(
            _digest(self.salt, schema.secret)
        )


@dataclass(frozen=True, slots=True)
class ErasureRule:
    """Which versions of items an erasure takes: those with its keys, up to the *cut* of the region that wrote them.

    Attributes:
        keys: The partition keys.
        asked_us: The time of the request, which is the cut of all regions that are not listed.
        cuts: A region's number with its cut or `NO_CUT`. The number 0 is for the versions that this replica has
            stamped itself, whose cut is a later one after a restore.
        is_exact: Whether no version that it hides stays after the sweep, or is stored later. Those that turn out
            to be later writes come from their region again.
        escaped_us: After a restore, the time from which other regions may have this replica's versions; 0: never.
        set_back: The keyspace ranges of a regional table that have gone back to before the erasure.
        further_cut_us: The cut that holds in those, or `NO_CUT`. See `at`.
    """

    keys: ErasedKeys
    asked_us: int
    cuts: tuple[tuple[int, int], ...] = ()
    is_exact: bool = False
    escaped_us: int = 0
    set_back: tuple[tuple[bytes, bytes], ...] = field(default=(), repr=False)
    further_cut_us: int = 0

    def at(self, key: bytes) -> "ErasureRule":
        """Return the rule for the item with a keyspace key."""
        if not any(start <= key < end for start, end in self.set_back):
            return self
        return replace(self, cuts=tuple((dict(self.cuts) | {0: self.further_cut_us}).items()))

    def hides(self, version: tuple[int, int]) -> bool:
        """Whether an item with one of the keys, in this version, is erased or may yet turn out to be."""
        return version[0] <= dict(self.cuts).get(version[1], self.asked_us)

    def sweeps(self, version: tuple[int, int]) -> bool:
        """Whether the sweep deletes an item with one of the keys, in this version."""
        return self.hides(version) if self.is_exact else self.takes(version)

    @property
    def has_own_cut(self) -> bool:
        """Whether this region has its cut, so that the sweep may have begun."""
        return (0, NO_CUT) not in self.cuts

    @property
    def first_cut_us(self) -> int:
        """The time up to which the writes of all regions are erased."""
        return min((self.asked_us, *(cut for _, cut in self.cuts)))

    def takes(self, version: tuple[int, int]) -> bool:
        """Whether an item with one of the keys, in this version, is known to be erased."""
        cut = dict(self.cuts).get(version[1], NO_CUT)
        return version[0] <= (self.asked_us if cut == NO_CUT else cut)


class Matcher(Generic[_T]):
    """Finds the erasures that have a partition key. Build it once, and ask it for many keys.

    A key is hashed once for each salt and length of a prefix, however many erasures there are. A table's erasures
    share their salt, except those of 1.0.0rc2.
    """

    __slots__ = ("_by_type", "_erasures")

    def __init__(self, erasures: Iterable[tuple[ErasedKeys, _T]] = ()) -> None:
        """Take each erasure's keys, with what `matching` is to return for it."""
        self._erasures: list[_T] = []
        # By type of key, by salt and length, and by digest: the numbers of the erasures.
        self._by_type: dict[str, dict[tuple[bytes, int], dict[bytes, list[int]]]] = {}
        for number, (keys, erasure) in enumerate(erasures):
            self._erasures.append(erasure)
            of_type = self._by_type.setdefault(keys.key_type, {})
            for length, digest in keys.digests:
                of_type.setdefault((keys.salt, length), {}).setdefault(digest, []).append(number)

    def matching(self, value: AttributeValue) -> list[_T]:
        """Return the erasures that have a partition key's normal value, or a prefix of it: each once, in order."""
        (kind,) = value
        if (of_type := self._by_type.get(kind)) is None:
            return []
        raw, numbers = key_bytes(value), list[int]()
        for (salt, length), by_digest in of_type.items():
            if length <= len(raw):
                numbers += by_digest.get(_digest(salt, raw[: length or None]), ())
        return [self._erasures[number] for number in sorted(set(numbers))] if numbers else []


def requested_keys(
    schema: KeySchema,
    earlier: Iterable[ErasedKeys],
    new_salt: bytes,
    keys: Sequence[AttributeValue],
    prefixes: Sequence[AttributeValue],
) -> ErasedKeys:
    """Return the keys of a table's new erasure, with their places. Raises as `erased_keys`.

    They have a salt of the table's `earlier` erasures, and `new_salt` only if there are none. The least is taken,
    so that regions which have begun with different salts agree once they know each other's records.
    """
    salt = min((each.salt for each in earlier), default=new_salt)
    erased = erased_keys(schema.partition_type, salt, keys, prefixes)
    if prefixes:
        return erased
    stored = (partition_prefix(0, schema.secret, key_bytes(value)) for value in keys)
    places = sorted({key[KEYSPACE_SIZE : KEYSPACE_SIZE + PLACE_SIZE] for key in stored})
    return replace(erased, places=b"".join((_digest(salt, schema.secret), *places)))


def ranges_to_read(
    table_id: int, schema: KeySchema, erasures: Iterable[ErasedKeys]
) -> list[tuple[bytes, bytes]]:
    """Return the ranges of a table, in order and without overlap, outside which no item has one of these keys.

    They are the places, or the whole table if any erasure has none there. A range may span several partitions.
    """
    (first, end), places = table_range(table_id), set[bytes]()
    for keys in erasures:
        if keys.places is UNSET or not keys.has_places_in(schema):
            return [(first, end)]
        starts = range(DIGEST_SIZE, len(keys.places), PLACE_SIZE)
        places.update(first + keys.places[at : at + PLACE_SIZE] for at in starts)
    # A bound has a whole hash, as those of partitions do. Behind the last place comes the table's end.
    rest = bytes(HASH_SIZE - PLACE_SIZE)
    return [
        (place + rest, min((int.from_bytes(place) + 1).to_bytes(len(place)) + rest, end))
        for place in sorted(places)
    ]


def erased_keys(
    key_type: str, salt: bytes, keys: Iterable[AttributeValue], prefixes: Iterable[AttributeValue]
) -> ErasedKeys:
    """Return the digests of normal values, without places. The messages of its errors show none of them.

    Raises:
        ValidationError: There are none or too many, or one is empty, too long, mistyped or a number's prefix.
    """
    digests = set()
    for what, values in (("key", keys), ("prefix", prefixes)):
        for value in values:
            if what == "prefix" and key_type == "N":
                raise ValidationError("A partition key that is a number has no prefix")
            if key_type not in value:
                raise ValidationError(f"The table's partition key has the type {key_type}")
            if not 0 < len(raw := key_bytes(value)) <= PARTITION_KEY_SIZE_BYTES_MAX:
                raise ValidationError(
                    f"A {what} must have 1 to {PARTITION_KEY_SIZE_BYTES_MAX} bytes"
                )
            digests.add((len(raw) if what == "prefix" else WHOLE, _digest(salt, raw)))
    if not 0 < len(digests) <= KEYS_MAX:
        raise ValidationError(f"An erasure takes 1 to {KEYS_MAX} keys and prefixes")
    return ErasedKeys(key_type, salt, tuple(sorted(digests)))


def _digest(salt: bytes, raw: bytes) -> bytes:
    return blake2b(raw, key=salt, digest_size=DIGEST_SIZE).digest()
