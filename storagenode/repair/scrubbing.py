"""Scrubbing: all replicas of a partition make a digest of their state at the same log position, and are compared.

    the leader lets a log entry ask for it -> each replica, when it has applied just that entry, keeps a snapshot of
    the engine and reads it through in small steps -> the leader collects the digests -> whoever differs from the
    majority goes out of service and is repaired from the leader (`healing`); a leader that differs hands over first

Every record's checksum is verified on the way, and LevelDB's own. A digest is made only where the engine holds what
the log says and nothing later: not while a restarted replica applies again what its engine has already. Without a
majority of voters that agree nothing is repaired: nobody knows then who is right.

A copy has all that was wrong in its source, so the two are one witness, and must not outvote a third replica. A
replica counts as a copy from its snapshot until a scrub has found all voters the same.

If the snapshot of any replica expires, the leader goes through the partition in pieces, each with an entry and a
comparison of its own. It halves their size until the snapshots last.
"""

import asyncio
import enum
import hashlib
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import closing, nullcontext, suppress
from dataclasses import dataclass
from typing import Protocol

import msgspec

from datamodel.items.stored_items import LockedRecord
from raft.group import GroupId, LogIndex, Member, ReplicaId
from storagenode.attention.agenda import Agenda
from storagenode.data_directory import Peer
from storagenode.engines.bulk_reads import PacedReads, ranges_from, slices
from storagenode.engines.engine import Engine, Snapshot, SnapshotExpired
from storagenode.engines.write_budget import RECORD_BYTES
from storagenode.feed.feed_state import compared
from storagenode.network.peers import Peers
from storagenode.node import Node
from storagenode.repair.scrub_pace import BYTES_PER_S, ScrubPace
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.log_entries import ReplicaState, ScrubPiece
from storagenode.replicas.replica import Replica
from storagenode.replicas.state_ranges import check_state_record, state_ranges

log = logging.getLogger(__name__)

INTERVAL_S = 6 * 3600.0
"""Each partition is scrubbed about this often, unless configured."""
STEP_BYTES = 512 << 10
STEP_RECORDS = 400
"""Records read in one step: a few milliseconds."""
PIECE_BYTES_MIN = 8 << 20
"""The bytes of the smallest piece. Reading them takes less time than a node needs to outwrite any snapshot."""
EXPIRIES_MAX = 3
"""A scrub is given up when so many of the smallest pieces have expired in a row."""
POLL_S = 1.0
TIMEOUT_S = 900.0
"""How long the leader waits for the digest of a replica that is working on it."""
SILENCE_S = 20.0
"""How long the leader waits for a node that does not answer."""
DAMAGED = b""
"""The value that a damaged replica reports instead of a digest."""


class CopyDigest(bytes):
    """The digest of a replica that counts as a copy (`ReplicaState.is_copy`)."""

    __slots__ = ()


class NoDigest(enum.Enum):
    """Why there is no digest of a replica."""

    NOT_YET = enum.auto()  # it has not reached the entry, or is reading
    SKIPPED = enum.auto()  # it will make none: it has gone past the entry without, or has restarted
    SILENT = enum.auto()  # its node does not answer
    EXPIRED = enum.auto()  # its snapshot has expired


class DigestClient(Protocol):
    """The calls that a scrub makes to other nodes."""

    async def digest(self, peer: Peer, group: int, index: int) -> bytes | NoDigest:
        """The digest of that node's replica at a log position, once it has one; `DAMAGED` when it met damage."""

    async def repair(self, peer: Peer, group: int, index: int, digest: bytes) -> bool:
        """Tell that node's replica the right digest (`Scrubber.repair`); return False if it does not answer."""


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
    """The result of comparing a group's replicas after the entry at `index`. `copies` has their digests."""

    index: int
    verdicts: dict[Member, Verdict]
    copies: dict[Member, CopyDigest]


@dataclass(frozen=True, slots=True)
class Digest:
    """The digest of a replica's state after the entry at `index`; `DAMAGED` if it could not be computed."""

    index: int
    digest: bytes | NoDigest


@dataclass(slots=True)
class _Reading:
    """A replica's state after the entry at `index`, and how far it is read.

    Attributes:
        piece: What is to be read; None: everything.
        read_bytes: The keys and values so far.
        following: Where the next piece begins; empty if nothing is left.
    """

    index: LogIndex
    piece: ScrubPiece | None
    snapshot: Snapshot
    state: ReplicaState
    read_bytes: int = 0
    following: bytes = b""


def _size_bytes(replica: Replica) -> int:
    return replica.size_bytes + sum(replica.index_sizes[1::2])


def _right_digest(sound: Sequence[bytes], voters: int) -> bytes | None:
    """Return the digest that a majority of the voters has, if more witnesses stand for it than against it."""
    ((digest, count),) = Counter(sound).most_common(1)
    originals = sum(each == digest and not isinstance(each, CopyDigest) for each in sound)
    return digest if count * 2 > voters and max(originals, 1) > len(sound) - count else None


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
            interval_s: How often each partition is scrubbed, if the node's size allows; 0: never.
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
        self._pace = ScrubPace()
        # The bytes of the pieces that are compared, and the present reading.
        self._readings: dict[GroupId, tuple[int, _Reading]] = {}
        self._next_pieces: dict[GroupId, tuple[ScrubPiece, asyncio.Future[_Reading]]] = {}
        self._one_at_a_time = asyncio.Semaphore(1)
        self._reads = PacedReads(engine.budget.jobs)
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
        if leading:
            self._measure_node()
        interval_s = self._pace.interval_s(self._interval_s)
        for replica in leading:
            # Spread the first scrubs after a start over the interval.
            first = now - interval_s * (replica.group_id % 16) / 16
            asked_at = self._asked_at.setdefault(replica.group_id, first)
            self._agenda.at(replica.group_id, asked_at + interval_s)
        due = [r for r in leading if now - self._asked_at[r.group_id] >= interval_s]
        if due and not self._busy:
            replica = min(due, key=lambda r: self._asked_at[r.group_id])
            self._asked_at[replica.group_id] = now
            replica.ask_scrub()

    def _measure_node(self) -> None:
        self._pace.node_bytes = sum(map(_size_bytes, self._node.replicas.values()))

    def progress(self) -> dict[int, tuple[int, int]]:
        """Return, by group, the bytes that each scrub has read here and about those that it has in all."""
        found: dict[int, tuple[int, int]] = {}
        for group, (before, reading) in self._readings.items():
            state, done = reading.state, before + reading.read_bytes
            records = state.item_count + sum(state.index_sizes[::2])
            total = state.size_bytes + sum(state.index_sizes[1::2]) + RECORD_BYTES * records
            found[group] = done, max(done, total)
        return found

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

    async def why_suspect(self, group: int) -> str:
        """Scrub a group that is led here. Return why our replica is suspect; empty if a majority agrees."""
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
        """Take our replica out of service for repair, unless it has the majority's `digest`: then return False.

        A replica is told its own digest only if all voters have it, so it no longer counts as a copy then.
        """
        own = self.digest(group, index)
        replica = self._node.replicas.get(GroupId(group))
        if isinstance(own, NoDigest) or replica is None:
            return False
        if own == digest:
            if replica.is_copy:
                replica.is_copy = False
                replica.dirty_since = min(replica.dirty_since, self._now())  # for a checkpoint
            return False
        del self._digests[GroupId(group)]
        replica.fail(f"differs from the majority at {index}")
        return True

    # --- the digest ---

    def _begin(self, replica: Replica, index: LogIndex, piece: ScrubPiece | None) -> None:
        def reading() -> _Reading:
            return _Reading(index, piece, self._engine.snapshot(), replica.capture().state)

        group = replica.group_id
        if group not in self._busy:
            self._busy[group] = index
            self._spawn(self._scrub(replica, reading()))
        elif group in self._next_pieces and self._next_pieces[group][0] == piece:
            self._next_pieces.pop(group)[1].set_result(reading())

    async def _scrub(self, replica: Replica, reading: _Reading) -> None:
        group = replica.group_id
        outcome: Comparison | NotCompared = NotCompared(f"group {group} is led elsewhere now")
        try:
            digest = await self._make_digest(group, reading)
            # A piece that an earlier leader has asked for says nothing about the whole partition.
            if replica.status.is_leading and reading.piece is None:
                whole = await self._compare(replica, reading.index, digest, {})
                outcome = whole or await self._compare_pieces(replica)
                self.scrubs += Verdict.SAME in outcome.verdicts.values()
                if set(outcome.verdicts.values()) == {Verdict.SAME}:
                    for member, same in outcome.copies.items():
                        await self._tell(replica, member, outcome.index, same)
        except NotCompared as error:
            log.info("a scrub has ended early", extra={"group": group, "reason": str(error)})
            outcome = error
        except LockedRecord:
            outcome = NotCompared("the table's key is not available")
        except DAMAGE as error:
            log.error("scrub met damage", extra={"group": group, "reason": str(error)})  # noqa: TRY400
            self.mismatches += 1
            self._digests[group] = Digest(self._busy[group], DAMAGED)
            outcome = NotCompared(f"the leader's replica is damaged, and is repaired: {error}")
            replica.fail(error)
        finally:
            self._readings.pop(group, None)
            del self._busy[group]
            for done in self._waiting.pop(group, ()):
                if done.done():
                    continue
                if isinstance(outcome, Comparison):
                    done.set_result(outcome)
                else:
                    done.set_exception(outcome)

    async def _make_digest(
        self, group: GroupId, reading: _Reading, before: int = 0
    ) -> bytes | NoDigest:
        """Make a digest and keep it for the leader. `before` are the bytes of the scrub's earlier pieces."""
        self._busy[group], self._readings[group] = reading.index, (before, reading)
        digest: bytes | NoDigest = NoDigest.EXPIRED
        with closing(reading.snapshot), suppress(SnapshotExpired):
            # A piece waits for no other scrub, which its snapshot would not outlast.
            async with self._one_at_a_time if reading.piece is None else nullcontext():
                digest = await self._read_through(group, reading)
        self._digests[group] = Digest(reading.index, digest)
        return digest

    async def _read_through(self, group: GroupId, reading: _Reading) -> bytes:
        state, piece = reading.state, reading.piece
        counters = [
            state.item_count,
            state.size_bytes,
            state.feed_position,
            state.index_sizes,
            compared(state.feed),
            sorted(state.sources, key=lambda batch: batch.source),
        ]
        digest = hashlib.blake2b(msgspec.msgpack.encode(counters), digest_size=16)
        ranges = ranges_from(piece.start if piece else b"", state_ranges(group, state))

        def steps() -> Iterator[int]:
            for records, size in slices(reading.snapshot, ranges, STEP_RECORDS, STEP_BYTES):
                parts: list[bytes] = []
                for key, value in records:
                    # Slices end at other records on each replica, so a piece is measured record by record.
                    if piece and reading.read_bytes >= piece.size_bytes:
                        reading.following = key
                        break
                    check_state_record(key, value)
                    parts += len(key).to_bytes(4, "big"), key, len(value).to_bytes(4, "big"), value
                    reading.read_bytes += len(key) + len(value)
                # In one call: each with a large value would hand the interpreter's lock back and forth.
                digest.update(b"".join(parts))
                if reading.following:
                    return
                yield size

        if state.size_bytes > BYTES_PER_S:  # for less, the rate is not worth a look at all replicas
            self._measure_node()
        began, bytes_per_s = self._now(), self._pace.bytes_per_s(self._interval_s)
        async for size in self._reads.run(steps()):
            await asyncio.sleep(size / bytes_per_s)
        self._pace.note(reading.read_bytes, self._now() - began)
        return CopyDigest(digest.digest()) if state.is_copy else digest.digest()

    # --- the comparison ---

    async def _compare_pieces(self, replica: Replica) -> Comparison:
        """Compare piece by piece. A replica is the same only if it was in all of them. Raises `NotCompared`."""
        piece = ScrubPiece(b"", max(_size_bytes(replica) // 2, PIECE_BYTES_MIN))
        configuration = replica.configuration
        left_out: dict[Member, Verdict] = {}
        done = expiries = 0
        while expiries < EXPIRIES_MAX:
            reading = await self._ask_piece(replica, piece)
            digest = await self._make_digest(replica.group_id, reading, done)
            if (
                not replica.status.is_leading
                or replica.configuration.members != configuration.members
            ):
                raise NotCompared(
                    f"group {replica.group_id} has another leader or other members now"
                )
            comparison = await self._compare(replica, reading.index, digest, left_out)
            if comparison is None:
                expiries += piece.size_bytes == PIECE_BYTES_MIN
                piece = ScrubPiece(piece.start, max(piece.size_bytes // 2, PIECE_BYTES_MIN))
                continue
            left_out = {
                m: each for m, each in comparison.verdicts.items() if each is not Verdict.SAME
            }
            if not reading.following or any(m.replica_id == replica.replica_id for m in left_out):
                return comparison
            piece = ScrubPiece(reading.following, piece.size_bytes)
            done, expiries = done + reading.read_bytes, 0
        raise NotCompared(str(SnapshotExpired()))

    async def _ask_piece(self, replica: Replica, piece: ScrubPiece) -> _Reading:
        """Let an entry ask all replicas for a piece, and return ours. Raises `NotCompared`."""
        group, leadership = replica.group_id, replica.leadership
        applied: asyncio.Future[_Reading] = asyncio.get_running_loop().create_future()
        if leadership is not None:
            self._next_pieces[group] = piece, applied
            leadership.scrub.ask(piece)
            while not (applied.done() or leadership.is_over):
                await asyncio.wait([applied], timeout=POLL_S)
            self._next_pieces.pop(group, None)
        if not applied.done():
            raise NotCompared(f"group {group} is led elsewhere now")
        return applied.result()

    async def _compare(
        self,
        replica: Replica,
        index: LogIndex,
        own: bytes | NoDigest,
        left_out: Mapping[Member, Verdict],
    ) -> Comparison | None:
        """Compare the digests at one entry, and have the odd ones repaired. None if a snapshot has expired.

        The voters in `left_out` are not asked, and keep their verdicts from an earlier piece.
        """
        voters = [m for m in replica.configuration.members if not m.is_learner]
        # Even without a digest of our own: a replica that is still reading would pass over the next piece.
        digests = await self._collect(replica, index, [m for m in voters if m not in left_out], own)
        if NoDigest.EXPIRED in digests.values():
            return None
        sound = [each for each in digests.values() if isinstance(each, bytes) and each != DAMAGED]
        majority = _right_digest(sound, len(voters))
        extra = {"group": replica.group_id, "index": index}
        verdicts, copies = {}, {}
        for member in voters:
            digest = digests.get(member.replica_id)
            if isinstance(digest, CopyDigest):
                copies[member] = digest
            if member in left_out:
                verdicts[member] = left_out[member]
            elif isinstance(digest, NoDigest):
                verdicts[member] = Verdict.SKIPPED if digest is NoDigest.SKIPPED else Verdict.SILENT
            elif digest == DAMAGED:
                verdicts[member] = Verdict.DAMAGED
            elif majority is None:
                verdicts[member] = Verdict.UNDECIDED
            else:
                verdicts[member] = Verdict.SAME if digest == majority else Verdict.DIFFERS
        comparison = Comparison(index, verdicts, copies)
        if majority is None:
            if len(sound) * 2 > len(voters):
                self.mismatches += 1
                log.error(
                    "replicas differ and no majority agrees: nothing is repaired", extra=extra
                )
            return comparison
        for member, verdict in verdicts.items():
            if verdict is not Verdict.DIFFERS:
                continue
            self.mismatches += 1
            log.error(
                "a replica differs from the majority: it is repaired",
                extra={**extra, "replica": member.replica_id, "node": member.node_id},
            )
            await self._tell(replica, member, index, majority)
        return comparison

    async def _tell(self, replica: Replica, member: Member, index: int, right: bytes) -> None:
        peer = self._peers.find(member.node_id)
        if member.replica_id == replica.replica_id:
            self.repair(replica.group_id, index, right)
        elif peer is not None:
            await self._client.repair(peer, replica.group_id, index, right)

    async def _collect(
        self, replica: Replica, index: LogIndex, voters: Sequence[Member], own: bytes | NoDigest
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
