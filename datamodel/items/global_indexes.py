r"""Global indexes: what one is, which items are in it, and where an item's entry lies.

An index is a keyspace of its own (`key_encoding.table_range(table_id, number)`) with partitions of its own. It
holds an entry for every item that has all of its key attributes with their types (it is sparse). An entry is an
item by itself: it has a body and a size.

    entry key   = keyspace · hash · rest · 0x00 0x01 · sort values · item digest
    hash, rest  = as in `key_encoding`, of the partition values
    value       = bytes with 0x00 written as 0x00 0xFF, then 0x00 0x01
    item digest = the keyed digest of 0x00 0x00 and the item's key behind its keyspace. No value begins like that

A key of several attributes is ordered by the first, then the second, and so on. The item digest makes an entry's
key unique: index keys need not be. These bytes are stored: no part of the grammar may change.

In a table with plain keys, an entry's key is keyspace · hash · partition values · sort values · the item's key
behind its hash.

A vector index is a global index with one partition key attribute or none, and no sort key (`vectors`).

Sources: the developer guide ("Using Global Secondary Indexes", multi-attribute keys since November 2025); texts as
observed on the service (`datamodel.items.local_indexes` has those that both kinds of index share).
"""

from base64 import b64encode
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from datamodel.items.attribute_values import AttributeValue
from datamodel.items.key_encoding import (
    HASH_SIZE,
    KEYSPACE_SIZE,
    KeySchema,
    SortCondition,
    digest_prefix,
    escaped,
    key_bytes,
    keyed_digest,
    plain_head,
    sort_key_range,
    table_range,
)
from datamodel.items.local_indexes import ProjectionType, project
from datamodel.items.vectors import VectorSpec, vector_of
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX, SORT_KEY_SIZE_BYTES_MAX

IndexStatus: TypeAlias = Literal["CREATING", "UPDATING", "DELETING", "ACTIVE"]

KeyAttribute: TypeAlias = tuple[str, str]
"""Name and type (S, N or B) of an attribute of a key."""

_BEHIND: Final = b"\x00\x02"


@dataclass(frozen=True, slots=True)
class GlobalIndex:
    """A global secondary index or a vector index of a table.

    Attributes:
        name: Unique in the table.
        number: The number of its keyspace, from 1; never used again in the table.
        partition_keys: One to four attributes; of a vector index, its HASH attribute if it has one.
        sort_keys: None to four attributes.
        projection: What entries have besides the keys.
        non_key_attributes: What INCLUDE includes, as the client gave it.
        status: CREATING -> ACTIVE <-> UPDATING, any -> DELETING -> gone.
        is_added: Whether it came after its table, so that entries of the items that were there are to be made.
        is_backfilling: While an added one is CREATING: whether that is going on.
        read_units, write_units: Provisioned throughput; zero when on demand.
        increased_ms, decreased_ms, decreases: The history of throughput changes, as in a table.
        max_read_units, max_write_units: On-demand limits, None where there is none.
        warm_read_units, warm_write_units: Warm throughput.
        vector: None unless it is a vector index.
        is_warm_asked: Whether a client has asked for warm throughput, as in a table.
    """

    name: str
    number: int
    partition_keys: tuple[KeyAttribute, ...]
    sort_keys: tuple[KeyAttribute, ...] = ()
    projection: ProjectionType = "ALL"
    non_key_attributes: tuple[str, ...] = ()
    status: IndexStatus = "CREATING"
    is_added: bool = False
    is_backfilling: bool = False
    read_units: int = 0
    write_units: int = 0
    increased_ms: int | None = None
    decreased_ms: int | None = None
    decreases: int = 0
    max_read_units: int | None = None
    max_write_units: int | None = None
    warm_read_units: int = 0
    warm_write_units: int = 0
    vector: VectorSpec | None = None
    is_warm_asked: bool = False

    @property
    def defined_attributes(self) -> tuple[KeyAttribute, ...]:
        """The attributes that AttributeDefinitions must have for it: keys and inline filters."""
        return self.keys + (self.vector.filters if self.vector else ())

    @property
    def keys(self) -> tuple[KeyAttribute, ...]:
        """All key attributes, partition keys first."""
        return self.partition_keys + self.sort_keys

    @property
    def key_names(self) -> tuple[str, ...]:
        """The names of all key attributes, partition keys first."""
        return tuple(name for name, _ in self.keys)

    @property
    def has_multi_attribute_key(self) -> bool:
        """Whether one of its keys has more than one attribute."""
        return len(self.partition_keys) > 1 or len(self.sort_keys) > 1

    def projected(self, table: KeySchema) -> frozenset[str] | None:
        """Names of the attributes that entries have; None for all of the item's."""
        if self.projection == "ALL":
            return None
        names = frozenset((*table.names, *dict(self.defined_attributes), *self.non_key_attributes))
        return names | {self.vector.attribute} if self.vector else names


def entry_of(
    item: Mapping[str, AttributeValue], projected: Collection[str] | None, spec: VectorSpec | None
) -> Mapping[str, AttributeValue] | None:
    """Return the attributes of an item's entry; None if a vector index has none, for lack of a valid vector."""
    entry = item if projected is None else project(item, projected)
    if spec is None:
        return entry
    vector = vector_of(item, spec)
    return None if vector is None else {**entry, spec.attribute: {"B": b64encode(vector).decode()}}


def index_range(table_id: int, number: int) -> tuple[bytes, bytes]:
    """The range of all entries of an index."""
    return table_range(table_id, number)


def _written(
    keys: Sequence[KeyAttribute], item: Mapping[str, AttributeValue], size_max: int
) -> bytes | None:
    """An item's values of these attributes as an entry's key has them.

    None if one is missing, of another type, empty or too long. No number is empty or too long.
    """
    written = b""
    for name, kind in keys:
        value = item.get(name)
        if value is None or kind not in value:
            return None
        raw = key_bytes(value)
        if not 0 < len(raw) <= size_max:
            return None
        written += escaped(raw)
    return written


def index_entry_key(
    table_id: int,
    number: int,
    partition_keys: Sequence[KeyAttribute],
    sort_keys: Sequence[KeyAttribute],
    item: Mapping[str, AttributeValue],
    item_key: bytes,
    *,
    secret: bytes,
) -> bytes | None:
    """Where an item's entry lies; None if the item is not in the index.

    Args:
        table_id: The table's number.
        number: The index's number.
        partition_keys: The index's partition key attributes.
        sort_keys: The index's sort key attributes.
        item: The item, or the part of it that has the index's keys.
        item_key: Its keyspace key.
        secret: That of the table's key schema.
    """
    prefix = entry_prefix(table_id, number, partition_keys, sort_keys, item, secret)
    return None if prefix is None else prefix + entry_suffix(number, item_key, secret)


def entry_prefix(
    table_id: int,
    number: int,
    partition_keys: Sequence[KeyAttribute],
    sort_keys: Sequence[KeyAttribute],
    item: Mapping[str, AttributeValue],
    secret: bytes,
) -> bytes | None:
    """Return the part of `index_entry_key` that the index's key attributes decide, or None as that does."""
    partition = _written(partition_keys, item, PARTITION_KEY_SIZE_BYTES_MAX)
    sort = _written(sort_keys, item, SORT_KEY_SIZE_BYTES_MAX)
    if partition is None or sort is None:
        return None
    return _prefix(table_id, number, secret, partition) + sort


def entry_suffix(number: int, item_key: bytes, secret: bytes) -> bytes:
    """Return the rest of `index_entry_key`. No change of the item changes it."""
    if secret:
        return keyed_digest(secret, number, b"\0\0" + item_key[KEYSPACE_SIZE:])
    return item_key[KEYSPACE_SIZE + HASH_SIZE :]


def _prefix(table_id: int, number: int, secret: bytes, partition: bytes) -> bytes:
    if secret:
        return digest_prefix(table_id, number, secret, partition)
    return plain_head(table_id, number, partition) + partition


def index_prefix(
    table_id: int, number: int, partition_values: Sequence[AttributeValue], *, secret: bytes
) -> bytes:
    """What the keys of all entries with these partition values begin with, and no other keys do."""
    written = b"".join(escaped(key_bytes(value)) for value in partition_values)
    return _prefix(table_id, number, secret, written)


def searched_range(
    table_id: int, number: int, hash_values: Sequence[AttributeValue], *, secret: bytes
) -> tuple[bytes, bytes]:
    """Return the range of a vector index's entries with this HASH value, or of all if it has no such attribute."""
    prefix = index_prefix(table_id, number, hash_values, secret=secret)
    # The prefix ends in an end mark, or in the hash of nothing, so its last byte can be raised.
    return prefix, prefix[:-1] + bytes([prefix[-1] + 1])


def index_collection_range(
    table_id: int,
    number: int,
    partition_values: Sequence[AttributeValue],
    equal: Sequence[AttributeValue] = (),
    condition: SortCondition | None = None,
    *,
    secret: bytes,
) -> tuple[bytes, bytes]:
    """The range of the entries with these partition values whose sort key attributes meet the condition, exactly.

    Args:
        table_id: The table's number.
        number: The index's number.
        partition_values: One of each partition key attribute.
        equal: Values of the first sort key attributes, which entries must have.
        condition: Term for the sort key attribute after those, None if there is none.
        secret: That of the table's key schema.

    Returns:
        [start, end); start equal to end where nothing can meet the condition.
    """
    prefix = index_prefix(table_id, number, partition_values, secret=secret)
    for value in equal:
        prefix += escaped(key_bytes(value))
    end = prefix[:-2] + _BEHIND
    if condition is None:
        return prefix, end
    return sort_key_range(prefix, end, condition, is_escaped=True)
