"""Drops the records of deletions that every region has passed.

A deletion is remembered because an older write may still arrive, or because a region may not have received it. Each
region reports up to when all others, not only this one, have its writes: a region that lacks a deletion still has
the item, and might copy it here. Records older than all these times are dropped. While a region is down, none is.
"""

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Final

import grpc

from datamodel.catalog.global_tables.departures import last_departure_ms
from datamodel.catalog.global_tables.restarts import awaits_comparison
from datamodel.catalog.global_tables.watching import Watch, states
from datamodel.errors import Corruption
from proto import replication_pb2
from proto.wire.region_messages import passed_by
from storagenode.attention.agenda import Agenda
from storagenode.engines.engine import DELETED, Engine, deleted_range
from storagenode.node import Node
from storagenode.replicas.leading.versions import FORGOTTEN_MAX
from storagenode.replicas.replica import Replica
from storagenode.replicas.versions import deleted_version
from storagenode.workers.regions.sender import RegionChannels

INTERVAL_S: Final = 60.0
STEP_S: Final = 0.02
"""Pause between pages of `FORGOTTEN_MAX` deletions."""
ASK_TIMEOUT_S: Final = 5.0
_ALL: Final = 1 << 64


class DeletionKeeper:
    """Forgets, in periodic rounds, the deletions that every region has passed."""

    def __init__(
        self, node: Node, engine: Engine, peers: RegionChannels, wall_clock: Callable[[], float]
    ) -> None:
        """Create; `run` begins.

        Args:
            node: The node that has the partitions.
            engine: The store.
            peers: Other regions.
            wall_clock: Unix seconds.
        """
        self._agenda = Agenda(node)
        self._engine = engine
        self._peers = peers
        self._wall_clock = wall_clock

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            for replica in self._agenda.take():
                if replica.status.is_leading and replica.feed.rules is not None:
                    try:
                        await self.look(replica)
                    except Corruption as error:
                        replica.fail(error)

    async def look(self, replica: Replica) -> None:
        """Forget the deletions of a partition that can go. If it has deletions, it is in the next round too."""
        passed: int | None = None
        after: bytes | None = b""
        while after is not None and replica.status.is_leading:
            page, after = self._page(replica, after)
            if page and passed is None:
                self._agenda.again(replica.group_id)
                passed = await self._passed(replica)
            if passed == 0:
                return
            if passed and (keys := [key for key, timestamp in page if timestamp <= passed]):
                replica.forget_deletions(keys, passed)
            if page or after is not None:
                await asyncio.sleep(STEP_S)

    def _page(self, replica: Replica, after: bytes) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return a page of deletions after the engine key `after`, as item keys and time stamps.

        The second result is the key after which the next page begins; None after the last page.
        """
        start, end = deleted_range(replica.start, replica.end)
        found = []
        with closing(self._engine.walk(max(start, after + b"\0"), end)) as cursor:
            for key, record in cursor:
                if record is not None:
                    found.append((key[len(DELETED) :], deleted_version(record)[0]))
                if record is None or len(found) >= FORGOTTEN_MAX:
                    return found, key
        return found, None

    async def _passed(self, replica: Replica) -> int:
        """Time stamp that all regions have passed, in both directions; 0 if that is not known."""
        feed = replica.feed
        if not feed.sent:
            return _ALL - 1  # there are no replicas any more
        view = self._peers.access().view
        table = view.tables_by_id.get(replica.table_id)
        if table is None or table.replication is None:
            return 0
        if awaits_comparison(view.settings, view.nodes.values(), replica.table_id):
            return 0
        now_us = int(self._wall_clock() * 1_000_000)
        passed = min(passed_by(sent, replica.feed_position, now_us) for sent in feed.sent)
        rule = None if feed.rules is None else feed.rules.replication
        watches = states(view.settings, Watch)
        for sent in feed.sent:
            if sent.region in watches:
                # Should the region come back from an older copy, it looks for forgotten deletions up to there.
                passed = min(passed, watches[sent.region].horizon_us)
            request = replication_pb2.PassedRequest(
                table_name=table.name,
                global_id=table.replication.global_id,
                region=table.replication.region,
                sends_to=[each.region for each in feed.sent],
                to=sent.region,
                let_go=0 if rule is None else rule.let_go,
            )
            stub = self._peers.stub(sent.region)
            if stub is None or not passed:
                return 0
            try:
                answer = await stub.Passed(request, timeout=ASK_TIMEOUT_S)
            except grpc.aio.AioRpcError:
                return 0
            passed = min(passed, answer.timestamp)
        # An order to copy reaches the catalog before the partition, and that copy must carry the deletions.
        table = view.tables_by_id.get(replica.table_id, table)
        if rule is not None and rule.let_go < last_departure_ms(table.replication):
            return 0
        return passed
