"""A storage node's part in `quorate recover`: its replicas go on without the majority that they have lost.

The command decides which replicas those are (`cli.recovery`). Nothing here is safe while the lost disks can still
reach this node, so it is refused until some are given up.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec.structs import replace

from datamodel.errors import Corruption
from datamodel.items.stored_items import LockedRecord, check_record, pack_record, record_size
from proto.wire.feed_messages import NO_FENCE, Fence
from raft.group import Group, GroupId, Host, Member, NodeId
from runtime.process.waiting import until
from runtime.time_slice import TimeSlice
from storagenode.engines.engine import (
    DATA,
    REMOVING,
    RESTARTING,
    Engine,
    Mutation,
    data_range,
    feed_position,
    feed_range,
    group_key,
)
from storagenode.groups import restarts
from storagenode.network.given_up import GivenUpDisks
from storagenode.node import Node
from storagenode.replicas.checkpoints import Checkpoints
from storagenode.replicas.log_entries import ItemMutation, ReplicaState, encode_state
from storagenode.replicas.replica import Replica
from storagenode.replicas.splits import Tally
from storagenode.transactions.transaction_state import Transactions, after_loss

log = logging.getLogger(__name__)

CUT_OFF: Final = 1 << 60
"""Added to a group's number, this names the removal of a range that its replica gives up. It is above any real
group's number, so the record is not mistaken for the removal of a whole replica."""


class NotRecoverable(Exception):
    """A replica cannot go on as asked; the message says why."""


@dataclass(frozen=True, slots=True)
class Survivor:
    """A replica that is to be the only member of its group.

    Attributes:
        group: Its group.
        replica_id: Its id.
        end: First keyspace key after the range that it keeps.
        items: What is written with the restart.
        fence: What it refuses from its restart on, whatever rules it has missed.
        fence_version: Only rules of a higher version lift that fence.
    """

    group: GroupId
    replica_id: int
    end: bytes
    items: Sequence[ItemMutation] = ()
    fence: Fence = NO_FENCE
    fence_version: int = 0


class Recovery:
    """The steps of `quorate recover` on one node. Each can be repeated, and one runs at a time."""

    def __init__(
        self,
        node: Node,
        node_id: str,
        engine: Engine,
        host: Host,
        checkpoints: Checkpoints,
        given_up: GivenUpDisks,
        wall_micros: Callable[[], int],
        hold_deletions: Callable[[], None],
    ) -> None:
        self._node = node
        self._node_id = NodeId(node_id)
        self._engine = engine
        self._host = host
        self._checkpoints = checkpoints
        self._given_up = given_up
        self._wall_micros = wall_micros
        self._hold_deletions = hold_deletions
        self._lock = asyncio.Lock()

    async def settled(self) -> None:
        """Return when no step runs, every complete copy is installed, and every applied split has its child.

        Raises:
            TimeoutError: That has taken too long.
        """
        async with self._lock:
            await until(lambda: not self._node.copies.is_finishing)
            await until(lambda: not any(r.pending_children for r in self._node.replicas.values()))

    async def give_up(self, node_ids: Collection[str]) -> None:
        """Give up disks, and drop the shared groups that have lost a majority and all their partitions."""
        if self._node_id in node_ids:
            raise NotRecoverable("a node cannot give up its own disk")
        async with self._lock:
            self._hold_deletions()
            self._given_up.add(node_ids)
            # The next survey shows the operator all decisions that may list a lost intent, so no more may follow.
            self._node.distrust_intents()
            # A partition that has left a shared group needs that group's log until its next checkpoint.
            # The checkpoint also syncs the engine's note of these disks.
            await self._checkpoints.take()
            await self._node.durable()
            await self._node.groups.drop_shared(self._given_up.node_ids)

    async def commit_logs(self, groups: Collection[int]) -> None:
        """Apply everything that the logs have of these partitions: the lost majority may have acknowledged it.

        Raises:
            NotRecoverable: No disk was given up.
            TimeoutError: The entries were not applied in time.
        """
        self._check_given_up()

        def commit_all() -> bool:
            # An entry can take a partition into another group, which then has more of its log.
            logs = self._node.groups.logs
            is_applied = not any(logs[group].is_replaying for group in groups if group in logs)
            for raft in self._rafts_of(groups):
                status = raft.status()
                if status.applied_index < status.last_index:
                    is_applied &= not raft.learn_commit(status.last_index, status.last_term)
            return is_applied

        async with self._lock:
            await until(commit_all)

    def _rafts_of(self, groups: Collection[int]) -> list[Group]:
        """Return the Raft groups that replicate these partitions and no others."""
        held = self._node.groups
        logs = [held.logs[group] for group in groups if group in held.logs]
        owns = [each.own for each in logs if not each.replica.status.fault]
        rafts: list[Group] = [own.raft for own in owns if own is not None]
        for shared in held.shared.values():
            # A partition that has kept a majority may have gone on with other entries than those here.
            partitions = {group for group, each in shared.partitions.items() if shared.has(each)}
            if shared.has_lost_majority(self._given_up.node_ids) and partitions <= set(groups):
                rafts.append(shared.raft)
        return rafts

    async def restart(self, survivors: Sequence[Survivor]) -> None:
        """Make each replica the only member of its group; return when that is durable. Never cancel this.

        Raises:
            NotRecoverable: A replica is not here, or has no usable state. None was restarted.
            TimeoutError: A replica stayed busy with a snapshot or a split. None was restarted.
        """
        self._check_given_up()
        async with self._lock:
            await until(lambda: not any(map(_is_busy, map(self._replica, survivors))))
            replicas = [self._replica(each) for each in survivors]
            if any(map(_is_busy, replicas)):
                raise NotRecoverable("a replica has become busy again")
            for replica in replicas:
                replica.begin_install()
                replica.stop()
            pairs = list(zip(replicas, survivors, strict=True))
            prepared = [(replica, *await self._prepare(replica, each)) for replica, each in pairs]
            # What the restarts describe must be durable before they are. Each batch then commits the engine to
            # its restart: after a crash, the node finds the `RESTARTING` record and carries it out.
            await self._engine.drain()
            await asyncio.to_thread(self._engine.make_durable)
            for replica, _, mutations in prepared:
                if self._node.is_open(replica):
                    self._engine.write(mutations)
            await asyncio.to_thread(self._engine.make_durable)
            self._hold_deletions()  # the lost writes may have renewed what now looks expired
            for (replica, restart, _), survivor in zip(prepared, survivors, strict=True):
                if self._node.is_open(replica):
                    self._reopen(replica, restart, survivor.end)
            await self._node.durable()
            # The new Raft logs are durable now, so the records have served their purpose.
            self._engine.write([(group_key(RESTARTING, each.group), None) for each in survivors])

    def _check_given_up(self) -> None:
        if not self._given_up.node_ids:
            raise NotRecoverable("no disk was given up")

    def _replica(self, survivor: Survivor) -> Replica:
        replica = self._node.replicas.get(survivor.group)
        if replica is None or replica.replica_id != survivor.replica_id:
            raise NotRecoverable(f"replica {survivor.replica_id} of group {survivor.group} is gone")
        if not replica.status.has_state or replica.status.is_stopping:
            raise NotRecoverable(f"the replica of group {survivor.group} has no usable state")
        if not replica.start < survivor.end <= replica.end:
            raise NotRecoverable(f"the replica of group {survivor.group} has another range")
        if survivor.items and not replica.records_all:
            raise NotRecoverable("only the catalog takes items with its restart")
        return replica

    async def _prepare(
        self, replica: Replica, survivor: Survivor
    ) -> tuple[restarts.Restart, list[Mutation]]:
        """Return the restart of a stopped replica, and the batch with which the engine commits to it."""
        group, capture = replica.group_id, replica.capture()
        state, mutations = capture.state, list[Mutation]()
        if survivor.end < state.end:
            cut_off = msgspec.msgpack.encode((survivor.end, state.end))
            mutations.append((group_key(REMOVING, GroupId(CUT_OFF + group)), cut_off))
        if survivor.end < state.end or capture.index < replica.engine_held.index:
            state = await self._as_stored(group, state, survivor.end)
        now_us = self._wall_micros()
        state = replace(state, transactions=after_loss(state.transactions, state.timestamp, now_us))
        state, records = restarts.with_new_history(group, state, now_us // 1000)
        if state.feed_enabled:
            with closing(self._engine.sizes(*feed_range(group))) as old_records:
                mutations += [(key, None) for key, size in old_records if size is not None]
        state = _with_fence(state, survivor)
        state, items = self._with_items(state, survivor.items, capture.index)
        member = Member(replica.replica_id, self._node_id)
        restart = restarts.restart_after(capture.index, capture.term, member, encode_state(state))
        return restart, [*mutations, *records, *items, *restarts.noted(group, restart)]

    async def _as_stored(self, group: GroupId, state: ReplicaState, end: bytes) -> ReplicaState:
        """Return the state that fits what the engine has up to `end`.

        The engine is ahead of the state if the replica was still to fetch the entries that led there.
        """
        tally = Tally(state.start, has_parts=bool(state.index_sizes))
        is_estimated, time_slice = state.is_estimated, TimeSlice(asyncio.get_running_loop().time)
        with closing(self._engine.sizes(*data_range(state.start, end))) as lengths:
            for key, length in lengths:
                if length is not None:
                    try:
                        size = _size_of(self._engine.get(key) or b"")
                    except (Corruption, LockedRecord):
                        # The item cannot be decrypted now. The leader counts again when it can.
                        size, is_estimated = length, True
                    tally.count(key[len(DATA) :], 1, size)
                await time_slice.give_way()
        with closing(self._engine.sizes(*feed_range(group))) as feed_records:
            oldest = next((feed_position(key) for key, length in feed_records if length), None)
        trimmed = state.feed_position if oldest is None else min(oldest - 1, state.feed_position)
        feed = replace(state.feed, trimmed=max(trimmed, state.feed.trimmed))
        if feed.rules is not None and feed.rules.expiry_attribute is not None:
            feed = replace(feed, expiry_generation=feed.expiry_generation + 1, expiry_prepared=b"")
        transactions = Transactions(state.transactions)
        transactions.divide(end)
        return replace(
            state,
            end=end,
            item_count=tally.item_count,
            size_bytes=tally.size_bytes,
            index_sizes=[
                *tally.index_sizes,
                *[0] * len(state.index_sizes[len(tally.index_sizes) :]),
            ],
            feed=feed,
            transactions=transactions.state(),
            is_estimated=is_estimated,
        )

    def _with_items(
        self, state: ReplicaState, items: Sequence[ItemMutation], index: int
    ) -> tuple[ReplicaState, list[Mutation]]:
        """Return the state's new counts, and the mutations that write or delete these rows of the catalog."""
        count, size_bytes = state.item_count, state.size_bytes
        mutations: list[Mutation] = []
        for key, body, size in items:
            old = self._engine.get(DATA + key)
            count += (body is not None) - (old is not None)
            size_bytes += size - (0 if old is None else _size_of(old))
            record = None if body is None else pack_record(body, size, state.timestamp, index)
            mutations.append((DATA + key, record))
        return replace(state, item_count=count, size_bytes=size_bytes), mutations

    def _reopen(self, replica: Replica, restart: restarts.Restart, end: bytes) -> None:
        group = replica.group_id
        self._node.reopen_replica(replica, lambda: restarts.begin(self._host, group, restart))
        if end < replica.end:
            self._node.remove_data(GroupId(CUT_OFF + group), end, replica.end)
        extra = {"group": group, "replica": replica.replica_id, "index": replica.applied_index}
        log.warning(
            "`quorate recover` has restarted a group with this replica as its only member",
            extra=extra,
        )


def _with_fence(state: ReplicaState, survivor: Survivor) -> ReplicaState:
    """Return a state with the survivor's fence. A router may reach the restarted group before any admin does."""
    rules = state.feed.rules
    if rules is None or not survivor.fence:
        return state
    # Probe: a recovered partition restarts behind a fence.
    fence, version = max(rules.fence, survivor.fence), max(rules.version, survivor.fence_version)
    fenced = replace(rules, fence=fence, version=version)
    return replace(state, feed=replace(state.feed, rules=fenced))


def _is_busy(replica: Replica) -> bool:
    return replica.status.is_installing or bool(replica.pending_children)


def _size_of(record: bytes) -> int:
    """Return an item's size; 0 for a damaged one, which the first reader reports."""
    try:
        check_record(record, "item")
    except Corruption:
        return 0
    return record_size(record)
