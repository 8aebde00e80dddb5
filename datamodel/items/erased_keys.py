"""The partition keys of an erasure, in a form that recognises them and does not show them.

    digest = 16 bytes of BLAKE2b(the key's bytes, or the prefix's), keyed with the erasure's random salt

Whoever has the salt can confirm a guess, as any matcher can. These bytes are stored, so the grammar never changes.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Final

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.key_encoding import DIGEST_SIZE, key_bytes
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX

SALT_SIZE: Final = 16
KEYS_MAX: Final = 100
"""Maximum keys and prefixes of one erasure. More are refused, since a table's row carries them to other regions."""
WHOLE: Final = 0
"""The length that stands for a whole key."""
NO_CUT: Final = 1 << 62
"""The cut of a region that is not known to have stopped building on erased items. It is later than all writes."""


@dataclass(frozen=True, slots=True)
class ErasedKeys:
    """Some partition keys, and prefixes of partition keys.

    Attributes:
        key_type: S, N or B. A key of another type never matches.
        salt: The key of the digests.
        digests: The length of a prefix in bytes, or `WHOLE`, with the digest; sorted.
    """

    key_type: str
    salt: bytes = field(repr=False)
    digests: tuple[tuple[int, bytes], ...] = field(repr=False)

    def matches(self, value: AttributeValue) -> bool:
        """Whether a normal value of a partition key is one of the keys, or begins with one of the prefixes."""
        if self.key_type not in value:
            return False
        raw, last, found = key_bytes(value), -1, b""
        for length, digest in self.digests:
            if length != last:
                last, found = length, _digest(self.salt, raw[: length or None])
            if found == digest:
                return True
        return False


@dataclass(frozen=True, slots=True)
class ErasureRule:
    """Which versions of items an erasure takes: those with its keys, up to the *cut* of the region that wrote them.

    Attributes:
        keys: The partition keys.
        asked_us: The time of the request, which is the cut of all regions that are not listed.
        cuts: A region's number, or 0 for this one, with its cut or `NO_CUT`.
    """

    keys: ErasedKeys
    asked_us: int
    cuts: tuple[tuple[int, int], ...] = ()

    def hides(self, version: tuple[int, int]) -> bool:
        """Whether an item with one of the keys, in this version, is erased or may yet turn out to be."""
        return version[0] <= dict(self.cuts).get(version[1], self.asked_us)

    def takes(self, version: tuple[int, int]) -> bool:
        """Whether an item with one of the keys, in this version, is known to be erased."""
        cut = dict(self.cuts).get(version[1], NO_CUT)
        return version[0] <= (self.asked_us if cut == NO_CUT else cut)


def erased_keys(
    key_type: str, salt: bytes, keys: Iterable[AttributeValue], prefixes: Iterable[AttributeValue]
) -> ErasedKeys:
    """Return the matcher of normal values. The messages of its errors show none of them.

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
