"""Translates the plain key of an item into the key that it has under a table's secret (`key_encoding.py`)."""

from datamodel.items.key_encoding import HASH_SIZE, KEYSPACE_SIZE, partition_prefix

_ITEMS_MARK = b"\x00\x01"


def converted_key(secret: bytes, key: bytes) -> bytes:
    """Return an item's key under a secret, from its plain key. Both are without the keyspace."""
    assert secret, "an empty secret stands for plain keys"
    partition, mark, sort = key[HASH_SIZE:].partition(_ITEMS_MARK)
    assert mark, "it is the key of an item"
    raw = partition.replace(b"\x00\xff", b"\x00")
    return partition_prefix(0, secret, raw)[KEYSPACE_SIZE:] + sort
