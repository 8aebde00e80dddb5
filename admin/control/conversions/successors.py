"""Ends the stream of a table that becomes strong or regional, and begins its successor."""

import logging
from dataclasses import replace
from typing import Final

from admin.control.conversions.handover import Surroundings
from catalog.jobs import ending_stream, new_stream
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.rows import StreamRow, stream_key, streams_range
from catalog.strong_tables.streams import relabelled
from catalog.tables.table_descriptions import TableDescription, stream_arn
from datamodel.policies.moving import UnmovablePolicy, moved_document
from runtime.cluster.catalog import CatalogClient, RowWrite, insert, update

log = logging.getLogger(__name__)

_DENY_READS: Final = (
    '{"Statement":{"Effect":"Deny","Principal":"*","Action":"dynamodb:GetRecords","Resource":"*"}}'
)


async def hand_over_stream(
    around: Surroundings, own: TableDescription, stretch: TableDescription | None, now_ms: int
) -> tuple[TableDescription, list[RowWrite]]:
    """End a region's stream in its conversion, and begin its successor, with its view, tags and policy.

    The streams get their final statuses from the job `apply_rules`, which the caller inserts.

    Args:
        around: Its regional cluster is the converting one.
        own: The next version of the region's row: it has just become remote, or has just lost `strong`.
        stretch: The stretch row, which has passed `with_successor` if the table has become strong.
        now_ms: Wall clock.

    Returns:
        The row to write in place of `own`, and the writes that go with it.
    """
    rows = {}
    if stretch is not None and own.is_remote and own.stream is not None:
        rows = await fetch_streams(around.other.catalog, stretch)
    changed = relabelled(own, stretch, rows, now_ms)
    catalog, region = around.regional.catalog, around.regional.name
    return changed, await succeed_stream(catalog, own, changed, region, around.account_id, now_ms)


async def fetch_streams(catalog: CatalogClient, table: TableDescription) -> dict[str, StreamRow]:
    """Return the rows of a table's streams by label, as committed now."""
    found = await catalog.fetch_range(*streams_range(table.table_id))
    return {row.label: row for row in found if isinstance(row, StreamRow)}


async def succeed_stream(
    catalog: CatalogClient,
    before: TableDescription,
    after: TableDescription,
    region: str,
    account_id: str,
    now_ms: int,
) -> list[RowWrite]:
    """Return the writes that end the stream of `before`, and let that of `after` succeed it, if it has one."""
    successor = new_stream(after, now_ms)
    if before.stream is None:
        return []
    old = await catalog.fetch_row(stream_key(before.table_id, before.stream.label))
    if not isinstance(old, StreamRow):
        return [] if successor is None else [insert(successor)]
    if successor is None:
        return [update(ending_stream(old))]
    ended = replace(ending_stream(old), successor=successor.label)
    policy = await _successors_policy(catalog, old, successor, region, account_id)
    # The policy comes first, so that no router learns of the stream without it.
    return [*policy, update(ended), insert(replace(successor, tags=old.tags))]


async def _successors_policy(
    catalog: CatalogClient, old: StreamRow, successor: StreamRow, region: str, account_id: str
) -> list[RowWrite]:
    """Return the write that gives a stream's policy to its successor, whose ARN it then names."""
    row = await catalog.fetch(ResourcePolicyRow, policy_row_name(old.table_id, old.label))
    if row is None or not row.document:
        return []
    arns = (stream_arn(region, account_id, old.table_name, s.label) for s in (old, successor))
    try:
        document = moved_document(row.document, *arns)
    except UnmovablePolicy as error:
        # The conversion cannot be refused any more, and a Deny that lapsed would give records away.
        document = _DENY_READS
        log.warning(
            "nobody can read a new stream until it gets a policy",
            extra={"table": old.table_name, "reason": str(error)},
        )
    moved = replace(
        row,
        table_id=successor.table_id,
        table_name=successor.table_name,
        stream_label=successor.label,
        document=document,
        version=1,
    )
    return [insert(moved)]
