"""Asks all members of global tables for their proofs, and waits for the proofs of a repair."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import grpc

from admin.control.jobs import NotYet
from admin.control.peers import CallFailed, Peers
from admin.control.regions.known import RegionRefused
from admin.control.regions.requests import request_repair
from admin.control.regions.verdicts import (
    FAILED,
    LOCKED,
    STALE,
    STRANDED,
    judge,
    judged_members,
)
from admin.control.regions.watermarks import watermark_of
from catalog.global_tables.repairs import with_old_items_admitted, with_repair_requested
from catalog.global_tables.watching import disagreements
from catalog.tables.table_descriptions import TableDescription
from proto.admin_pb2 import ReplicaVerdict
from proto.replication_pb2 import Proof
from proto.wire.archive_messages import Watermark
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.copies import APART_REASON
from runtime.cluster.proofs import read_proof

TIMEOUT_S: Final = 5.0
"""For all proofs together. A replica whose proof has not come by then is unproven."""
CALLS_MAX: Final = 32
"""The most proofs that one survey asks of a region at a time. Other tables wait for their turn."""
POLL_S: Final = 1.0


class ReplicaSurvey:
    """Gives fresh verdicts on the replicas of global tables. It keeps nothing, so any admin can use it.

    Attributes:
        peers: Its client for other regions.
    """

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        peers: Peers,
        wall_clock: Callable[[], float],
    ) -> None:
        self._catalog, self._client, self.peers = catalog, client, peers
        self._wall_clock = wall_clock
        self._watermarking = asyncio.Semaphore(CALLS_MAX)

    async def verdicts(
        self, table_name: str = "", timeout_s: float = TIMEOUT_S
    ) -> list[ReplicaVerdict]:
        """Return a verdict on each replica of one table, or of all. This region's replicas are among them."""
        view = self._catalog.view
        tables = [
            (table, table.replication)
            for name, table in sorted(view.tables.items())
            if table.replication is not None and table_name in ("", name)
        ]
        answers: defaultdict[str, dict[str, Proof | str]] = defaultdict(dict)
        by_region: defaultdict[str, list[TableDescription]] = defaultdict(list)
        for table, replication in tables:
            for region, member in judged_members(replication).items():
                if region == replication.region or not member.has_ended:
                    answers[table.name][region] = f"{region} does not answer in time"
                    by_region[region].append(table)

        async def ask(region: str, queue: Iterator[TableDescription]) -> None:
            for table in queue:
                answers[table.name][region] = await self._proof(region, table)

        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s), asyncio.TaskGroup() as tasks:
                for region, asked in by_region.items():
                    queue = iter(asked)
                    for _ in asked[:CALLS_MAX]:
                        tasks.create_task(ask(region, queue))
        now_ms = int(self._wall_clock() * 1000)
        disagreed_ms: defaultdict[int, dict[str, int]] = defaultdict(dict)
        for region in by_region:
            for table_id, since_ms in disagreements(view.settings, region).items():
                disagreed_ms[table_id][region] = max(now_ms - since_ms, 1)
        verdicts = []
        for table, replication in tables:
            ages = disagreed_ms[table.table_id]
            verdicts += judge(table.name, replication, answers[table.name], ages)
        return verdicts

    async def own_state(self, table_name: str) -> str:
        """Return the state of this region's replica of a table that serves clients; else an empty text."""
        table = self._catalog.view.tables.get(table_name)
        if table is None or table.replication is None or table.awaits_copy:
            return ""
        region = table.replication.region
        answers = {region: await self._proof(region, table)}
        verdicts = judge(table_name, table.replication, answers, {})
        return next(each.state for each in verdicts if each.region == region)

    async def watermark(
        self, table: TableDescription, timeout_s: float = TIMEOUT_S
    ) -> Watermark | str:
        """Return a fresh watermark of this region's replica of a global table, or why there is none."""
        replication, asked_us = table.replication, int(self._wall_clock() * 1_000_000)
        assert replication is not None, "it is a global table"
        answers: dict[str, Proof | str] = {
            region: f"{region} does not answer in time"
            for region, member in judged_members(replication).items()
            if region == replication.region or not member.has_ended
        }

        async def ask(region: str) -> None:
            answers[region] = await self._proof(region, table)

        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s), self._watermarking:
                await asyncio.gather(*map(ask, answers))
        return watermark_of(replication, answers, self._catalog.view.settings, asked_us)

    async def _proof(self, region: str, table: TableDescription) -> Proof | str:
        assert table.replication is not None, "it is a global table"
        if region == table.replication.region:
            if not self._catalog.is_current:
                return f"the catalog of {region} does not answer"
            now_us = int(self._wall_clock() * 1_000_000)
            return await read_proof(self._client, self._catalog.view, table, now_us)
        try:
            return await self.peers.prove(region, table)
        except CallFailed as error:
            if error.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                return f"{region} does not answer"
            return str(error)
        except NotYet as error:
            return str(error)

    async def repair(
        self, table_name: str, *, admits_old_items: bool = False
    ) -> AsyncIterator[list[ReplicaVerdict]]:
        """Request a repair of a table in all its regions, and yield the verdicts until waiting is of no more use.

        The request begins a new epoch, so no earlier proof counts. With `admits_old_items`, the other replicas
        take all of this region's items, even those that they may have deleted.

        Raises:
            RegionRefused: The table has no replicas, or this cluster is a copy that stands apart.
            CatalogUnavailable: The catalog did not answer.
        """
        await self._catalog.ready()
        if self.peers.is_apart:
            raise RegionRefused(APART_REASON)
        table = self._catalog.view.tables.get(table_name)
        if table is not None and table.replication is not None:
            now_ms = int(self._wall_clock() * 1000)
            cause = f"command:{now_ms}:{table.version}"
            change = with_old_items_admitted if admits_old_items else with_repair_requested
            await request_repair(self._catalog, table_name, cause, now_ms, change)
            while verdicts := await self.verdicts(table_name):
                yield verdicts
                if _is_final(verdicts):
                    return
                await asyncio.sleep(POLL_S)
        raise RegionRefused(f"there is no table {table_name!r} with replicas in other regions")


def _is_final(verdicts: Sequence[ReplicaVerdict]) -> bool:
    """Return whether every replica is proven that can be without an operator."""
    if any(each.state in (LOCKED, STRANDED) or each.is_refused for each in verdicts):
        return True  # then none can
    return all(each.is_proven or each.state in (FAILED, STALE) for each in verdicts)
