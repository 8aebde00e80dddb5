"""What must hold of a simulated cluster: after every turn, at moments of rest, and in the end."""

import zlib
from collections.abc import Callable, Iterator
from typing import Any

from msgspec import structs

from catalog.rows import CATALOG_GROUP
from datamodel.items.items import Item, decode_item, item_size
from datamodel.items.key_encoding import (
    ITEMS_PART,
    SIZE_PART,
    collection_size_key,
    encode_entry_key,
    index_of_key,
    part_of,
)
from datamodel.items.stored_items import check_record, open_record, record_size
from proto.wire.messages import Get
from storagenode.engines.engine import DATA, data_range, feed_range
from storagenode.replicas.log_entries import encode_state
from storagenode.replicas.reads.reading import Reads
from storagenode.replicas.replica import Replica
from storagenode.replicas.request_memory import RememberedRequests
from storagenode.replicas.state_ranges import state_ranges
from tests.cluster.linearizability import Operation, find_violation, register_model
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.logs import Logs
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.walks import INDEXES
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.parts import Part
from tests.simulation.patching import Patch

SAMPLE_S = 0.2
STEPS_MAX = 3_000_000
UNCHANGED_LOOKS = 8
AFTER_A_RECOVERY = ("an index has lost changes", "a global index differs", "the disk is damaged")
"""What the product logs as an error after a recovery."""


def model(state: Any, operation: Operation) -> tuple[Any] | None:
    """`register_model`, and writes that return what was there or compare it."""
    argument, result, unknown = operation.argument, operation.result, operation.is_unknown
    match operation.kind:
        case "exchange" | "take":  # PutItem and DeleteItem that return the old value
            return (argument,) if unknown or result == state else None
        case "swap":
            expected, new = argument
            done = state == expected
            if not unknown and result is not done:
                return None
            return (new,) if done else (state,)
    return register_model(state, operation)


class Checker(Part):
    """Watches the storage nodes of a world."""

    def __init__(
        self, world: World, nodes: list[StorageProcess], error_log: ErrorLog, feeds: Feeds
    ) -> None:
        self._world = world
        self._nodes = nodes
        self._error_log = error_log
        self._feeds = feeds
        self._leaders: dict[tuple[int, int], tuple[str, int]] = {}
        # Groups and terms that a lone voter leads, and that were not yet seen on its disk.
        self._unsynced_terms: set[tuple[int, int]] = set()
        self._digests: dict[tuple[int, int], tuple[int, str]] = {}
        # By node, life and group: the index at which its state was last seen, and for how many samples it is there.
        self._looks: dict[tuple[str, int, int], tuple[int, int]] = {}
        # By node and group: what its engine may hold already, although a new life has not applied it yet.
        self._high: dict[tuple[str, int], int] = {}
        self._joint: dict[tuple[str, int, int, int], int] = {}
        self._logs = Logs(world)
        self._is_sampling = True
        world.after_turn = self.after_turn
        world.after(SAMPLE_S, self._sample)

    def patches(self) -> Iterator[Patch]:
        yield Replica, "_perform", self._feeds.watched(Replica._perform)
        yield Reads, "_answer", self.owned(Reads._answer)

    def expect_recovery(self) -> None:
        """Compare replicas only when asked from now on, since a recovery gives old positions out again."""
        self._is_sampling = False
        self._high.clear()
        self._world.after_turn = lambda _: check_log(self._world, self._error_log)

    def after_turn(self, process: Process) -> None:
        if self._error_log.found:
            self._world.violate(*self._error_log.found[0])
        if isinstance(process, StorageProcess) and process.has_raft_turned:
            process.has_raft_turned = False
            if process.is_running:
                for raft in process.product.core.host.groups():
                    self._check_leader(process, raft)
            for group, replica in process.replicas.items():
                self._check_lease(process, group, replica)

    def _check_leader(self, process: StorageProcess, raft: Any) -> None:
        """One incarnation leads a term."""
        group = raft.group
        self._logs.look(process.name, process.life, raft)
        if not raft._core.is_leader:
            return
        key = (group, raft.term)
        life = (process.name, process.life)
        is_unsynced = not raft.guard.other_voters and not raft.journal.is_term_durable
        if key in self._unsynced_terms:
            if is_unsynced and self._leaders[key][0] == process.name:
                # A lone voter is elected before its term is durable, and commits and sends nothing until then. If
                # it dies meanwhile the election leaves no trace, and its next life takes the same term.
                self._leaders[key] = life
            else:
                self._unsynced_terms.remove(key)
        if key not in self._leaders:
            if is_unsynced:
                self._unsynced_terms.add(key)
            self._leaders[key] = life
            self._world.log("LEADER", process.name, f"group {group} term {raft.term}")
            self._world.stats["elections"] += 1
            self._logs.elected(process.name, raft)
        elif self._leaders[key] != life:
            self._world.violate("two-leaders", (key, self._leaders[key], life))

    def _check_lease(self, process: StorageProcess, group: int, replica: Replica) -> None:
        """Leases of two replicas of a partition never overlap, whichever groups give them."""
        if replica.applied_index > self._high.get((process.node_id, group), 0):
            self._high[process.node_id, group] = replica.applied_index
        if _has_lease(replica.status.group):
            for other in self._nodes:
                if other is not process and other.is_running:
                    theirs = other.replicas.get(group)
                    if theirs is not None and _has_lease(theirs.status.group):
                        self._world.violate("leases-overlap", (group, process.name, other.name))

    def owned(self, answer: Callable[..., None]) -> Callable[..., None]:
        """`Reads._answer` that may only be asked for what the replica has, by all that it has applied."""

        def checked(
            reads: Any, link: Any, request: Any, start: bytes, end: bytes, **how: bool
        ) -> None:
            owner = reads._owner
            if isinstance(request, Get):
                is_ours = owner.start <= request.key < owner.end
            else:
                first, behind = max(request.start, start), min(request.end, end)
                is_ours = owner.start <= first and behind <= owner.end
            if not is_ours:
                self._world.violate("not-owned", (owner.group_id, type(request).__name__))
            answer(reads, link, request, start, end, **how)

        return checked

    # states

    def _sample(self) -> None:
        if not self._is_sampling:
            return
        for node in self._nodes:
            if (
                node.is_running
                and not node.product.apply_round._gatherers
                and not node.machine.is_damaged
            ):
                for group, replica in node.replicas.items():
                    self._compare(node, group, replica)
                    self._count_joint(node, replica)
        if self._world.rng.random() < 0.2:
            self._feeds.check()
        self._world.after(SAMPLE_S, self._sample)

    def _count_joint(self, node: StorageProcess, replica: Replica) -> None:
        if count := replica.status.load.joint_transactions:
            at = (node.name, node.life, replica.group_id, replica.replica_id)
            self._world.stats["transactions in one entry"] += count - self._joint.get(at, 0)
            self._joint[at] = count

    def _compare(self, node: StorageProcess, group: int, replica: Replica) -> None:
        """Replicas at the same index hold the same; their counters count it."""
        index = replica.applied_index
        if not replica.status.is_sound or index < self._high.get((node.node_id, group), 0):
            return
        # Where nothing was applied since it was last looked at, a look now and then is enough.
        at = (node.node_id, node.life, group)
        seen, looks = self._looks.get(at, (-1, 0))
        self._looks[at] = (index, looks + 1 if seen == index else 0)
        if seen == index and looks % UNCHANGED_LOOKS:
            return
        self._world.stats["states compared"] += 1
        digest = self.digest(node, replica)
        known = self._digests.setdefault((group, index), (digest, node.name))
        if known[0] != digest:
            self._world.violate("replicas-differ", (group, index, known[1], node.name))

    def digest(self, node: StorageProcess, replica: Replica) -> int:
        engine = node.machine.engine
        assert engine is not None
        count = size = 0
        items: dict[bytes, Item] = {}
        entries: dict[bytes, bytes] = {}
        # (How long requests are remembered is each replica's own affair.)
        state = structs.replace(
            replica.capture().state, requests=RememberedRequests(), is_copy=False
        )
        crc = zlib.crc32(encode_state(state))
        if replica.feed.is_emptied:  # each node deletes the other records when it will
            for key, value in engine.raw(*feed_range(replica.group_id)):
                crc = zlib.crc32(value, zlib.crc32(key, crc))
            return crc
        is_global = bool(index_of_key(replica.start)) and replica.group_id != CATALOG_GROUP
        for key, value in engine.raw(*data_range(replica.start, replica.end)):
            check_record(value, "item")
            if is_global:
                count += 1
                size += record_size(value)
            elif part_of(key, len(DATA)) == ITEMS_PART:
                count += 1
                size += record_size(value)
                item = items[key[len(DATA) :]] = decode_item(open_record(value))
                if record_size(value) != item_size(item):  # updates, indexes and streams rely on it
                    self._world.violate("stored-size", (node.name, record_size(value), item))
            else:
                entries[key[len(DATA) :]] = open_record(value)
            crc = zlib.crc32(value, zlib.crc32(key, crc))
        for start, end in state_ranges(replica.group_id, state)[1:]:
            for key, value in engine.raw(start, end):
                crc = zlib.crc32(value, zlib.crc32(key, crc))
        is_exact = not (replica.is_estimated or replica.group_id in self._world.miscounted_groups)
        if is_exact and (count, size) != (replica.item_count, replica.size_bytes):
            told = (replica.item_count, replica.size_bytes)
            self._world.violate("counters", (node.name, replica.group_id, told, (count, size)))
        if replica.index_sizes:
            self._check_indexes(node, replica, items, entries)
        return crc

    def _check_indexes(
        self,
        node: StorageProcess,
        replica: Replica,
        items: dict[bytes, Item],
        entries: dict[bytes, bytes],
    ) -> None:
        """The local indexes hold an entry for each item that has their key, and nothing else."""
        expected: dict[bytes, Item] = {}
        figures = [0] * len(replica.index_sizes)
        sizes: dict[bytes, int] = {}
        for key, item in items.items():
            collection = collection_size_key(key)
            sizes[collection] = sizes.get(collection, 0) + item_size(item)
            for number, (attribute, whole) in enumerate(INDEXES.values(), 1):
                if attribute in item:
                    entry = {
                        name: value
                        for name, value in item.items()
                        if whole or name in ("pk", "sk", attribute)
                    }
                    expected[encode_entry_key(key, number, item[attribute])] = entry
                    figures[2 * number - 2] += 1
                    figures[2 * number - 1] += item_size(entry)
                    sizes[collection] += item_size(entry)
        found = {k: decode_item(v) for k, v in entries.items() if part_of(k) != SIZE_PART}
        told = {k: int(v) for k, v in entries.items() if part_of(k) == SIZE_PART}
        counted = figures if replica.is_estimated else replica.index_sizes
        if (found, told, counted) != (expected, sizes, figures):
            detail = (node.name, replica.group_id, replica.applied_index)
            self._world.violate("index-differs", (detail, found, expected, told, sizes))

    def differences(self, expected: dict[int, set[str]]) -> str:
        """Why the replicas of these groups (node ids by group) are not all there and equal; empty if they are."""
        for node in self._nodes:
            homed = {group for group, members in expected.items() if node.node_id in members}
            if homed and homed <= node.replicas.keys():
                node.machine.expect_records_only_in(
                    (each.start, each.end) for each in node.replicas.values()
                )
        for group, members in sorted(expected.items()):
            found: dict[tuple[int, int], list[str]] = {}
            for node in self._nodes:
                if node.node_id not in members:
                    continue
                if node.machine.is_damaged:
                    return f"{node.name} is damaged"
                replica = node.replicas.get(group)
                if replica is None or not replica.status.serves:
                    return f"group {group} is not served by {node.name}"
                if replica.is_estimated:
                    return f"group {group} is not recounted on {node.name}"
                if replica.applied_index < self._high.get((node.node_id, group), 0):
                    return f"group {group}: {node.name} is behind its engine"
                state = (replica.applied_index, self.digest(node, replica))
                found.setdefault(state, []).append(node.name)
            there = {name for names in found.values() for name in names}
            if len(found) != 1 or len(there) != len(members):
                return f"group {group}: {found}, members {sorted(members)}"
        return ""


def check_log(world: World, error_log: ErrorLog) -> None:
    """Fail at any logged error that a recovery does not explain."""
    while error_log.found:
        kind, text = error_log.found.pop(0)
        if not any(each in text for each in AFTER_A_RECOVERY):
            world.violate(kind, text)


def _has_lease(log: Any) -> bool:
    """Whether a partition's log would let strong reads be answered by a lease, without any effect."""
    raft = log._leading
    if raft is None:
        return False
    leadership = raft.guard.leadership
    return (
        raft._core.is_leader
        and not raft.is_failed
        and leadership.term == raft._core.term
        and raft._core.commit_index
        <= raft._core.applied_index  # a closing entry may wait for the engine
        and raft._host.now() < leadership.lease_until
    )


def check_histories(world: World, histories: dict[str, list[Operation]]) -> None:
    for key, history in histories.items():
        try:
            found = find_violation(history, model, steps_max=STEPS_MAX)
        except RuntimeError as error:
            world.violate("undecided", (key, str(error)))
        world.stats["histories"] += 1
        if found is not None:
            for operation in sorted(history, key=lambda o: o.invoked):
                world.log("HISTORY", key, operation)
            world.violate("not-linearizable", (key, found))
