"""Drops the records of deletions that every region has passed.

A deletion is remembered because an older write may still arrive, or because a region may not have received it. Each
region reports up to when all others, not only this one, have its writes: a region that lacks a deletion still has
the item, and might copy it here. Records older than all these times are dropped. While a region is down, none is.

An expiry has the time stamp of the version that expired, which all regions may have passed long before the expiry
reaches them. So it needs a second time: when the leader saw that no region has an older version of the item. Its
record is dropped in a later round. A new leader looks again.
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
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto import replication_pb2
from proto.wire.region_messages import passed_by
from raft.group import GroupId
from storagenode.attention.agenda import Agenda
from storagenode.engines.engine import DELETED, Engine, deleted_range
from storagenode.node import Node
from storagenode.replicas.leading.versions import FORGOTTEN_MAX
from storagenode.replicas.replica import Replica
from storagenode.replicas.versions import Deletion, deleted_version, region_numbers
from storagenode.workers.regions.sender import RegionChannels
from storagenode.workers.regions.version_pages import ITEMS_MAX

INTERVAL_S: Final = 60.0
STEP_S: Final = 0.02
"""Pause between pages of `FORGOTTEN_MAX` deletions."""
ASK_TIMEOUT_S: Final = 5.0
IN_FLIGHT_S: Final = 30.0
"""How long an expiry is kept after no region has its item: a page of a copy may still be on its way with that."""
CONFIRMED_MAX: Final = 500_000
"""Maximum expiries that wait for that on one node, some 40 MB. Others are looked up in a later round."""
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
            wall_clock: Unix seconds; 0 while deletions are paused.
        """
        # For each partition: the hashes of the expiries that all regions have, and when the last was seen there.
        self._confirmed: dict[GroupId, tuple[set[int], float]] = {}
        self._agenda = Agenda(node, lambda group: self._confirmed.pop(group, None))
        self._engine = engine
        self._peers = peers
        self._wall_clock = wall_clock

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            if not self._wall_clock():
                continue  # deletions are paused
            for replica in self._agenda.take():
                if replica.status.is_leading and replica.feed.rules is not None:
                    try:
                        await self.look(replica)
                    except Corruption as error:
                        replica.fail(error)
                else:
                    self._confirmed.pop(replica.group_id, None)

    async def look(self, replica: Replica) -> None:
        """Forget the deletions of a partition that can go. If it has deletions, it is in the next round too."""
        confirmed, seen_at = self._confirmed.get(replica.group_id, (set(), 0.0))
        is_waiting = 0 <= self._wall_clock() - seen_at < IN_FLIGHT_S
        if not is_waiting:
            self._confirmed.pop(replica.group_id, None)
        passed: int | None = None
        after: bytes | None = b""
        while after is not None and replica.status.is_leading:
            page, after = self._page(replica, after)
            if page and passed is None:
                self._agenda.again(replica.group_id)
                passed = await self._passed(replica)
            if passed == 0:
                return
            old = [each for each in page if passed and each[1][0] <= passed]
            kept = [e for e in _expiries(replica, old) if is_waiting or hash(e) not in confirmed]
            if len(kept) < len(old):
                replica.forget_deletions(sorted({*old} - {*kept}))
            if kept and not is_waiting and not await self._confirm(replica, kept):
                return
            if page or after is not None:
                await asyncio.sleep(STEP_S)

    async def _confirm(self, replica: Replica, expiries: list[Deletion]) -> bool:
        """Note the expiries of which no region has an older item. Return False if a region does not answer."""
        table = self._peers.access().view.tables_by_id.get(replica.table_id)
        if table is None or table.replication is None:
            return False
        room = CONFIRMED_MAX - sum(len(hashes) for hashes, _ in self._confirmed.values())
        left = {each[0][KEYSPACE_SIZE:]: each for each in expiries[:room]}
        for sent in replica.feed.sent:
            if (stub := self._peers.stub(sent.region)) is None:
                return False
            keys, found = list(left), []
            for first in range(0, len(keys), ITEMS_MAX):
                request = replication_pb2.ListVersionsRequest(
                    table_name=table.name,
                    global_id=table.replication.global_id,
                    keys=keys[first : first + ITEMS_MAX],
                    to=sent.region,
                )
                try:
                    found.extend((await stub.ListVersions(request, timeout=ASK_TIMEOUT_S)).items)
                except grpc.aio.AioRpcError:
                    return False
            left = {
                each.key: left[each.key]
                for each in found
                if not each.digest or (each.timestamp, each.region) > left[each.key][1]
            }
        if left:
            hashes, _ = self._confirmed.get(replica.group_id, (set(), 0.0))
            hashes.update(map(hash, left.values()))
            self._confirmed[replica.group_id] = hashes, self._wall_clock()
        return True

    def _page(self, replica: Replica, after: bytes) -> tuple[list[Deletion], bytes | None]:
        """Return a page of deletions after the engine key `after`.

        The second result is the key after which the next page begins; None after the last page.
        """
        start, end = deleted_range(replica.start, replica.end)
        found = []
        with closing(self._engine.walk(max(start, after + b"\0"), end)) as cursor:
            for key, record in cursor:
                if record is not None:
                    found.append((key[len(DELETED) :], deleted_version(record)))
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


def _expiries(replica: Replica, deletions: list[Deletion]) -> list[Deletion]:
    """Return the deletions that may be expiries: their number is that of no region which has the table."""
    rules = replica.feed.rules
    if rules is None or rules.replication is None:
        return []
    regions = {0, *region_numbers(rules.replication)}
    return [each for each in deletions if each[1][1] not in regions]
