"""Vector searches on the wire. Parts of `proto.wire.messages`, whose rules hold here."""

from typing import Final, NamedTuple

import msgspec

from datamodel.errors import ValidationError
from datamodel.items.vectors import VectorSpec
from datamodel.limits import SEARCH_ANSWER_BYTES_MAX

NO_ROOM: Final = "NoRoomForVectors"
"""The code of the `Refused` with which a follower answers a relayed search whose range does not fit its memory."""


class Nearest(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What turns a `Query` into a search for the `limit` nearest entries in its range.

    Attributes:
        spec: The index's definition.
        vector: The packed search vector.
        filters: An item's body with the values that inline filters must have.
        is_relayed: Whether the leader asks a follower.
        is_standby: Whether that follower is only to use a standby copy, because the leader keeps the range itself.
    """

    spec: VectorSpec
    vector: bytes
    filters: bytes
    is_relayed: bool = False
    is_standby: bool = False


class KeptRange(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A range of a vector index that a node has in memory.

    Attributes:
        start, end: Its keyspace keys, as a search names them.
        size_bytes: The memory that it takes.
        idle_s: How long ago any replica last searched it.
        is_warm: Whether it is sorted, so that a search is fast.
    """

    group: int
    start: bytes
    end: bytes
    spec: VectorSpec
    size_bytes: int
    idle_s: float
    is_warm: bool


class VectorsKept(msgspec.Struct, array_like=True, tag=78, gc=False, frozen=True):
    """The ranges that a node has in memory, of partitions that the receiver shares. It replaces the last report."""

    ranges: list[KeptRange]


class Match(NamedTuple):
    """An entry that a search found. Matches sort nearest first, then by key: a dot product is negated."""

    distance: float
    key: bytes
    body: bytes


def check_answer_size(size_bytes: int) -> None:
    """Refuse a search whose items exceed the limit of an answer."""
    if size_bytes > SEARCH_ANSWER_BYTES_MAX:
        raise ValidationError(
            f"The search results exceed {SEARCH_ANSWER_BYTES_MAX >> 20} MB. Lower TopK, or use a "
            "ProjectionExpression"
        )
