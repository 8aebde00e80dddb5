"""Rules of splits switched off, one at a time (`mutations.all_rules`)."""

from contextlib import suppress
from dataclasses import replace
from typing import Any
from unittest import mock

from msgspec import structs

import admin.control.moves.repair
import storagenode.feed.feed_state
import storagenode.replicas.replica
import storagenode.serving.requests
import storagenode.serving.splitting
from admin.control.nodes import NodeRefused, NodeUnreachable, fetch_statuses
from catalog.rows import CATALOG_GROUP
from proto.wire.feed_messages import BACKFILL_DONE, FeedBatch
from proto.wire.messages import Get
from storagenode.node import Node
from storagenode.replicas.capture import Capture
from storagenode.replicas.leading.split import LeaderSplit
from storagenode.replicas.log_entries import PastSplit, ReplicaState, Split
from storagenode.replicas.replica import Replica
from storagenode.replicas.request_memory import RememberedRequests
from storagenode.replicas.splits import PendingChild, Tally, lower_and_upper
from storagenode.serving.requests import REPLICA_REQUESTS
from storagenode.transactions.transaction_state import Transactions, TransactionState
from storagenode.workers.global_indexes.feeder import Target


def _upper_with(**changes: Any) -> Any:
    """The upper part begins without something."""

    def divided(*args: Any) -> Any:
        lower, upper = lower_and_upper(*args)
        return lower, structs.replace(upper, **changes)

    return divided


def _refuse_nobody(self: Replica, split: Split, index: int, now_ms: int) -> None:
    """Reads that wait while the partition is divided are answered from what it was."""
    with (
        mock.patch.object(self._reads, "refuse_waiting"),
        mock.patch.object(self._reads, "refuse_behind"),
    ):
        _DIVIDE_REPLICA(self, split, index, now_ms)


_DIVIDE_REPLICA = Replica._divide


def _get_what_it_had(self: Replica, link: Any, request: Get) -> None:
    """A follower looks for an item in its engine, whoever has the item by now."""
    if request.strong or not self.past_splits:
        self.on_get(link, request)
    else:
        self._reads.read(link, request, self.start, self.past_splits[0].child.end)


def _known_to_who_did_it(replica: Replica, child: int) -> PastSplit | None:
    """A split is forgotten with the leadership that proposed it."""
    return (
        _PAST_SPLIT(replica, child)
        if replica.status.is_leading and replica.splitting.number
        else None
    )


_PAST_SPLIT = storagenode.serving.splitting._past_split


async def _open_as_from_the_beginning(
    self: admin.control.moves.repair.Repair, missing: Any
) -> None:
    """The replica of a child that a node lacks begins with nothing, and votes."""
    partition = missing.partition
    if partition.parents:
        missing = structs.replace(missing, partition=replace(partition, epoch=1))
    await _OPEN(self, missing)


_OPEN = admin.control.moves.repair.Repair._open


def _keep_the_range(self: Replica, capture: Capture) -> None:
    """A replica that was given a state from behind a split goes on with the range that it had."""
    end = b"" if self.status.is_blank else self.end
    _STAND_ON(self, capture)
    self.end = max(self.end, end)


_STAND_ON = Replica.stand_on


def _wait_for_a_timeout(*args: Any) -> PendingChild:
    """Nobody stands for election in a child before others have been silent for long."""
    return replace(PendingChild(*args), campaigns=False)


def _tell_nobody(self: Target) -> tuple[int, list[int]]:
    """An index does not hear of new sources."""
    return -1, []


def _count_at_once(self: LeaderSplit, in_flight: Any) -> bool:
    """What is in the log's pipe is neither in the engine nor counted."""
    quiet, self._quiet = self._quiet, []
    for call in quiet:
        call(True)
    return True


def _propose_as_exact(self: LeaderSplit, make: Any, done: Any, **_: bool) -> None:
    _PROPOSE(self, make, done)


_PROPOSE = LeaderSplit.propose


def _as_if_filled(source: int, after: int, upto: int, after_key: bytes, _: bytes) -> FeedBatch:
    """A child's items count as read by a backfill."""
    return FeedBatch(source, after, upto, after_key, BACKFILL_DONE)


def _lose_intents(self: Transactions, end: bytes) -> TransactionState:
    return structs.replace(_DIVIDE(self, end), prepared=[])


_DIVIDE = Transactions.divide


def _lose_tokens(self: Transactions, end: bytes) -> TransactionState:
    """What was done under tokens of the upper part's items is looked for in vain."""
    state = _DIVIDE(self, end)
    return structs.replace(state, generation=state.generation + 2)


def _leave_shards(before: ReplicaState, *args: Any) -> Any:
    """The lower part's shard goes on, while the upper part's says that it is over."""
    lower, upper = lower_and_upper(before, *args)
    feed = structs.replace(lower.feed, shards=before.feed.shards)
    return structs.replace(lower, feed=feed), upper


async def _close_what_is_unknown(self: admin.control.moves.repair.Repair, *arguments: Any) -> None:
    """Replicas of a group that the catalog does not know are closed, whatever is under way."""
    await _CLOSE(self, *arguments)
    view = self._catalog.view
    for node_id, report in (await fetch_statuses(self._nodes, view.current_nodes())).items():
        for replica in () if isinstance(report, str) else report.replicas:
            group = replica.partition.group
            if group != CATALOG_GROUP and view.group(group) is None:
                with suppress(NodeUnreachable, NodeRefused):
                    await self._nodes.close_replica(view.nodes[node_id], group, replica.replica_id)


_CLOSE = admin.control.moves.repair.Repair._close


SPLIT_MUTATIONS: dict[str, tuple[Any, str, Any]] = {
    "two replicas with the same keys": (Node, "_check_free", lambda self, group, state: None),
    "writes done behind the split": (LeaderSplit, "outside", lambda self, request: None),
    "reads that wait across a split": (Replica, "_divide", _refuse_nobody),
    "followers that read what went": (
        storagenode.serving.requests,
        "REPLICA_REQUESTS",
        REPLICA_REQUESTS | {Get: _get_what_it_had},
    ),
    "writes not counted": (Tally, "take", lambda self, mutations, stored: None),
    "estimates taken for exact": (LeaderSplit, "propose", _propose_as_exact),
    "counted while the log is busy": (LeaderSplit, "may_begin", _count_at_once),
    "indexes not told of children": (Target, "_untold_children", _tell_nobody),
    "children taken for filled": (storagenode.feed.feed_state, "FeedBatch", _as_if_filled),
    "intents lost in a split": (Transactions, "divide", _lose_intents),
    "tokens lost in a split": (Transactions, "divide", _lose_tokens),
    "shards go on behind a split": (
        storagenode.replicas.replica,
        "lower_and_upper",
        _leave_shards,
    ),
    "positions begin anew": (
        storagenode.replicas.replica,
        "lower_and_upper",
        _upper_with(feed_position=0),
    ),
    "requests not remembered by children": (
        storagenode.replicas.replica,
        "lower_and_upper",
        _upper_with(requests=RememberedRequests()),
    ),
    "splits forgotten with their leader": (
        storagenode.serving.splitting,
        "_past_split",
        _known_to_who_did_it,
    ),
    "children opened without a state": (
        admin.control.moves.repair.Repair,
        "_open",
        _open_as_from_the_beginning,
    ),
    "the old range behind a new state": (Replica, "stand_on", _keep_the_range),
    "children that wait for a timeout": (
        storagenode.replicas.replica,
        "PendingChild",
        _wait_for_a_timeout,
    ),
    "children taken for left-overs": (
        admin.control.moves.repair.Repair,
        "_close",
        _close_what_is_unknown,
    ),
}
