"""Vector searches on the wire. Parts of `proto.wire.messages`, whose rules hold here."""

from typing import NamedTuple

import msgspec

from datamodel.errors import ValidationError
from datamodel.items.vectors import VectorSpec
from datamodel.limits import SEARCH_ANSWER_BYTES_MAX


class Nearest(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What turns a `Query` into a search for the `limit` nearest entries in its range.

    Attributes:
        spec: The index's definition.
        vector: The packed search vector.
        filters: An item's body with the values that inline filters must have.
    """

    spec: VectorSpec
    vector: bytes
    filters: bytes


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
