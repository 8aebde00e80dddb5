"""How far the partitions of a global index that is being filled are, by what they remember of their sources."""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final

from proto.wire.feed_messages import BACKFILL_DONE
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient

STATS_TIMEOUT_S: Final = 1.0
CALLS_MAX: Final = 32


@dataclass(frozen=True, slots=True)
class Backfill:
    """The progress of one index.

    Attributes:
        scanned: Items of the table that every partition of the index has received, or that do not belong to it.
        skipped: Of the items seen, those that cannot be in the index.
    """

    scanned: int
    skipped: int


def backfill(answers: Iterable[StatsReply]) -> Backfill:
    """The progress of an index by the answers of its partitions. Each of them sees all items of the table."""
    sources = [answer.sources for answer in answers]
    return Backfill(
        min((sum(source.scanned for source in each) for each in sources), default=0),
        sum(source.skipped for each in sources for source in each),
    )


def is_filled(answer: StatsReply, sources: Collection[int]) -> bool:
    """Whether a partition of an index has what was in all of these partitions of its table."""
    done = {source.source for source in answer.sources if source.upto_key == BACKFILL_DONE}
    return done.issuperset(sources)


async def fetch_backfills(
    client: ClusterClient, view: CatalogView, table_name: str = "", *, with_ended: bool = False
) -> dict[tuple[int, int], Backfill]:
    """The progress of each index that is being filled, by table id and number of the index.

    Args:
        client: Reaches the partitions. What does not answer counts as not begun.
        view: Which indexes there are.
        table_name: The table to report on; empty for all.
        with_ended: Also return the indexes that have been added to a table, with only `skipped`.
    """
    slots = asyncio.Semaphore(CALLS_MAX)

    async def ask(group: int) -> StatsReply:
        async with slots:
            answer = await client.request(Stats(0, group), STATS_TIMEOUT_S)
        return answer if isinstance(answer, StatsReply) else StatsReply(0, 0, 0)

    groups: Mapping[tuple[int, int], list[int]] = {
        (table.table_id, index.number): [
            row.group for row in view.partitions(table.table_id, index.number)
        ]
        for table in view.tables.values()
        if table_name in ("", table.name)
        for index in table.global_indexes
        if index.status == "CREATING" and index.is_backfilling
    }
    # Only an index's first partition counts what is skipped.
    ended = {
        (table.table_id, index.number): row.group
        for table in view.tables.values()
        if with_ended and table_name in ("", table.name)
        for index in table.global_indexes
        if index.is_added and index.status in ("ACTIVE", "UPDATING")
        for row in islice(view.partitions(table.table_id, index.number), 1)
    }
    answers = await asyncio.gather(*map(ask, ended.values()))
    found = {
        place: Backfill(0, backfill([each]).skipped)
        for place, each in zip(ended, answers, strict=True)
    }
    for place, members in groups.items():
        found[place] = backfill(await asyncio.gather(*map(ask, members)))
    return found
