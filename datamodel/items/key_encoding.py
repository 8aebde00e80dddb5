r"""Keys: a key schema and an item's key attributes to bytes whose order is the order of items.

    key           = keyspace · hash · rest · part · sort key                     an item
                  | keyspace · hash · rest · part · index sort key · sort key    a local index's entry
    keyspace      = table id u64 · index u16       big-endian; index 0 is the table itself with its local indexes
    digest        = 16 bytes of BLAKE2b(index u16 · the partition key's bytes), keyed with the table's secret
    hash          = the first 8 bytes of the digest
    rest          = its other 8 bytes, with 0x00 written as 0x00 0xFF
    part          = 0x00 0x01 items · 0x00 0x02 to 0x00 0x06 local indexes 1 to 5 · 0x00 0x7F the collection's size
    index sort key= bytes with 0x00 written as 0x00 0xFF, then 0x00 0x01
    sort key      = bytes as they are; nothing where the schema has no sort key
    bytes         = S: UTF-8 · B: raw · N: numbers.encode_number

So items of a table are ordered by hash, items of one partition key lie together (the mark of the part makes no
encoded partition key a prefix of another) and are ordered by sort key: strings and binaries by bytes, numbers
by value. The sort key comes last and needs no end mark. An item collection (everything of one partition key:
items, then the entries of each local index, then its size) is contiguous, so that wherever partitions are
divided between hashes an item and its entries are together. A partition owns a contiguous range of this space;
its id is not in the key. These bytes are stored: no part of the grammar may change.

Ranges are (start, end) with start included and end excluded; neighbouring ranges share their bound, so that
no key is between them or in both.

Without the secret, the digest neither gives the partition key away nor confirms a guess. The table id is not in
it, so a replica in another region and a restored table have the same keys behind their keyspaces.

A schema without a secret has *plain keys*: the hash is the first 8 bytes of the partition key's MD5, and the rest
is the partition key itself. The catalog has them, since it holds the secrets. So do the other system tables, and
tables that are not converted yet.

The texts of the checks are as observed on the service.
"""

import struct
from dataclasses import dataclass, field
from hashlib import blake2b, md5
from typing import Final, Literal, TypeAlias

import msgspec

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue, binary
from datamodel.items.items import Item, ReadOnlyItem
from datamodel.items.numbers import encode_number
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX, SORT_KEY_SIZE_BYTES_MAX

KeyType: TypeAlias = Literal["S", "N", "B"]
SortOperator: TypeAlias = Literal["=", "<", "<=", ">", ">=", "BETWEEN", "begins_with"]

HASH_SIZE: Final = 8
KEYSPACE_SIZE: Final = 10
SECRET_SIZE: Final = 32
DIGEST_SIZE: Final = 16
"""Among a trillion partition keys, two share a digest with a chance below 1 in 10^14."""

_HASH_SPACE: Final = 1 << (8 * HASH_SIZE)
_HASHED_SIZE: Final = KEYSPACE_SIZE + HASH_SIZE
_pack_head = struct.Struct(f">QH{HASH_SIZE}s").pack
_TERMINATOR: Final = b"\x00\x01"
_AFTER_TERMINATOR: Final = b"\x00\x02"

ITEMS_PART: Final = 0
"""Part of an item collection that holds the items; parts 1 to 5 are those of the local indexes."""
SIZE_PART: Final = 0x7E
"""Part that holds the collection's size."""
_PARTS: Final = tuple(bytes((0, 1 + part)) for part in range(SIZE_PART + 2))

KEY_MISMATCH = "The provided key element does not match the schema"
_INVALID = "One or more parameter values were invalid: "
PARTITION_KEY_TOO_LONG: Final = (
    f"{_INVALID}Size of hashkey has exceeded the maximum size limit "
    f"of{PARTITION_KEY_SIZE_BYTES_MAX} bytes"
)
SORT_KEY_TOO_LONG: Final = (
    f"{_INVALID}Aggregated size of all range keys has exceeded the size limit "
    f"of {SORT_KEY_SIZE_BYTES_MAX} bytes"
)
_NOT_VALID = "One or more parameter values are not valid. "
# The length up to which a text is short enough for any key, since no character has more than 4 bytes.
_LENGTH_SURELY_SHORT: Final = SORT_KEY_SIZE_BYTES_MAX // 4


@dataclass(frozen=True, slots=True)
class KeySchema:
    """Names and types of a table's (or index's) key attributes.

    Attributes:
        partition_name: Name of the partition key.
        partition_type: S, N or B.
        sort_name: Name of the sort key, None where there is none.
        sort_type: S, N or B, None where there is no sort key.
        secret: The key of the table's digests; empty for plain keys. No client may see it.
    """

    partition_name: str
    partition_type: str
    sort_name: str | None = None
    sort_type: str | None = None
    secret: bytes = field(default=b"", repr=False)

    @property
    def names(self) -> tuple[str, ...]:
        """The key attributes' names, partition key first."""
        if self.sort_name is None:
            return (self.partition_name,)
        return (self.partition_name, self.sort_name)


class SortCondition(msgspec.Struct, frozen=True):
    """A key condition's term for the sort key.

    Attributes:
        op: The comparison.
        operands: One normal value, or two (lower, upper; both included) for BETWEEN.
    """

    op: SortOperator
    operands: tuple[AttributeValue, ...]


# --- keys --------------------------------------------------------------------------------------------------


def encode_key(table_id: int, schema: KeySchema, key: ReadOnlyItem, index: int = 0) -> bytes:
    """The keyspace key of an item.

    Args:
        table_id: The table's number.
        schema: Its key schema.
        key: A whole item or just its key attributes, checked by `check_key` or `check_item_key`.
        index: 0 for the table itself, else the number of a global index.
    """
    prefix = _collection_prefix(table_id, schema, key[schema.partition_name], index)
    if schema.sort_name is None:
        return prefix
    return prefix + key_bytes(key[schema.sort_name])


def key_of(schema: KeySchema, item: ReadOnlyItem) -> Item:
    """Just the key attributes of an item."""
    if schema.sort_name is None:
        return {schema.partition_name: item[schema.partition_name]}
    return {
        schema.partition_name: item[schema.partition_name],
        schema.sort_name: item[schema.sort_name],
    }


def key_bytes(value: AttributeValue) -> bytes:
    """A key attribute's value as bytes in its order."""
    (kind,) = value
    if kind == "S":
        encoded: bytes = value[kind].encode()
        return encoded
    if kind == "N":
        return encode_number(value[kind])
    assert kind == "B", "key attributes are S, N or B"
    return binary(value)


def _keyspace_prefix(table_id: int, index: int) -> bytes:
    assert 0 <= index <= 0xFFFF, "the index number has two bytes"
    return (table_id << 16 | index).to_bytes(KEYSPACE_SIZE, "big")


def keyed_digest(secret: bytes, index: int, raw: bytes) -> bytes:
    """Return the digest of bytes in a keyspace. Equal values in a table and in its indexes get unrelated ones."""
    return blake2b(index.to_bytes(2) + raw, key=secret, digest_size=DIGEST_SIZE).digest()


def digest_prefix(table_id: int, index: int, secret: bytes, raw: bytes) -> bytes:
    """Return what the keys with this partition key begin with, up to the mark of the items' part."""
    digest = keyed_digest(secret, index, raw)
    # The format cuts the hash from the digest.
    return _pack_head(table_id, index, digest) + escaped(digest[HASH_SIZE:])


def plain_head(table_id: int, index: int, raw: bytes) -> bytes:
    """Return the beginning of a plain key: its keyspace, and the hash of these bytes."""
    return _pack_head(table_id, index, md5(raw, usedforsecurity=False).digest())


def partition_prefix(table_id: int, secret: bytes, raw: bytes, index: int = 0) -> bytes:
    """What the keys of all items whose partition key has these bytes begin with, and no other keys do."""
    if secret:
        return digest_prefix(table_id, index, secret, raw)
    return plain_head(table_id, index, raw) + escaped(raw)


def _collection_prefix(
    table_id: int, schema: KeySchema, partition_value: AttributeValue, index: int
) -> bytes:
    text = partition_value.get("S")  # as most are
    raw = key_bytes(partition_value) if text is None else text.encode()
    if not (secret := schema.secret):
        return partition_prefix(table_id, secret, raw, index)
    # `digest_prefix` without its calls: every request comes by here.
    digest = blake2b(index.to_bytes(2) + raw, key=secret, digest_size=DIGEST_SIZE).digest()
    rest = digest[HASH_SIZE:].replace(b"\x00", b"\x00\xff")
    return _pack_head(table_id, index, digest) + rest + _TERMINATOR


# --- item collections and their local indexes --------------------------------------------------------------


def _mark_of_part(key: bytes, start: int) -> int:
    """Where in a key (that begins at `start`) the mark stands that ends the partition key."""
    at = key.index(0, start + _HASHED_SIZE)
    while key[at + 1] == 0xFF:
        at = key.index(0, at + 2)
    return at


def part_of(key: bytes, start: int = 0) -> int:
    """Return the part of its item collection that a key is in: `ITEMS_PART`, a local index's number, `SIZE_PART`.

    Args:
        key: A key of this module's making.
        start: Where in `key` it begins.
    """
    return key[_mark_of_part(key, start) + 1] - 1


def part_start(key: bytes, part: int, start: int = 0) -> bytes:
    """Where the part begins that comes next after `key`: in its own collection, else in the one behind.

    The second is not known, so the first possible key behind this collection stands for it. Whatever is before
    `start` in `key` is kept.
    """
    mark = _mark_of_part(key, start)
    if key[mark + 1] - 1 < part:
        return key[:mark] + _PARTS[part]
    return key[:mark] + _PARTS[SIZE_PART + 1]


def encode_entry_key(item_key: bytes, index: int, index_sort_value: AttributeValue) -> bytes:
    """The key of the entry of an item in a local index.

    Args:
        item_key: The item's keyspace key.
        index: Number of the local index, from 1.
        index_sort_value: The item's value of the index's sort key.
    """
    mark = _mark_of_part(item_key, 0)
    return (
        item_key[:mark]
        + _PARTS[index]
        + escaped(key_bytes(index_sort_value))
        + item_key[mark + 2 :]
    )


def item_key_of_entry(entry_key: bytes) -> bytes:
    """The key of the item that an entry of a local index stands for."""
    mark = _mark_of_part(entry_key, 0)
    at = entry_key.index(0, mark + 2)
    while entry_key[at + 1] == 0xFF:
        at = entry_key.index(0, at + 2)
    return entry_key[:mark] + _TERMINATOR + entry_key[at + 2 :]


def collection_start(key: bytes) -> bytes:
    """Where the item collection of a key begins. A bound between hashes stands for itself."""
    try:
        return key[: _mark_of_part(key, 0)] + _PARTS[ITEMS_PART]
    except (ValueError, IndexError):
        return key


def hashed_part(key: bytes) -> bytes:
    """A key up to the end of its hash. All keys of one partition key share it, also in a global index."""
    return key[:_HASHED_SIZE]


def collection_size_key(item_key: bytes) -> bytes:
    """The key under which the size of an item's collection is kept."""
    return item_key[: _mark_of_part(item_key, 0)] + _PARTS[SIZE_PART]


def escaped(raw: bytes) -> bytes:
    """Bytes with an end mark, in the order of the bytes without it; none is a prefix of another."""
    if 0 in raw:
        raw = raw.replace(b"\x00", b"\x00\xff")
    return raw + _TERMINATOR


# --- ranges ------------------------------------------------------------------------------------------------


def index_of_key(key: bytes) -> int:
    """Which keyspace of its table a key is of: 0 for the table with its local indexes, else a global index."""
    return int.from_bytes(key[8:KEYSPACE_SIZE], "big")


def table_range(table_id: int, index: int = 0) -> tuple[bytes, bytes]:
    """The range of all keys of a table with its local indexes, or of one of its global indexes."""
    number = table_id << 16 | index
    return number.to_bytes(KEYSPACE_SIZE, "big"), (number + 1).to_bytes(KEYSPACE_SIZE, "big")


def table_id_of(key: bytes) -> int:
    """The id of the table that a keyspace key belongs to."""
    return int.from_bytes(key[: KEYSPACE_SIZE - 2], "big")


def with_table_id(key: bytes, table_id: int) -> bytes:
    """The keyspace key that the same item has in a table with another id."""
    return table_id.to_bytes(KEYSPACE_SIZE - 2, "big") + key[KEYSPACE_SIZE - 2 :]


def partition_bounds(table_id: int, partitions: int, index: int = 0) -> list[bytes]:
    """Bounds that split the hash space of a table, or of one of its global indexes, evenly.

    Returns:
        `partitions + 1` ascending keys; partition i owns from the i-th to the next. The first and last are
        those of `table_range`.
    """
    assert partitions > 0
    return [_split(table_id, part, partitions, index) for part in range(partitions + 1)]


def middle_bound(start: bytes, end: bytes) -> bytes:
    """The bound in the middle of the hashes between two keys of one keyspace; empty when there is none."""
    first, last = _hashes(start, end)
    middle = (first + last) // 2
    return start[:KEYSPACE_SIZE] + middle.to_bytes(HASH_SIZE, "big") if middle > first else b""


def unused_key(start: bytes, end: bytes) -> bytes | None:
    """Return a key in a range that `part_of` takes, and under which nothing is ever stored.

    It lies behind the first item collection. In a range within one collection, its sort key is too long. None if
    the range has only keys that differ by zero bytes at their end.
    """
    behind = part_start(start.ljust(_HASHED_SIZE, b"\0") + _TERMINATOR, SIZE_PART + 1)
    too_long = start + bytes(SORT_KEY_SIZE_BYTES_MAX + 1)
    return next((key for key in (behind, too_long) if start <= key < end), None)


def hash_share(start: bytes, end: bytes) -> float:
    """How much of its keyspace's hashes is between two keys: 1 for all of it."""
    first, last = _hashes(start, end)
    return (last - first) / _HASH_SPACE


def _hashes(start: bytes, end: bytes) -> tuple[int, int]:
    """The hashes at which a range begins and ends."""
    first, last = (
        int.from_bytes(key[KEYSPACE_SIZE:_HASHED_SIZE].ljust(HASH_SIZE, b"\0"), "big")
        for key in (start, end)
    )
    return first, last if end.startswith(start[:KEYSPACE_SIZE]) else _HASH_SPACE


def segment_range(
    table_id: int, segment: int, total_segments: int, index: int = 0
) -> tuple[bytes, bytes]:
    """The range of one segment of a parallel Scan of a table, or of one of its global indexes.

    Segments of one total cover the table without gap or overlap. `segment` is zero-based, below the total.
    """
    assert 0 <= segment < total_segments
    return (
        _split(table_id, segment, total_segments, index),
        _split(table_id, segment + 1, total_segments, index),
    )


def _split(table_id: int, part: int, parts: int, index: int) -> bytes:
    """The bound below part number `part` of `parts` equal parts; with part = parts, the table's end."""
    if part == 0:
        return table_range(table_id, index)[0]
    if part == parts:
        return table_range(table_id, index)[1]
    bound = part * _HASH_SPACE // parts
    return _keyspace_prefix(table_id, index) + bound.to_bytes(HASH_SIZE, "big")


def collection_range(
    table_id: int,
    schema: KeySchema,
    partition_value: AttributeValue,
    condition: SortCondition | None = None,
    index: int = 0,
    part: int = ITEMS_PART,
) -> tuple[bytes, bytes]:
    """The range of the items with one partition key whose sort key meets the condition, exactly.

    Operands must be normal values of the sort key's type. A condition that nothing can meet (BETWEEN with the
    bounds swapped) gives an empty range, start equal to end.

    Args:
        table_id: The table's number.
        schema: Key schema of the table; of the local index, for its part.
        partition_value: Value of the partition key.
        condition: Term for the sort key, None if there is none.
        index: 0 for the table itself, else the number of a global index.
        part: Number of the local index whose entries are meant, `ITEMS_PART` for the items.
    """
    prefix = _collection_prefix(table_id, schema, partition_value, index)
    if part != ITEMS_PART:
        prefix = prefix[: -len(_TERMINATOR)] + _PARTS[part]
    end = prefix[:-2] + _PARTS[part + 1]
    if condition is None:
        return prefix, end
    assert schema.sort_name is not None, "a sort condition needs a sort key"
    return sort_key_range(prefix, end, condition, is_escaped=part != ITEMS_PART)


def sort_key_range(
    prefix: bytes, end: bytes, condition: SortCondition, *, is_escaped: bool
) -> tuple[bytes, bytes]:
    """Return [start, end) of the keys whose sort value meets a condition.

    Args:
        prefix: What all of the keys have before the sort value.
        end: A key above all that begin with `prefix`.
        condition: The term for the sort value.
        is_escaped: True for index entries, where the value is `escaped` and more follows it. False for items, whose
            keys end with the raw value.
    """
    raw = [key_bytes(operand) for operand in condition.operands]
    if is_escaped:
        # All entries with this sort value begin with it and its end mark.
        first = prefix + escaped(raw[0])
        behind = prefix + escaped(raw[-1])[:-2] + _AFTER_TERMINATOR
    else:
        first = prefix + raw[0]
        # The next possible key after k is k followed by a zero byte.
        behind = prefix + raw[-1] + b"\x00"
    match condition.op:
        case "=":
            return first, behind
        case "<":
            return prefix, first
        case "<=":
            return prefix, behind
        case ">":
            return behind, end
        case ">=":
            return first, end
        case "BETWEEN":
            return first, max(first, behind)
        case "begins_with":
            if is_escaped:
                first = first[: -len(_TERMINATOR)]
            return first, _after_all_with_prefix(first, len(prefix)) or end


def _after_all_with_prefix(key: bytes, fixed: int) -> bytes | None:
    """The least key above all that begin with `key`; None if its bytes after `fixed` are all 0xFF or none."""
    length = len(key)
    while length > fixed and key[length - 1] == 0xFF:
        length -= 1
    if length == fixed:
        return None
    return key[: length - 1] + bytes((key[length - 1] + 1,))


# --- checks ------------------------------------------------------------------------------------------------


def check_key(schema: KeySchema, key: ReadOnlyItem) -> None:
    """Check a `Key` argument: exactly the key attributes, of the right types, not empty, not too long.

    Raises:
        ValidationError: With the service's text.
    """
    if len(key) != (1 if schema.sort_name is None else 2):
        raise ValidationError(KEY_MISMATCH)
    partition = key.get(schema.partition_name)
    if partition is None or schema.partition_type not in partition:
        raise ValidationError(KEY_MISMATCH)
    sort_name = schema.sort_name
    if sort_name is None:
        check_partition_value(schema.partition_name, partition)
        return
    sort = key.get(sort_name)
    if sort is None or schema.sort_type not in sort:
        raise ValidationError(KEY_MISMATCH)
    check_partition_value(schema.partition_name, partition)
    check_sort_value(sort_name, sort)


def check_item_key(schema: KeySchema, item: ReadOnlyItem) -> None:
    """Check the key attributes of an item to be put.

    Raises:
        ValidationError: With the service's text.
    """
    partition = item.get(schema.partition_name)
    if partition is None:
        raise ValidationError(f"{_INVALID}Missing the key {schema.partition_name} in the item")
    if schema.partition_type not in partition:
        raise _type_mismatch(schema.partition_name, schema.partition_type, partition)
    if schema.sort_name is None:
        check_partition_value(schema.partition_name, partition)
        return
    assert schema.sort_type is not None
    sort = item.get(schema.sort_name)
    if sort is None:
        raise ValidationError(f"{_INVALID}Missing the key {schema.sort_name} in the item")
    if schema.sort_type not in sort:
        raise _type_mismatch(schema.sort_name, schema.sort_type, sort)
    check_partition_value(schema.partition_name, partition)
    check_sort_value(schema.sort_name, sort)


def _type_mismatch(name: str, expected: str, value: AttributeValue) -> ValidationError:
    return ValidationError(
        f"{_INVALID}Type mismatch for key {name} expected: {expected} actual: {next(iter(value))}"
    )


def check_partition_value(name: str, value: AttributeValue) -> None:
    """Check a value of a partition key, of its type: neither empty nor too long.

    Raises:
        ValidationError: With the service's text.
    """
    text = value.get("S") or value.get("N")
    if text and len(text) <= _LENGTH_SURELY_SHORT:
        return
    if _key_size(name, value) > PARTITION_KEY_SIZE_BYTES_MAX:
        raise ValidationError(PARTITION_KEY_TOO_LONG)


def check_sort_value(name: str, value: AttributeValue) -> None:
    """Check a value of a sort key, of its type: neither empty nor too long.

    Raises:
        ValidationError: With the service's text.
    """
    text = value.get("S") or value.get("N")
    if text and len(text) <= _LENGTH_SURELY_SHORT:
        return
    if _key_size(name, value) > SORT_KEY_SIZE_BYTES_MAX:
        raise ValidationError(SORT_KEY_TOO_LONG)


def _key_size(name: str, value: AttributeValue) -> int:
    """Size in bytes of a key attribute's value; 0 for a number, which is never too long."""
    ((kind, content),) = value.items()
    if not content:
        what = "string" if kind == "S" else "binary"
        raise ValidationError(
            f"{_NOT_VALID}The AttributeValue for a key attribute cannot contain "
            f"an empty {what} value. Key: {name}"
        )
    if kind == "S":
        return len(content) if content.isascii() else len(content.encode())
    if kind == "B":
        return len(binary(value))
    return 0
