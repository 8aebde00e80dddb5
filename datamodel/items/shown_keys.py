"""Keyspace keys as people see them.

A key holds only a digest of its partition key. So its attributes come from a request or from its item, and where
neither is at hand, its place among the hashes stands for it.
"""

import json
from typing import Final

from datamodel.items.items import ReadOnlyItem
from datamodel.items.key_encoding import HASH_SIZE, KEYSPACE_SIZE

_HASH_SPACE: Final = 1 << 8 * HASH_SIZE


def position_of(key: bytes) -> float:
    """Where a keyspace key lies among the hashes, from 0 to 1."""
    digest = key[KEYSPACE_SIZE : KEYSPACE_SIZE + HASH_SIZE].ljust(HASH_SIZE, b"\0")
    return int.from_bytes(digest) / _HASH_SPACE


def shown_key(key: bytes, attributes: ReadOnlyItem | None) -> str:
    """A key's attributes as JSON; its place if none is known."""
    if attributes:
        return json.dumps(dict(attributes), ensure_ascii=False)
    return f"(unknown, at {position_of(key):.6%} of the hashes)"
