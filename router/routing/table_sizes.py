"""How many items a table has, and how many bytes: asked of its partitions' leaders, or remembered.

The service refreshes these figures every six hours; here they are as of the question, or as last known for
partitions that do not answer at once.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from itertools import zip_longest
from types import MappingProxyType
from typing import Final, NamedTuple

from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient

STATS_TIMEOUT_S: Final = 0.5
ASKED_TOGETHER: Final = 500
"""Maximum partitions that one call asks at a time. A router's requests in flight are limited."""


class TableSize(NamedTuple):
    """Size of a table.

    Attributes:
        item_count: Its items.
        size_bytes: Their bytes.
        index_sizes: Count and bytes of the entries of each local index in turn.
        global_index_sizes: Count and bytes of global indexes, by number.
    """

    item_count: int = 0
    size_bytes: int = 0
    index_sizes: tuple[int, ...] = ()
    global_index_sizes: Mapping[int, tuple[int, int]] = MappingProxyType({})


GROUPS_KEPT: Final = 250_000
"""Maximum partitions whose size is remembered. Beyond it, all are forgotten."""


NO_SIZE: Final = TableSize()
"""The size of a table about which nothing is known."""


class TableSizes:
    """The sizes of partitions, as last reported."""

    def __init__(self) -> None:
        self._known: dict[int, TableSize] = {}
        self._asked_in: dict[int, int] = {}  # by group: the number of the last call that asked it
        self._calls = 0

    async def fetch(self, client: ClusterClient, partitions: Collection[PartitionRow]) -> TableSize:
        """The size of a table with these partitions, its indexes' included; takes `STATS_TIMEOUT_S` at most.

        Where that is too short for all, the next call begins with those that were left out.
        """
        if len(self._asked_in) > GROUPS_KEPT:
            self._known.clear()
            self._asked_in.clear()
        self._calls += 1
        groups = [partition.group for partition in partitions]
        if len(groups) > ASKED_TOGETHER:
            groups.sort(key=lambda group: self._asked_in.get(group, 0))
        now = asyncio.get_running_loop().time
        deadline, left_s = now() + STATS_TIMEOUT_S, STATS_TIMEOUT_S
        for first in range(0, len(groups), ASKED_TOGETHER):
            await self._ask(client, groups[first : first + ASKED_TOGETHER], left_s)
            if (left_s := deadline - now()) <= 0:
                break
        return self.last_known(partitions)

    async def _ask(self, client: ClusterClient, groups: Sequence[int], timeout_s: float) -> None:
        self._asked_in.update(dict.fromkeys(groups, self._calls))
        answers = await asyncio.gather(
            *(client.request(Stats(0, group), timeout_s) for group in groups)
        )
        for group, answer in zip(groups, answers, strict=True):
            if isinstance(answer, StatsReply):
                self._known[group] = TableSize(
                    answer.item_count, answer.size_bytes, tuple(answer.index_sizes)
                )

    def last_known(self, partitions: Collection[PartitionRow]) -> TableSize:
        """Return the total size of partitions as last reported, counting zero for those that never reported."""
        sizes = []
        indexes: dict[int, tuple[int, int]] = {}
        for partition in partitions:
            size = self._known.get(partition.group, NO_SIZE)
            number = partition.index
            if number == 0:
                sizes.append(size)
            else:
                count, size_bytes = indexes.get(number, (0, 0))
                indexes[number] = (count + size.item_count, size_bytes + size.size_bytes)
        figures = zip_longest(*(size.index_sizes for size in sizes), fillvalue=0)
        return TableSize(
            sum(size.item_count for size in sizes),
            sum(size.size_bytes for size in sizes),
            tuple(map(sum, figures)),
            indexes,
        )


def all_partitions(table: TableDescription, view: CatalogView) -> list[PartitionRow]:
    """The partitions of a table and of its global indexes."""
    found = list(view.partitions(table.table_id))
    for index in table.global_indexes:
        found += view.partitions(table.table_id, index.number)
    return found
