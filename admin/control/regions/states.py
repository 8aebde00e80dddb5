"""Puts together the answer to `quorate regions`."""

import asyncio
from collections.abc import Sequence
from typing import Final

from admin.control.regions.restores import restore_notes, stage_of
from admin.control.regions.survey import ReplicaSurvey
from admin.control.regions.verdicts import FILLING, OUT_OF_SERVICE, REPAIRING, next_step
from catalog.global_tables.locked_replicas import lock_in
from catalog.global_tables.shared_settings import overruled_changes
from catalog.global_tables.waiting import waiting_reason
from catalog.rows import REGIONS
from catalog.strong_tables.regions import stretch_regions
from catalog.tables.table_descriptions import TableDescription
from proto import admin_pb2
from proto.wire.messages import Answer, Stats, StatsReply
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient

STATS_TIMEOUT_S: Final = 2.0


async def region_states(
    catalog: CatalogClient,
    client: ClusterClient,
    survey: ReplicaSurvey,
    region: str,
    now_us: int,
    table_name: str,
) -> admin_pb2.RegionsResponse:
    """Return all known regions, the verdicts on their replicas, and what this one has yet to send to each.

    Args:
        catalog: Which there are, and which tables have replicas.
        client: Reaches the partitions.
        survey: Gives the verdicts.
        region: Name of this one.
        now_us: Unix microseconds.
        table_name: The only table to report; empty for all.
    """
    view = catalog.view
    setting = view.settings.get(REGIONS)
    endpoints = {region: "", **({} if setting is None else setting.values)}
    states = {
        name: admin_pb2.RegionState(name=name, endpoint=str(endpoint), is_local=name == region)
        for name, endpoint in sorted(endpoints.items())
    }
    tables = [
        each for each in view.tables.values() if each.replication and table_name in ("", each.name)
    ]

    async def ask(table: TableDescription) -> list[Answer]:
        groups = [row.group for row in view.partitions(table.table_id) if not row.index]
        return await asyncio.gather(
            *(client.request(Stats(0, group), STATS_TIMEOUT_S) for group in groups)
        )

    verdicts, answers = await asyncio.gather(
        survey.verdicts(table_name), asyncio.gather(*map(ask, tables))
    )
    by_table = {table.name: each for table, each in zip(tables, answers, strict=True)}
    for verdict in verdicts:
        # A member may be in a region whose address nobody has given here.
        state = states.setdefault(verdict.region, admin_pb2.RegionState(name=verdict.region))
        state.verdicts.append(verdict)
        if not state.is_local:
            _add(state, verdict, by_table.get(verdict.table_name, ()), now_us)
    for state in states.values():
        if not state.is_local:
            state.restore_stage = stage_of(view.settings, client.cluster_id, state.name, verdicts)
    waiting = {
        f"{job.table_name} waits: {reason}"
        for job in view.jobs.values()
        if (reason := waiting_reason(job))
    }
    locked = [
        f"{table.name} neither sends nor takes changes in {name}: {lock.refusal}"
        for table in tables
        if table.replication is not None
        for name in table.replication.regions
        if (lock := lock_in(table.replication, name))
    ]
    notes = [
        *sorted(filter(None, map(next_step, verdicts))),
        *sorted(locked),
        *sorted(waiting),
        *sorted(text for table in tables for text in overruled_changes(table)),
        *_strong_notes(view),
        *restore_notes(view.settings, client.cluster_id, region, verdicts, with_past=True),
    ]
    return admin_pb2.RegionsResponse(regions=states.values(), notes=notes)


def _strong_notes(view: CatalogView) -> list[str]:
    """Say that strong tables are not counted, where that could look as if they had no replicas."""
    if regions := stretch_regions(view.settings):
        return [f"this is the stretch cluster of {', '.join(regions)}: `quorate status` shows them"]
    if any(table.strong is not None for table in view.tables.values()):
        return ["strong tables are not counted here: `quorate status` shows their members"]
    return []


def _add(
    state: admin_pb2.RegionState,
    verdict: admin_pb2.ReplicaVerdict,
    answers: Sequence[Answer],
    now_us: int,
) -> None:
    """Add a table's replica to what is known of its region."""
    found = admin_pb2.RegionReplica(table_name=verdict.table_name)
    is_pulling = verdict.state in (FILLING, REPAIRING)
    is_reported = False
    for answer in answers:
        if not isinstance(answer, StatsReply):
            found.silent_partitions += 1
            continue
        parts = zip(answer.sent, answer.sending, answer.unsent, strict=True)
        for sent, sending, oldest in parts:
            if sent.region != state.name:
                continue
            found.pending_changes += sending.pending
            found.latency_us = max(found.latency_us, sending.latency_us)
            if oldest:
                waited_us = now_us - sending.since_us(oldest, now_us)
                found.behind_ms = max(found.behind_ms, waited_us // 1000)
            is_reported = True
            state.copying_partitions += is_pulling
    if is_reported and verdict.state not in OUT_OF_SERVICE:
        found.copied = verdict.progress if is_pulling else 1.0
    state.tables += 1
    state.pending_changes += found.pending_changes
    state.behind_ms = max(state.behind_ms, found.behind_ms)
    state.silent_partitions += found.silent_partitions
    state.replicas.append(found)
