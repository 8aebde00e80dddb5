"""Reads how far this region's replica of a global table is complete, from what its partitions have stored."""

import asyncio
from collections.abc import Sequence
from typing import Final, Protocol

from catalog.global_tables.members import members_of
from catalog.global_tables.repairs import epoch_of
from catalog.global_tables.restarts import due_cause
from catalog.global_tables.shared_settings import settings_digest
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import hash_share, table_range
from proto.replication_pb2 import Proof
from proto.wire.messages import Answer, Stats, StatsReply
from proto.wire.region_messages import NOT_WHOLE, OLD_ITEMS, PeerRule, RepairReport
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.table_rules import repair_rule

TIMEOUT_S: Final = 2.0
"""A partition that takes longer counts as silent."""
_ALMOST_DONE: Final = 0.99


class _Client(Protocol):
    """The part of `client.ClusterClient` that reads proofs."""

    async def request(self, request: Stats, timeout_s: float) -> Answer:
        """The final answer."""


async def read_proof(
    client: _Client, view: CatalogView, table: TableDescription, now_us: int
) -> Proof:
    """Ask all partitions of a table that has `replication`. Those that do not answer raise no error."""
    groups = [row.group for row in view.partitions(table.table_id)]
    answers = await asyncio.gather(*(client.request(Stats(0, each), TIMEOUT_S) for each in groups))
    proof = proof_of(table, answers, now_us)
    if _is_repair_due(view, table, proof):
        proof.is_repair_due, proof.is_current = True, False
        for source in proof.sources:
            source.is_current = False
    return proof


def _is_repair_due(view: CatalogView, table: TableDescription, proof: Proof) -> bool:
    """Whether the region has yet to request a repair, or has done so while its partitions were being asked."""
    latest = view.tables_by_id.get(table.table_id, table)
    if (
        latest.version > table.version
        and latest.replication
        and epoch_of(latest.replication) != proof.epoch
    ):
        return True
    return bool(due_cause(view.settings, view.nodes.values(), view.jobs, table, proof.skipped_us))


def proof_of(table: TableDescription, answers: Sequence[Answer], now_us: int) -> Proof:
    """Add up the answers of a table's partitions to `Stats`."""
    replication = table.replication
    assert replication is not None, "it is a global table"
    replies = [each for each in answers if isinstance(each, StatsReply)]
    reports = [each.repair for each in replies if each.repair is not None]
    silent = len(answers) - len(replies)
    if not silent and len(reports) == len(replies):  # only a migrated table tells its ranges
        silent = _gaps(reports, table.table_id)
    is_covered = not silent and len(reports) == len(answers)
    proof = Proof(
        epoch=epoch_of(replication),
        settings_digest=settings_digest(replication),
        now_us=now_us,
        silent_partitions=silent,
        skipped_us=max((sent.skipped_us for each in replies for sent in each.sent), default=0),
        backlogs=[_backlog(region, replies, now_us) for region in replication.peers],
    )
    _add_deletions(proof, replies)
    if is_covered and all(written := [each.written_us or 0 for each in reports]):
        proof.written_us = max(written, default=0)
    members = members_of(replication)
    if (own := members.pop(replication.region, None)) is not None:
        proof.replica_id, proof.state = own.replica_id, own.state
    proof.sources.extend(
        _source(PeerRule(region, each.replica_id, True), proof.epoch, reports, is_covered)
        for region, each in members.items()
        if each.is_source
    )
    if (rule := repair_rule(table)) is None:
        return proof
    proof.is_stale = any(each.repairs.is_stale(rule) for each in reports)
    unfilled = [each for each in reports if each.repairs.awaits_items]
    proof.unfilled_partitions = len(unfilled)
    proof.is_stranded = rule.has_others_with_items and any(
        all(each.waits_for.get(peer.region) == NOT_WHOLE for peer in rule.sources)
        for each in unfilled
    )
    if is_covered and not proof.is_stale:
        proof.complete_us = min(each.repairs.complete_us for each in reports)
        proof.is_filled = all(each.repairs.is_filled for each in reports)
        has_rules = all(each.epoch == rule.epoch for each in reports)
        proof.is_current = has_rules and all(each.is_current for each in proof.sources)
    return proof


def _gaps(reports: Sequence[RepairReport], table_id: int) -> int:
    """Count the ranges of keys for which nobody has answered: the catalog names a split's new partition late."""
    at, end = table_range(table_id)
    gaps = 0
    for each in sorted(reports, key=lambda each: each.start):
        gaps += each.start > at
        at = max(at, each.end)
    return gaps + (at < end)


def _add_deletions(proof: Proof, replies: Sequence[StatsReply]) -> None:
    """Set a proof's fields about deletions from the answers of the replica's partitions."""
    figures = [each.deletions for each in replies if each.deletions is not None]
    proof.deletions = sum(each.count for each in figures)
    proof.deletion_bytes = sum(each.size_bytes for each in figures)
    proof.oldest_deletion_us = min((each.oldest_us for each in figures if each.count), default=0)
    proof.deletion_fullness = max((each.fullness for each in figures), default=0.0)
    proof.forgotten_us = max((each.forgotten_us or 0 for each in figures), default=0)
    proof.is_forgotten_unknown = any(each.forgotten_us is None for each in figures)


def _backlog(region: str, replies: Sequence[StatsReply], now_us: int) -> Proof.Backlog:
    times = (
        sending.since_us(oldest_us, now_us)
        for reply in replies
        for sent, sending, oldest_us in zip(reply.sent, reply.sending, reply.unsent, strict=True)
        if sent.region == region and oldest_us
    )
    return Proof.Backlog(region=region, oldest_us=min(times, default=0))


def _source(
    peer: PeerRule, epoch: bytes, reports: Sequence[RepairReport], is_covered: bool
) -> Proof.Source:
    source = Proof.Source(region=peer.region, replica_id=peer.replica_id, is_current=is_covered)
    done, is_running, began = 0.0, False, []
    for report in reports:
        pulled = report.repairs.pulled_from(peer)
        waits_for = report.waits_for.get(peer.region, "")
        is_refused = waits_for == OLD_ITEMS and report.epoch == epoch
        is_current = pulled.last.epoch == report.epoch == epoch and not is_refused
        source.is_current &= is_current
        source.is_refused |= is_refused
        source.waits_for = waits_for if is_refused else source.waits_for or waits_for
        began.append(pulled.last.began_us)
        if pulled.running is not None:
            is_running = True
            done += hash_share(report.start, min(max(pulled.cursor, report.start), report.end))
        elif is_current:
            done += hash_share(report.start, report.end)
    source.complete_us = min(began) if is_covered else 0
    source.progress = 1.0 if source.is_current and not is_running else min(done, _ALMOST_DONE)
    return source
