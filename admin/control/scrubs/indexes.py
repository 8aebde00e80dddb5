"""`quorate scrub --indexes`: every global index is compared with its table now, and repaired where it differs.

An admin asks the leader of each of the table's partitions, which compares its items with their entries in all
indexes (`scrub_indexes`); the command shows the results, one line for each index (`cli.operating.scrub`).
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from typing import Final, TypeAlias

from admin.control.nodes import StorageNodes
from admin.control.scrubs.replicas import PARTITIONS_MAX, ask_leader
from catalog.tables.key_conversions import is_hidden
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.global_indexes import GlobalIndex
from datamodel.plurals import counted
from proto import admin_pb2, control_pb2
from runtime.cluster.catalog_view import CatalogView

COMPARED: Final = "compared"
FILLING: Final = "filling"
DELETING: Final = "deleting"
FAILED: Final = "failed"
STRONG: Final = "strong"

Answers: TypeAlias = Mapping[int, control_pb2.ScrubIndexesResponse | str]
"""The answer of each partition's leader, or why there is none."""


async def scrub_indexes(
    nodes: StorageNodes, view: CatalogView, table_name: str
) -> AsyncIterator[admin_pb2.IndexScrub]:
    """Compare the global indexes of a table, or of all; each result as its table is done."""
    slots = asyncio.Semaphore(PARTITIONS_MAX)

    async def ask(group: int) -> control_pb2.ScrubIndexesResponse | str:
        async with slots:
            return await ask_leader(nodes, view, group, nodes.scrub_indexes)

    for name in [table_name] if table_name else sorted(view.tables):
        table = view.tables.get(name)
        if table is None or not table.global_indexes or is_hidden(name):
            continue
        indexes = table.global_indexes
        answers: Answers = {}
        groups = [row.group for row in view.partitions(table.table_id)]
        if table.key_refusal:
            answers = dict.fromkeys(groups, table.key_refusal)
        elif not table.is_remote and any(_is_comparable(index) for index in indexes):
            found = await asyncio.gather(*(ask(group) for group in groups))
            answers = dict(zip(groups, found, strict=True))
        for index in indexes:
            partitions = {row.group for row in view.partitions(table.table_id, index.number)}
            yield summary(table, index, partitions, answers)


def _is_comparable(index: GlobalIndex) -> bool:
    return index.status not in ("CREATING", "DELETING")


def summary(
    table: TableDescription, index: GlobalIndex, partitions: set[int], answers: Answers
) -> admin_pb2.IndexScrub:
    """What the answers of a table's partitions say of one index, whose own partitions are `partitions`."""
    result = admin_pb2.IndexScrub(table_name=table.name, index_name=index.name, status=COMPARED)
    if table.is_remote:
        result.status = STRONG
        return result
    if not _is_comparable(index):
        result.status = DELETING if index.status == "DELETING" else FILLING
        return result
    for group, answer in answers.items():
        if isinstance(answer, str):
            result.status, result.error = FAILED, f"group {group}: {answer}"
            continue
        parts = [part for part in answer.parts if part.index_number == index.number]
        if {part.group for part in parts} != partitions or any(p.is_filling for p in parts):
            result.status = FAILED
            result.error = f"group {group}: its leader does not know all of the index yet"
            continue
        for part in parts:
            result.entries += part.entries
            result.left_out += part.unfit
            if part.missing or part.surplus or part.wrong or part.settled:
                result.differences.add(
                    table_group=group,
                    index_group=part.group,
                    position=part.position,
                    missing=part.missing,
                    surplus=part.surplus,
                    wrong=part.wrong,
                    settled=part.settled,
                    is_cut=part.is_cut,
                )
    return result


def describe(result: admin_pb2.IndexScrub) -> tuple[bool, list[str]]:
    """Whether nothing is wrong with an index, and lines about it."""
    head = f"index {result.index_name} of {result.table_name}:"
    if result.status == FILLING:
        return True, [f"{head} is being made: not compared"]
    if result.status == STRONG:
        return True, [f"{head} is in the stretch cluster, whose admins compare it: not compared"]
    if result.status == DELETING:
        return True, [f"{head} is being deleted: not compared"]
    lines = [
        f"  group {each.index_group}, items of group {each.table_group} at change {each.position}: "
        f"{_found(each)}"
        for each in result.differences
    ]
    if result.status == FAILED:
        return False, [f"{head} not compared to the end: {result.error}", *lines]
    text = f"{head} {result.entries} entries, {'differed from' if lines else 'equal to'} its table"
    if result.left_out:
        text += f"; it leaves out {counted(result.left_out, 'item')} with an attribute that does not fit it"
    return not lines, [text, *lines]


def _found(difference: admin_pb2.IndexScrub.Difference) -> str:
    counts = (
        (difference.missing, "missing"),
        (difference.surplus, "surplus"),
        (difference.wrong, "wrong"),
    )
    said = [f"{count} {what}" for count, what in counts if count]
    text = f"{', '.join(said)}, put right" if said else ""
    if difference.settled:
        text += f"{'; ' if text else ''}{difference.settled} put right by writes meanwhile"
    return text + ("; there is more: compare again" if difference.is_cut else "")
