"""Scrubbing: all replicas of a partition make a digest of their state at the same log position, and are compared.

    the leader lets a log entry ask for it -> each replica, when it has applied just that entry, keeps a snapshot of
    the engine and reads it through in small steps -> the leader collects the digests -> whoever differs from the
    majority goes out of service and is repaired from the leader (`healing`); a leader that differs hands over first

Every record's checksum is verified on the way, and LevelDB's own. A digest is made only where the engine holds what
the log says and nothing later: not while a restarted replica applies again what its engine has already. Without a
majority of voters that agree nothing is repaired: nobody knows then who is right.
"""

import asyncio
import enum
import hashlib
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

import msgspec

from datamodel.errors import Corruption
from datamodel.items.stored_items import LockedRecord
from raft.group import GroupId, LogIndex, Member, ReplicaId
from storagenode.attention.agenda import Agenda
from storagenode.data_directory import Peer
from storagenode.engines.bulk_reads import PacedReads, slices
from storagenode.engines.engine import Engine, EngineFailure, Snapshot
from storagenode.feed.feed_state import compared
from storagenode.network.peers import Peers
from storagenode.node import Node
from storagenode.replicas.log_entries import ReplicaState
from storagenode.replicas.replica import Replica
from storagenode.replicas.state_ranges import check_state_record, state_ranges

log = logging.getLogger(__name__)

INTERVAL_S = 6 * 3600.0
"""Each partition is scrubbed about this often, unless configured."""
BYTES_PER_S = 16 << 20
STEP_BYTES = 512 << 10
STEP_RECORDS = 400
"""Records read in one step: a few milliseconds."""
POLL_S = 1.0
TIMEOUT_S = 900.0
"""How long the leader waits for the digest of a replica that is working on it."""
SILENCE_S = 20.0
"""How long the leader waits for a node that does not answer."""
DAMAGED = b""
"""The value that a damaged replica reports instead of a digest."""


class NoDigest(enum.Enum):
    """Why there is no digest of a replica."""

    NOT_YET = enum.auto()  # it has not reached the entry, or is reading
    SKIPPED = enum.auto()  # it will make none: it has gone past the entry without, or has restarted
    SILENT = enum.auto()  # its node does not answer


class DigestClient(Protocol):
    """The calls that a scrub makes to other nodes."""

    async def digest(self, peer: Peer, group: int, index: int) -> bytes | NoDigest:
        """The digest of that node's replica at a log position, once it has one; `DAMAGED` when it met damage."""

    async def repair(self, peer: Peer, group: int, index: int, digest: bytes) -> bool:
        """Report to that node's replica that its digest is wrong; return False if it does not answer."""


class NotCompared(Exception):
    """The replicas were not compared, or not to the end. Asking again may help."""


class Verdict(enum.Enum):
    """The result of a comparison for one replica."""

    SAME = "same"
    DIFFERS = "differs"  # and is repaired
    DAMAGED = "damaged"  # it found that itself, and is repaired
    SILENT = "silent"
    SKIPPED = "skipped"  # it has made no digest
    UNDECIDED = "undecided"  # no majority agrees


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of comparing a group's replicas after the entry at `index`."""

    index: int
    verdicts: dict[Member, Verdict]


@dataclass(frozen=True, slots=True)
class Digest:
    """The digest of a replica's state after the entry at `index`; `DAMAGED` if it could not be computed."""

    index: int
    digest: bytes


class Scrubber:
    """Makes digests of a node's replicas, and compares those of the groups that it leads.

    Attributes:
        scrubs: Comparisons completed here since the start.
        mismatches: Replicas found to differ from their majority, by comparisons made here.
    """

    def __init__(
        self,
        node: Node,
        engine: Engine,
        peers: Peers,
        client: DigestClient,
        spawn: Callable[[Awaitable[None]], object],
        now: Callable[[], float],
        interval_s: float = INTERVAL_S,
    ) -> None:
        """Create the scrubber, which makes digests from now on; `run` schedules scrubs.

        Args:
            node: The node whose replicas are scrubbed.
            engine: The store.
            peers: The addresses of the other nodes.
            client: Calls the other nodes.
            spawn: Runs a background task.
            now: Monotonic clock.
            interval_s: How often each partition is scrubbed; 0: never.
        """
        self.scrubs = 0
        self.mismatches = 0
        self._node = node
        self._engine = engine
        self._peers = peers
        self._client = client
        self._spawn = spawn
        self._now = now
        self._interval_s = interval_s
        self._digests: dict[GroupId, Digest] = {}
        self._busy: dict[GroupId, LogIndex] = {}
        self._one_at_a_time = asyncio.Semaphore(1)
        self._reads = PacedReads()
        self._asked_at: dict[GroupId, float] = {}
        self._agenda = Agenda(node, lambda group: self._asked_at.pop(group, None))
        self._waiting: dict[GroupId, list[asyncio.Future[Comparison]]] = {}
        # The scrubber is built from the node, so the node cannot be given this callback earlier.
        node.on_scrub = self._begin

    async def run(self) -> None:
        """Ask for a scrub of one partition led here at a time, for ever."""
        if not self._interval_s:
            return
        while True:
            await asyncio.sleep(min(self._interval_s / 10, 10.0))
            self.ask_next()

    def ask_next(self) -> None:
        """Ask for a scrub of the partition that has waited longest, if its time has come and none is under way."""
        now = self._now()
        leading = [r for r in self._agenda.take(now) if r.status.is_leading]
        for replica in leading:
            # Spread the first scrubs after a start over the interval.
            first = now - self._interval_s * (replica.group_id % 16) / 16
            asked_at = self._asked_at.setdefault(replica.group_id, first)
            self._agenda.at(replica.group_id, asked_at + self._interval_s)
        due = [r for r in leading if now - self._asked_at[r.group_id] >= self._interval_s]
        if due and not self._busy:
            replica = min(due, key=lambda r: self._asked_at[r.group_id])
            self._asked_at[replica.group_id] = now
            replica.ask_scrub()

    async def scrub(self, group: int) -> Comparison:
        """Compare the replicas of a group that is led here, now.

        Raises:
            NotCompared: It is not led here, or not until the end; or our own replica is damaged.
        """
        key = GroupId(group)
        while key in self._busy:  # noqa: ASYNC110  # rare: with a state from before this call
            await asyncio.sleep(POLL_S)
        replica = self._node.replicas.get(key)
        if replica is None or not replica.status.is_leading:
            raise NotCompared(f"group {group} is not led here")
        done: asyncio.Future[Comparison] = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(key, []).append(done)
        self._asked_at[key] = self._now()
        replica.ask_scrub()
        # The request ends with this leadership, even if the replica leads again.
        leadership = replica.leadership
        while not done.done():
            await asyncio.wait([done], timeout=POLL_S)
            if not (done.done() or replica.leadership is leadership or key in self._busy):
                self._waiting.pop(key, None)
                raise NotCompared(f"group {group} is led elsewhere now")
        return done.result()

    async def why_in_doubt(self, group: int) -> str:
        """Scrub a group that is led here. Return why our replica is in doubt; empty if a majority agrees."""
        replica = self._node.replicas.get(GroupId(group))
        try:
            verdicts = (await self.scrub(group)).verdicts
        except NotCompared as error:
            return str(error)
        assert replica is not None, "it was scrubbed"
        own = [each for member, each in verdicts.items() if member.replica_id == replica.replica_id]
        return "" if own == [Verdict.SAME] else "no majority of its replicas agrees with its leader"

    def digest(self, group: int, index: int) -> bytes | NoDigest:
        """The digest of our replica at a log position, or whether one is still to come."""
        key = GroupId(group)
        found = self._digests.get(key)
        if found is not None and found.index == index:
            return found.digest
        replica = self._node.replicas.get(key)
        is_coming = self._busy.get(key) == index or (
            replica is not None and replica.status.is_sound and replica.applied_index < index
        )
        return NoDigest.NOT_YET if is_coming else NoDigest.SKIPPED

    def repair(self, group: int, index: int, digest: bytes) -> bool:
        """Take our replica out of service for repair, unless it has the majority's `digest`: then return False."""
        own = self.digest(group, index)
        replica = self._node.replicas.get(GroupId(group))
        if isinstance(own, NoDigest) or own == digest or replica is None:
            return False
        del self._digests[GroupId(group)]
        replica.fail(f"differs from the majority at {index}")
        return True

    # --- the digest ---

    def _begin(self, replica: Replica, index: LogIndex) -> None:
        if replica.group_id in self._busy:
            return
        self._busy[replica.group_id] = index
        self._spawn(self._scrub(replica, index, self._engine.snapshot(), replica.capture().state))

    async def _scrub(
        self, replica: Replica, index: LogIndex, snapshot: Snapshot, state: ReplicaState
    ) -> None:
        group = replica.group_id
        outcome: Comparison | NotCompared = NotCompared(f"group {group} is led elsewhere now")
        try:
            async with self._one_at_a_time:
                digest = await self._read_through(group, snapshot, state)
            self._digests[group] = Digest(index, digest)
            if replica.status.is_leading:
                outcome = await self._compare(replica, index, digest)
        except LockedRecord:
            outcome = NotCompared("the table's key is not available")
        except (Corruption, EngineFailure) as error:
            log.error("scrub met damage", extra={"group": group, "reason": str(error)})  # noqa: TRY400
            self.mismatches += 1
            self._digests[group] = Digest(index, DAMAGED)
            outcome = NotCompared(f"the leader's replica is damaged, and is repaired: {error}")
            replica.fail(error)
        finally:
            snapshot.close()
            del self._busy[group]
            for done in self._waiting.pop(group, ()):
                if done.done():
                    continue
                if isinstance(outcome, Comparison):
                    done.set_result(outcome)
                else:
                    done.set_exception(outcome)

    async def _read_through(self, group: GroupId, snapshot: Snapshot, state: ReplicaState) -> bytes:
        counters = [
            state.item_count,
            state.size_bytes,
            state.feed_position,
            state.index_sizes,
            compared(state.feed),
            sorted(state.sources, key=lambda batch: batch.source),
        ]
        digest = hashlib.blake2b(msgspec.msgpack.encode(counters), digest_size=16)
        ranges = state_ranges(group, state)

        def steps() -> Iterator[int]:
            for records, size in slices(snapshot, ranges, STEP_RECORDS, STEP_BYTES):
                parts: list[bytes] = []
                for key, value in records:
                    check_state_record(key, value)
                    parts += len(key).to_bytes(4, "big"), key, len(value).to_bytes(4, "big"), value
                # In one piece: each call with a large value would hand the interpreter's lock back and forth.
                digest.update(b"".join(parts))
                yield size

        async for size in self._reads.run(steps()):
            await asyncio.sleep(size / BYTES_PER_S)
        return digest.digest()

    # --- the comparison ---

    async def _compare(self, replica: Replica, index: LogIndex, own: bytes) -> Comparison:
        voters = [m for m in replica.configuration.members if not m.is_learner]
        digests = await self._collect(replica, index, voters, own)
        sound = [each for each in digests.values() if isinstance(each, bytes) and each != DAMAGED]
        ((majority, count),) = Counter(sound).most_common(1)
        extra = {"group": replica.group_id, "index": index}
        verdicts = {}
        for member in voters:
            digest = digests[member.replica_id]
            if isinstance(digest, NoDigest):
                verdicts[member] = Verdict.SKIPPED if digest is NoDigest.SKIPPED else Verdict.SILENT
            elif digest == DAMAGED:
                verdicts[member] = Verdict.DAMAGED
            elif count * 2 <= len(voters):
                verdicts[member] = Verdict.UNDECIDED
            else:
                verdicts[member] = Verdict.SAME if digest == majority else Verdict.DIFFERS
        comparison = Comparison(index, verdicts)
        if count * 2 <= len(voters):
            if len(sound) * 2 > len(voters):
                self.mismatches += 1
                log.error(
                    "replicas differ and no majority agrees: nothing is repaired", extra=extra
                )
            return comparison
        self.scrubs += 1
        for member, verdict in verdicts.items():
            if verdict is not Verdict.DIFFERS:
                continue
            self.mismatches += 1
            log.error(
                "a replica differs from the majority: it is repaired",
                extra={**extra, "replica": member.replica_id, "node": member.node_id},
            )
            peer = self._peers.find(member.node_id)
            if member.replica_id == replica.replica_id:
                self.repair(replica.group_id, index, majority)
            elif peer is not None:
                await self._client.repair(peer, replica.group_id, index, majority)
        return comparison

    async def _collect(
        self, replica: Replica, index: LogIndex, voters: Sequence[Member], own: bytes
    ) -> dict[ReplicaId, bytes | NoDigest]:
        """Collect each voter's last answer. Waits only for those that may still make a digest, while we lead."""
        answers: dict[ReplicaId, bytes | NoDigest] = {m.replica_id: NoDigest.SILENT for m in voters}
        answers[replica.replica_id] = own
        began = self._now()
        awaited = {m: began + SILENCE_S for m in voters if m.replica_id != replica.replica_id}
        while True:
            for member in list(awaited):
                answer = answers[member.replica_id] = await self._ask(replica, member, index)
                if answer is NoDigest.NOT_YET:
                    awaited[member] = self._now() + SILENCE_S
                elif answer is not NoDigest.SILENT or self._now() >= awaited[member]:
                    del awaited[member]
            if not awaited:
                return answers
            await asyncio.sleep(POLL_S)
            if self._now() >= began + TIMEOUT_S or not replica.status.is_leading:
                return answers

    async def _ask(self, replica: Replica, member: Member, index: LogIndex) -> bytes | NoDigest:
        if all(each.replica_id != member.replica_id for each in replica.configuration.members):
            return NoDigest.SKIPPED  # it has left the group
        peer = self._peers.find(member.node_id)
        if peer is None or not peer.grpc:
            return NoDigest.SILENT
        return await self._client.digest(peer, replica.group_id, index)
