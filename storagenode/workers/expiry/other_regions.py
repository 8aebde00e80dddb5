"""Asks the other regions of a global table which items may expire.

An item that looks expired here may have been renewed elsewhere, or time to live may have been switched off there. A
silent region may be down, or may be serving clients behind a cut link. So an item expires only after every other
region has said two things since its expiry: that it has the same setting and members, and that it has no later
version of the item. Both answers come from stored state, so they also hold for a region that was restored.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final

import grpc
import msgspec

from catalog.global_tables.key_secrets import keyed_id
from catalog.global_tables.members import State, members_of
from catalog.global_tables.repairs import horizon_us
from catalog.regions import Replication
from catalog.stored_rows import parse_row
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto import replication_pb2
from proto.wire.region_messages import Version
from runtime.cluster.copies import APART_REASON
from storagenode.workers.regions.sender import RegionChannels

log = logging.getLogger(__name__)

ASK_TIMEOUT_S: Final = 5.0
REST_S_PER_PARTITION: Final = 0.05
"""Pause between two questions about a table, for each of its partitions: all of them are asked in the end."""
VALID_S: Final = 10.0
"""How long an answer counts after the next one is due. Then expiry waits."""
LOG_AFTER_S: Final = 60.0
"""Interval of the warnings about a table whose expiry waits."""
LOOKUPS_MAX: Final = 4
"""Maximum lookups of one table's keys that a node has under way."""
REST_S_PER_REPLACED: Final = 0.002
"""Pause after a lookup, for each item that must stay. Those are looked up again until their newer versions come."""


class _MustWait(Exception):
    """Nothing may expire now; the message says why."""


@dataclass(slots=True)
class _Answer:
    """What the other regions last said about a table. Times are monotonic seconds, except `upto_s`.

    Attributes:
        upto_s: The latest expiry, in Unix seconds, at which items may be deleted; 0 if none may.
        valid_until: When that stops counting.
        asks_at: When to ask again; infinite while a question is under way.
        warns_at: When to log that expiry waits; infinite if it does not.
        has_lookup_failed: Whether the last lookup of keys has failed.
        lookups: Admits those lookups.
    """

    upto_s: int = 0
    valid_until: float = -inf
    asks_at: float = -inf
    warns_at: float = inf
    has_lookup_failed: bool = False
    lookups: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(LOOKUPS_MAX))


class OtherRegions:
    """One node's questions to other regions. They run in the background, so they delay no other table.

    Attributes:
        spawn: Runs a coroutine in the background.
    """

    def __init__(
        self,
        peers: RegionChannels,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        interval_s: float,
    ) -> None:
        """Create; nothing is asked until an item is due.

        Args:
            peers: Other regions.
            now: Monotonic seconds.
            wall_clock: The cluster's time in Unix seconds.
            spawn: Runs a coroutine in the background.
            interval_s: The interval of the expirer's rounds. An answer must last until the next one.
        """
        self._peers = peers
        self._now = now
        self._wall_clock = wall_clock
        self.spawn = spawn
        self._valid_s = VALID_S + interval_s
        self._answers: dict[tuple[int, str], _Answer] = {}

    def allow_upto(self, table_id: int, attribute: str) -> int:
        """Return the latest expiry, in Unix seconds, up to which all regions agree on time to live; else 0.

        `attribute` is the one by which items expire. This also asks the other regions again, for a later call.
        """
        now, subject = self._now(), (table_id, attribute)
        if subject not in self._answers:
            self._answers = {
                key: each
                for key, each in self._answers.items()
                if now < each.asks_at + self._valid_s
            }
        answer = self._answers.setdefault(subject, _Answer())
        if now >= answer.asks_at:
            answer.asks_at = inf
            self.spawn(self._refresh(answer, table_id, attribute))
        return answer.upto_s if now < answer.valid_until else 0

    async def unreplaced(
        self, table_id: int, attribute: str, versions: Mapping[bytes, Version]
    ) -> list[bytes] | None:
        """Return those keyspace keys, in their order, of which no region has a later version than the given one.

        Return None, after a rest, if a region does not answer.
        """
        answer = self._answers.setdefault((table_id, attribute), _Answer())
        try:
            async with answer.lookups:
                keys = await self._look_up(self._table(table_id, attribute), versions)
                await asyncio.sleep(REST_S_PER_REPLACED * (len(versions) - len(keys)))
        except _MustWait as reason:
            answer.has_lookup_failed = True
            self._warn(answer, table_id, reason)
            await asyncio.sleep(ASK_TIMEOUT_S)
            return None
        answer.has_lookup_failed = False
        return keys

    async def _look_up(
        self, table: TableDescription, versions: Mapping[bytes, Version]
    ) -> list[bytes]:
        assert table.replication is not None, "`_table` has checked that"
        left = {key[KEYSPACE_SIZE:]: key for key in versions}
        for region in _asked(table.replication):
            if not left:
                break
            request = replication_pb2.ListVersionsRequest(
                table_name=table.name, global_id=keyed_id(table), keys=left, to=region
            )
            listed = await self._call(region, "ListVersions", request)
            theirs = {each.key: (each.timestamp, each.region) for each in listed.items}
            left = {
                own: key
                for own, key in left.items()
                if own in theirs and theirs[own] <= versions[key]
            }
        return list(left.values())

    async def _refresh(self, answer: _Answer, table_id: int, attribute: str) -> None:
        asked_s = int(self._wall_clock())
        try:
            await self._check_agreement(self._table(table_id, attribute))
            answer.upto_s = asked_s
            if not answer.has_lookup_failed:
                answer.warns_at = inf
        except _MustWait as reason:
            answer.upto_s = 0
            self._warn(answer, table_id, reason)
        partitions = len(self._peers.access().view.partitions(table_id))
        answer.asks_at = self._now() + REST_S_PER_PARTITION * partitions
        answer.valid_until = answer.asks_at + self._valid_s

    async def _check_agreement(self, table: TableDescription) -> None:
        assert table.replication is not None, "`_table` has checked that"
        for region in _asked(table.replication):
            request = replication_pb2.DescribeTableRequest(table_name=table.name, to=region)
            row = (await self._call(region, "DescribeTable", request)).description
            theirs = row and parse_row(msgspec.json.decode(row))
            if not isinstance(theirs, TableDescription) or not agree(table, theirs):
                raise _MustWait(f"{region} has another time to live, or knows other replicas")
            if theirs.key_refusal or not theirs.serves_items:
                raise _MustWait(f"the replica in {region} is locked, or being created or deleted")

    def _table(self, table_id: int, attribute: str) -> TableDescription:
        """Return a global table whose replica here may expire items by an attribute. Raises `_MustWait`."""
        table = self._peers.access().view.tables_by_id.get(table_id)
        if table is None or table.replication is None or _expiry_attribute(table) != attribute:
            raise _MustWait("its time to live or its replicas are changing")
        if table.replication.awaits_copy:
            raise _MustWait("this replica is not filled, or is stale")
        return table

    async def _call(self, region: str, method: str, request: Any) -> Any:
        if (stub := self._peers.stub(region)) is None:
            raise _MustWait(APART_REASON if self._peers.is_apart else f"{region} has no address")
        try:
            return await getattr(stub, method)(request, timeout=ASK_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            await self._peers.failed(region, self._now())
            raise _MustWait(f"{region}: {error.code().name}: {error.details()}") from error

    def _warn(self, answer: _Answer, table_id: int, reason: _MustWait) -> None:
        now = self._now()
        answer.warns_at = min(answer.warns_at, now + LOG_AFTER_S)
        if now >= answer.warns_at:
            answer.warns_at = now + LOG_AFTER_S
            table = self._peers.access().view.tables_by_id.get(table_id)
            extra = {"table": table.name if table else table_id, "reason": str(reason)}
            log.warning("expiry waits for other regions", extra=extra)


def _asked(replication: Replication) -> list[str]:
    """Return the regions that must answer. What a stale replica has will never arrive anywhere."""
    stale = {
        region for region, each in members_of(replication).items() if each.state == State.STALE
    }
    return [region for region in replication.peers if region not in stale]


def agree(ours: TableDescription, theirs: TableDescription) -> bool:
    """Return whether another replica has our time to live, and knows nothing newer of the members.

    Nor may it know a later horizon, by which this replica could be stale.
    """
    here, there = ours.replication, theirs.replication
    if here is None or there is None or here.global_id != there.global_id:
        return False
    if here.region not in there.peers or not {here.region, *here.peers}.issuperset(there.peers):
        return False
    known = members_of(here)
    if horizon_us(there) > horizon_us(here) or any(
        region in known and each.rank > known[region].rank
        for region, each in members_of(there).items()
    ):
        return False
    # In version 2017.11.29 each replica has a time to live of its own.
    return bool(here.legacy_ms) or _expiry_attribute(ours) == _expiry_attribute(theirs)


def _expiry_attribute(table: TableDescription) -> str | None:
    live = table.time_to_live
    return live.attribute if live is not None and live.is_enabled else None
