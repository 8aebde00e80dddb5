"""Rules of the product switched off, one at a time. `harms` says what each must cause, and where."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any
from unittest import mock
from unittest.mock import ANY

import msgspec

import datamodel.items.stored_items
import runtime.cluster.client
import storagenode.joining.registration
from proto.wire.messages import Value, Written
from raft.journal import GroupJournal
from raft.node_log import NodeLog
from raft.replica import Replica as RaftReplica
from storagenode.repair.scrubbing import Scrubber
from storagenode.replicas.indexing import Indexing
from storagenode.replicas.leading.pending_writes import PendingWrite
from storagenode.replicas.leading.unlogged import UnloggedAnswers
from storagenode.replicas.reads.reading import Reads
from storagenode.replicas.replica import Replica
from storagenode.replicas.request_memory import RequestMemory
from tests.simulation.clusters.disk import LogFiles, Machine
from tests.simulation.clusters.mutations import harms
from tests.simulation.clusters.mutations.feeds import FEED_MUTATIONS
from tests.simulation.clusters.mutations.splits import SPLIT_MUTATIONS
from tests.simulation.clusters.mutations.transactions import TRANSACTION_MUTATIONS


def _acknowledge_before_sync(
    self: LogFiles, data: bytes, on_durable: Callable[[], None], receipt: bytes
) -> None:
    """Written, and called durable at once: what a disk that lies does."""
    self._files[self._open].data += data + receipt
    self._process.post(on_durable)


def _expire_by_wall_clock(self: RequestMemory, now: int) -> None:
    newest = self._runs[-1][0] if self._runs else 0
    while self._runs and self._runs[0][0] < newest - 10_000_000:
        self._since.popleft()
        for _ in range(self._runs.popleft()[1]):
            self._results.pop(self._ids.popleft())


def _no_memory(self: RequestMemory, request_id: bytes) -> None:
    return None


def _lead_and_do_again(self: Replica, term: Any) -> None:
    """Writes that came before a leader was ready are taken for new ones."""
    with mock.patch.object(RequestMemory, "get", _no_memory):
        _LEADER_READY(self, term)


_LEADER_READY = Replica.leader_ready


def _refuse_at_once(self: UnloggedAnswers, pending: Any, effect: Any, depends_on: int) -> None:
    """Answer from what is proposed, before it is certain and without leadership confirmed."""
    self._proposals, proposals = {}, self._proposals
    with mock.patch.object(self, "_confirm", lambda finish: finish(True)):
        _ANSWER_UNLOGGED(self, pending, effect, depends_on)
    self._proposals = proposals


_ANSWER_UNLOGGED = UnloggedAnswers.answer


def _recover_unsynced(recover: Any) -> Any:
    """Recovery that believes what it reads without making the last segment durable."""

    def recover_log(self: NodeLog) -> None:
        rewrite_tail = self._storage.rewrite_tail

        def cut(segment: int, offset: int, data: bytes) -> None:
            if self._storage.read(segment)[offset + len(data) :].strip(b"\0"):
                rewrite_tail(segment, offset, data)

        with mock.patch.object(self._storage, "rewrite_tail", cut):
            recover(self)

    return recover_log


def _weigh_only_what_is_done(self: PendingWrite, effect: Any) -> Any:
    """What is refused leaves no trace, however often it was sent."""
    self.is_repeated = False
    return _WEIGH(self, effect)


_WEIGH = PendingWrite.weigh


def _acknowledge_on_full_disk(
    self: LogFiles, life: int, on_durable: Callable[[], None], receipt: bytes
) -> None:
    """The error of a write that found no space is not looked at."""
    if self._process.life == life and self._machine.is_full:
        self.in_flight = None
        self._process.post(on_durable)
    else:
        _SYNCED(self, life, on_durable, receipt)


_SYNCED = LogFiles._synced


def _unpack_any_checksum(record, offset):
    is_checksum = offset == datamodel.items.stored_items._CHECKSUM_OFFSET
    return (ANY if is_checksum else int.from_bytes(record[offset : offset + 4], "big"),)


def _wipe_but_for_identity(self: Machine) -> None:
    """An empty disk passes for the one that it replaces."""
    identity = self.identity
    _WIPE(self)
    if identity is not None:
        self.identity = msgspec.structs.replace(identity, cluster_id="")


_WIPE = Machine.wipe


def _keep_entries(self: Indexing) -> list[Any]:
    """What is not in an index any more stays there."""
    return [mutation for mutation in _MUTATIONS(self) if mutation[1] is not None]


_MUTATIONS = Indexing.mutations


def _forget_what_came_meanwhile(self: Replica) -> bool:
    """An installed snapshot is all there is."""
    self.status.is_installing = False
    return True


def _as_the_clock_says(row: Any, *, started_ms: int = 0, **changes: Any) -> Any:
    return replace(row, **changes)


MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "the catalog is not looked for again": (
        runtime.cluster.client.ClusterClient,
        "rediscover",
        lambda _: None,
    ),
    "ack before fsync": (LogFiles, "append", _acknowledge_before_sync),
    "no memory of requests": (RequestMemory, "get", _no_memory),
    "a forgotten request is taken for a new one": (
        RequestMemory,
        "may_have_forgotten",
        lambda *_: False,
    ),
    "memory by wall clock": (RequestMemory, "expire", _expire_by_wall_clock),
    "queued retries done again": (Replica, "leader_ready", _lead_and_do_again),
    "refusals before they are certain": (UnloggedAnswers, "answer", _refuse_at_once),
    "a lease without end": (RaftReplica, "lease_is_valid", lambda self: self._core.is_leader),
    "unsynced tail believed": (NodeLog, "recover", _recover_unsynced(NodeLog.recover)),
    "refusals not remembered": (PendingWrite, "weigh", _weigh_only_what_is_done),
    "full disk acknowledged": (LogFiles, "_synced", _acknowledge_on_full_disk),
    "damaged log taken for torn": (NodeLog, "_check_tail", staticmethod(lambda *_, **__: None)),
    "items without a checksum": (
        datamodel.items.stored_items,
        "_unpack_u32",
        _unpack_any_checksum,
    ),
    "wiped disk taken for the old one": (Machine, "wipe", _wipe_but_for_identity),
    "difference found and left": (Scrubber, "repair", lambda self, *_: False),
    "entries stay in indexes": (Indexing, "mutations", _keep_entries),
    "nothing behind a snapshot": (Replica, "catch_up", _forget_what_came_meanwhile),
    "newest disk by its clock": (storagenode.joining.registration, "replace", _as_the_clock_says),
    "writes forgotten by their router": (runtime.cluster.client, "POSITIONED", frozenset({Value})),
    "reads forgotten by their router": (runtime.cluster.client, "POSITIONED", frozenset({Written})),
    "eventual reads of whatever is there": (Reads, "_wait", Reads._answer),
    "commit known late after a start": (GroupJournal, "learn_commit", lambda self, *_: True),
    **FEED_MUTATIONS,
    **SPLIT_MUTATIONS,
    **TRANSACTION_MUTATIONS,
}
HARMS = harms.HARMS
