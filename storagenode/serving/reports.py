"""A node's reports of its replicas to the control plane: all of them, or those changed since an earlier answer.

Each change of a replica gets the next number, and an answer says up to which number it goes. Some figures change
without a notification: rates fade, followers catch up, transactions age. A replica that shows any of that counts as
changed again as soon as it is reported, until it is found idle.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice, takewhile
from typing import Final

from datamodel.items.key_encoding import hashed_part
from proto import control_pb2
from proto.wire.messages import Hello
from raft.group import Configuration, GroupId, GroupStatus, Member, NodeId, ReplicaId
from runtime.time_slice import TimeSlice
from storagenode.node import Node
from storagenode.replicas.load import hot_keys
from storagenode.replicas.replica import Replica

RETOLD: Final = 2
"""How many of the longest unreported replicas each partial answer includes regardless. Thus even what changes
without a notification (where a log begins, say) is known in the end.
"""
SHARED_LAG_ENTRIES: Final = 16
"""The lag, in entries, that is ignored in a shared group. There a follower's lag is the group's, so busy neighbours
make an idle partition seem to lag. It is far below what the control plane minds.
"""
CLOSED_MAX: Final = 10_000
"""Maximum closed replicas that are remembered. Beyond it all are forgotten, and the next answers are complete."""


class Reports:
    """Answers `NodeStatus`."""

    def __init__(
        self,
        node: Node,
        own: Callable[[], Hello],
        life: bytes,
        disk_report: Callable[[], control_pb2.NodeStatusResponse] = control_pb2.NodeStatusResponse,
        awaits_vectors: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create the reports of one node.

        Args:
            node: The node whose replicas are reported.
            own: How the node presents itself.
            life: A random id, so that numbers of an earlier process are not taken for ours.
            disk_report: The fields of a status that describe the disk's space.
            awaits_vectors: Whether the node has started, and is still loading vectors.
        """
        self._awaits_vectors = awaits_vectors
        self._disk_report = disk_report
        self._node = node
        self._own = own
        self._life = life
        self._read_changes = node.changes.reader()
        self._number = 0
        self._oldest_answered = 0
        # The number of each group's last change, in the order of these numbers.
        self._open: dict[GroupId, int] = {}
        self._closed: dict[GroupId, int] = {}
        self._places: dict[NodeId, tuple[str, str] | None] = {}
        self._leading: set[GroupId] = set()
        self._highest_group = max(node.closed_groups(), default=0)
        self._take_changes(node.replicas)

    async def answer(
        self, request: control_pb2.NodeStatusRequest
    ) -> control_pb2.NodeStatusResponse:
        """The replicas that are asked for. Other work goes on between slices of a long answer."""
        own, replicas, time_slice = self._own(), self._node.replicas, TimeSlice(self._node.now)
        self._take_changes(sorted(self._read_changes()))
        if any(self._place_now(node_id) != place for node_id, place in self._places.items()):
            self._places.clear()
            self._tell_all_anew()  # addresses are part of every replica's status
        answer = control_pb2.NodeStatusResponse(
            node_id=own.node_id,
            name=own.name,
            az=own.az,
            cluster_id=own.cluster_id,
            busy=self._node.groups.grouping.busy,
            leading=len(self._leading),
            highest_group=self._highest_group,
            vector_bytes_max=self._node.vectors.searches.memory.bytes_max,
            refuses_searches=self._node.vectors.is_refusing,
            awaits_vectors=self._awaits_vectors(),
        )
        answer.MergeFrom(self._disk_report())
        groups = sorted(set(map(GroupId, request.groups))) or self._choose(request, answer)
        for group in groups:
            await time_slice.give_way()
            if (replica := replicas.get(group)) is not None:
                answer.replicas.append(self._status(replica, request.hot_keys))
        return answer

    def _choose(
        self, request: control_pb2.NodeStatusRequest, answer: control_pb2.NodeStatusResponse
    ) -> list[GroupId]:
        """Return the groups to report, and note in `answer` how far it goes and what was closed."""
        since = request.since.number
        answer.is_partial = request.since.life == self._life and since >= self._oldest_answered
        if answer.is_partial:
            self._take_changes(list(islice(self._open, RETOLD)))
            answer.closed.extend(_newer(self._closed, since))
        answer.upto.life, answer.upto.number = self._life, self._number
        return _newer(self._open, since) if answer.is_partial else list(self._node.replicas)

    def _take_changes(self, groups: Iterable[GroupId]) -> None:
        for group in groups:
            self._number += 1
            self._highest_group = max(self._highest_group, group)
            self._open.pop(group, None)
            self._closed.pop(group, None)
            replica = self._node.replicas.get(group)
            (self._closed if replica is None else self._open)[group] = self._number
            if replica is not None and replica.status.is_leading:
                self._leading.add(group)
            else:
                self._leading.discard(group)
        if len(self._closed) > CLOSED_MAX:
            self._tell_all_anew()

    def _tell_all_anew(self) -> None:
        self._closed.clear()
        self._number += 1
        self._oldest_answered = self._number

    def _wake(self, group: GroupId) -> float:
        self._take_changes([group])
        return self._node.now()

    # --- one replica ---

    def _status(self, replica: Replica, hottest: int) -> control_pb2.ReplicaStatus:
        status = replica.status.group.status()
        leader = replica.status.leader
        load = replica.status.load
        read_units_s, write_units_s = load.rates(self._node.now())
        shared_group = self._node.groups.shared_group_of(replica.group_id)
        if load.is_idle and _is_settled(replica, status, SHARED_LAG_ENTRIES if shared_group else 0):
            load.rest(partial(self._wake, replica.group_id))
        else:
            self._take_changes([replica.group_id])
        answer = control_pb2.ReplicaStatus(
            partition=control_pb2.Partition(
                group=replica.group_id,
                table_id=replica.table_id,
                start=replica.start,
                end=replica.end,
                epoch=replica.epoch,
                replicas=self._addresses(replica.configuration),
            ),
            replica_id=replica.replica_id,
            role=replica.role.value,
            term=status.term,
            commit_index=status.commit_index,
            applied_index=replica.applied_index,
            first_index=status.first_index,
            last_index=status.last_index,
            leader_node_id="" if leader is None else leader.node_id,
            item_count=replica.item_count,
            size_bytes=replica.size_bytes,
            match_index={int(key): int(index) for key, index in status.match_index.items()},
            members=[
                control_pb2.Replica(
                    replica_id=member.replica_id,
                    node_id=member.node_id,
                    is_learner=member.is_learner,
                )
                for member in status.configuration.members
            ],
            open_transactions=replica.deciding.open if replica.status.is_leading else 0,
            oldest_transaction_ms=int(replica.deciding.oldest_s * 1000)
            if replica.status.is_leading
            else 0,
            read_units_s=read_units_s,
            write_units_s=write_units_s,
            refused_reads_s=load.refused_s[0],
            refused_writes_s=load.refused_s[1],
            shared_group=shared_group,
        )
        if hottest:
            answer.hot_keys.extend(_hot_keys(replica, hottest, by_partition_key=False))
            answer.hot_partition_keys.extend(_hot_keys(replica, hottest, by_partition_key=True))
        return answer

    def _addresses(self, configuration: Configuration) -> list[control_pb2.Replica]:
        found = []
        for member in configuration.members:
            if member.node_id not in self._places:
                self._places[member.node_id] = self._place_now(member.node_id)
            place = self._places[member.node_id]
            if place is not None:
                found.append(
                    control_pb2.Replica(
                        replica_id=member.replica_id,
                        node_id=member.node_id,
                        address=place[0],
                        az=place[1],
                    )
                )
        return found

    def _place_now(self, node_id: NodeId) -> tuple[str, str] | None:
        """Address and zone of a node; None if they are not known."""
        found = self._node.addresses([Member(ReplicaId(0), node_id)])
        return (found[0].address, found[0].az) if found else None


def open_transactions(
    replica: Replica, *, with_keys: bool
) -> Iterator[control_pb2.OpenTransaction]:
    """Yield the intents and the decisions that a replica has applied."""
    make = partial(control_pb2.OpenTransaction, group=replica.group_id)
    for intent in replica.transactions.prepared.values():
        keys = [action.key for action in intent.actions if with_keys]
        yield make(id=intent.transaction, anchor=intent.primary, keys=keys)
    for decision in replica.transactions.decided.values():
        keys = [key for each in decision.participants if with_keys for key in each.keys]
        yield make(id=decision.transaction, anchor=decision.primary, is_decision=True, keys=keys)


def _newer(numbers: dict[GroupId, int], since: int) -> list[GroupId]:
    return list(takewhile(lambda group: numbers[group] > since, reversed(numbers)))


def _is_settled(replica: Replica, status: GroupStatus, lag: int) -> bool:
    """Whether the replica has a leader, has applied its whole log, and no follower lags more than `lag`."""
    return (
        replica.status.is_sound
        and replica.status.leader is not None
        and not replica.transactions
        and replica.applied_index == status.last_index
        and all(index + lag >= status.last_index for index in status.match_index.values())
    )


def _hot_keys(replica: Replica, most: int, *, by_partition_key: bool) -> list[control_pb2.HotKey]:
    load = replica.status.load
    found = hot_keys(
        load.weighted, replica.start, replica.end, most, by_partition_key=by_partition_key
    )
    if by_partition_key:
        # Any key stands for its partition key, so one with a name is preferred.
        named = {hashed_part(key): key for key, _ in load.named}
        found = [(named.get(hashed_part(key), key), share) for key, share in found]
    told = dict(load.named)
    return [
        control_pb2.HotKey(key=key, share=share, attributes=told.get(key)) for key, share in found
    ]
