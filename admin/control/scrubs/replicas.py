"""`quorate scrub`: the replicas of every partition are compared now, not in some hours.

An admin asks the leader of each partition (`scrub_partitions`), a few partitions at a time; the command shows the
results (`cli.operating.scrub`).
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final, TypeVar

from admin.control.nodes import NodeUnreachable, StorageNodes, fetch_statuses, leading_nodes
from admin.control.tables.partition_owners import PartitionOwners
from catalog.rows import CATALOG_GROUP, NodeRow
from proto import admin_pb2
from runtime.cluster.catalog_view import CatalogView

PARTITIONS_MAX: Final = 4
"""Maximum number of partitions compared concurrently. Each storage node reads one at a time anyway."""
ATTEMPTS_MAX: Final = 5
RETRY_S: Final = 1.0
"""Pause before the leader is looked up again, because leaders change."""

Answer = TypeVar("Answer")


async def scrub_partitions(
    nodes: StorageNodes, view: CatalogView, table_name: str
) -> AsyncIterator[admin_pb2.PartitionScrub]:
    """Compare the replicas of a table's partitions, or of all and the catalog; each result as it comes."""
    owners = PartitionOwners(view)
    groups = {
        row.group: (owners.table_name(row.table_id), owners.index_name(row))
        for row in view.groups()
        if not table_name or owners.table_name(row.table_id) == table_name
    }
    if not table_name:
        groups[CATALOG_GROUP] = "", ""
    slots = asyncio.Semaphore(PARTITIONS_MAX)

    async def scrub(group: int) -> admin_pb2.PartitionScrub:
        async with slots:
            return await _scrub(nodes, view, group, *groups[group])

    tasks = [asyncio.create_task(scrub(group)) for group in sorted(groups)]
    try:
        for task in asyncio.as_completed(tasks):
            yield await task
    finally:
        for unfinished in tasks:
            unfinished.cancel()


async def _scrub(
    nodes: StorageNodes, view: CatalogView, group: int, table_name: str, index_name: str
) -> admin_pb2.PartitionScrub:
    answer = await ask_leader(nodes, view, group, nodes.scrub)
    if not isinstance(answer, str) and {r.verdict for r in answer.replicas} == {"same", "skipped"}:
        await asyncio.sleep(RETRY_S)  # a replica that had just started is ready by then
        answer = await ask_leader(nodes, view, group, nodes.scrub)
    if isinstance(answer, str):
        return admin_pb2.PartitionScrub(
            group=group, table_name=table_name, index_name=index_name, error=answer
        )
    return admin_pb2.PartitionScrub(
        group=group,
        table_name=table_name,
        index_name=index_name,
        index=answer.index,
        replicas=[
            admin_pb2.PartitionScrub.Replica(
                replica_id=each.replica_id, node_id=each.node_id, verdict=each.verdict
            )
            for each in answer.replicas
        ],
    )


async def ask_leader(
    nodes: StorageNodes,
    view: CatalogView,
    group: int,
    ask: Callable[[NodeRow, int], Awaitable[Answer]],
) -> Answer | str:
    """Return the answer of a partition's leader, or why there is none. Retries while leaders change."""
    error = "it has no leader"
    for attempt in range(ATTEMPTS_MAX):
        if attempt:
            await asyncio.sleep(RETRY_S)
        leader = await _leader(nodes, view, group)
        if leader is None:
            continue
        try:
            return await ask(leader, group)
        except NodeUnreachable as failure:
            error = str(failure)
    return error


async def _leader(nodes: StorageNodes, view: CatalogView, group: int) -> NodeRow | None:
    rows = view.current_nodes()
    leader = leading_nodes(await fetch_statuses(nodes, rows, [group])).get(group)
    return next((row for row in rows if row.node_id == leader), None)


def describe(result: admin_pb2.PartitionScrub) -> tuple[bool, str]:
    """Whether all is well with a partition, and a line about it."""
    name = result.table_name or ("(a table that is gone)" if result.group else "(catalog)")
    name += f", index {result.index_name}" if result.index_name else ""
    head = f"group {result.group} of {name}:"
    if result.error:
        return False, f"{head} not compared: {result.error}"
    others = [replica for replica in result.replicas if replica.verdict != "same"]
    if not others:
        return True, f"{head} {len(result.replicas)} replicas are the same at {result.index}"
    words = dict(_WORDS)
    if 2 * sum(each.verdict == "undecided" for each in others) <= len(result.replicas):
        words["undecided"] = "could not be compared with a majority"
    said = ", ".join(
        f"replica {each.replica_id} on {each.node_id} {words.get(each.verdict, each.verdict)}"
        for each in others
    )
    return False, f"{head} at {result.index} {said}"


_WORDS: Final = {
    "differs": "differs and is repaired",
    "damaged": "is damaged and is repaired",
    "silent": "did not answer",
    "skipped": "was not compared: it has just started, or is being repaired",
    "undecided": "differs, but no majority agrees",
}
