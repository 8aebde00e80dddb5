"""The plan of a page: everything that is decided before the first partition is asked."""

from collections.abc import Sequence

import msgspec

from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item
from router.paging.index_reads import ReadTarget
from router.paging.page_requests import PageRequest

Range = tuple[bytes, bytes]
"""Keys of the keyspace, from the first up to and without the second."""


class PagePlan(msgspec.Struct, frozen=True):
    """The reads of one page. A plan names keys and no partitions, so it stays right when partitions split.

    Attributes:
        target: The table or index that is read.
        ranges: The keys to read, in this order; at least one range, which may be empty. Each is charged by itself.
        request: What each partition is asked to do with its items.
        fetch: Whether entries of a local index are replaced by their items.
        part: The only part of item collections that counts; -1 if the ranges hold no other.
        last_item: Key attribute and value of the last item that there can be, if known: nothing follows a page that
            ends there.
        partition_key: The attributes of the partition key that all items have, for a Query.
    """

    target: ReadTarget
    ranges: Sequence[Range]
    request: PageRequest
    fetch: bool = False
    part: int = -1
    last_item: tuple[str, AttributeValue] | None = None
    partition_key: Item | None = None
