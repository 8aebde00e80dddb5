"""The real `Replica` behind a link in memory: no Raft, no sockets, no clock of its own.

`World` is one replica, whose group commits when the test says so. `Partitions` are many replicas that lead and
commit by themselves, for tests of their clients.
"""

import asyncio
import itertools
import random
from collections import deque
from types import SimpleNamespace

import msgspec

from catalog.cluster_version import NEWEST
from catalog.stored_rows import row_key
from datamodel.items.stored_items import record_size
from proto.wire.items import unpack_item
from proto.wire.messages import (
    DELETE,
    PUT,
    UPDATE,
    Action,
    Get,
    Hello,
    Write,
    WrongPartition,
)
from proto.wire.places import Child
from proto.wire.throughput_messages import AskUse, TellUse
from proto.wire.transaction_messages import StepReceived
from raft.group import (
    SENTINEL_INDEX,
    SENTINEL_TERM,
    Configuration,
    GroupId,
    GroupStatus,
    LogIndex,
    Member,
    NodeId,
    Outcome,
    ReplicaId,
    Role,
    Term,
)
from raft.membership import why_not
from runtime.cluster.catalog_view import CatalogView
from storagenode.engines.cold_reads.waits import DiskWaits
from storagenode.engines.engine import data_range
from storagenode.feed.consumers import Consumers
from storagenode.feed.feed_state import FeedState, first_state
from storagenode.network.given_up import GivenUpDisks
from storagenode.network.peers import Peers
from storagenode.network.version_gate import VersionGate
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.context import ReplicaContext
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState, Split
from storagenode.replicas.reads.lagging import LaggingView
from storagenode.replicas.reads.outlets import Outlets
from storagenode.replicas.reads.scans import ScanRunner
from storagenode.replicas.reads.vectors.searches import VectorSearches
from storagenode.replicas.reads.vectors.sharing import VectorSharing
from storagenode.replicas.replica import Replica
from storagenode.replicas.splits import Tally
from storagenode.serving.requests import REPLICA_REQUESTS
from storagenode.throughput.table_shares import TableShares
from storagenode.workers.global_indexes.feeder import IndexFeeder
from storagenode.workers.regions.sender import RegionSender
from storagenode.workers.streams.retention import StreamRetention
from tests.support.memory_engine import MemoryEngine

ABSENT = "attribute_not_exists(pk)"
PRESENT = "attribute_exists(pk)"
ANSWER_S_MAX = 10.0
MEMBERS = Configuration(tuple(Member(ReplicaId(n), NodeId(f"node-{n}")) for n in (1, 2, 3)))


class FakeTimer:
    def __init__(self, at, function):
        self.at, self.function, self.cancelled = at, function, False

    def cancel(self):
        self.cancelled = True


class FakeEnvironment:
    round_trip_s = 0.0

    def __init__(self):
        self.random = random.Random(1)
        self.time = 1000.0
        self.soon = deque()
        self.timers = []

    def now(self):
        return self.time

    def call_soon(self, function):
        self.soon.append(function)

    def call_later(self, delay_s, function):
        timer = FakeTimer(self.time + delay_s, function)
        self.timers.append(timer)
        return timer

    def turn(self):
        """Run what is scheduled for the end of this turn, and what that schedules."""
        while self.soon:
            self.soon.popleft()()

    def advance(self, delay_s):
        self.time += delay_s
        due = [t for t in self.timers if t.at <= self.time and not t.cancelled]
        self.timers = [t for t in self.timers if t.at > self.time and not t.cancelled]
        for timer in due:
            timer.function()
        self.turn()


class FakeLink:
    """A link whose sent messages are a list."""

    age_s = 0.0

    def __init__(self, role="router", node_id=""):
        self.peer = Hello(1, "", role, node_id, "peer", "az1", "127.0.0.1:1", "127.0.0.1:2")
        self.is_up = True
        self.is_congested = False
        self.unsent_bytes = 0
        self.sent = []
        self.closed = None

    def send(self, message):
        self.sent.append(message)

    def send_now(self, message):
        self.send(message)

    def flush(self):
        pass

    def close(self, reason):
        self.closed = reason

    def take(self):
        sent, self.sent = self.sent, []
        return sent


class FakeGroup:
    """Holds proposals until the test commits or loses them."""

    def __init__(self, machine, apply_round):
        self.machine = machine
        # On a node, an `OwnGroup` stands between.
        self.replica = getattr(machine, "_replica", machine)
        self.group_id = self.replica.group_id
        self.round = apply_round
        self.log = []  # (index, term, payload), committed
        self.given = []  # to the machine, all of it
        self.checkpoint_index = SENTINEL_INDEX
        self.index = SENTINEL_INDEX
        self.proposals = deque()
        self.barriers = []
        self.asked = []
        self.term = Term(1)
        self.is_leader = False
        self.in_flight = False
        self.lease = True
        self.payload_bytes_max = 1 << 20
        self.transfers = 0
        self.checkpoints = []
        self.installed = []
        self.wants = True
        self.configuration = MEMBERS
        self.match_index = {}
        self.changes = []

    def give(self, index, term, content):
        """A committed entry, or what a configuration entry says."""
        self.given.append((LogIndex(index), term, content))
        if isinstance(content, Configuration):
            self.machine.configure(LogIndex(index), term, content)
        else:
            self.machine.apply(LogIndex(index), term, content)

    def applied_after(self, index, bytes_max):
        assert index >= self.checkpoint_index
        found = [entry for entry in self.given if entry[0] > index]
        return found[: max(1, bytes_max // 200)]

    @property
    def leader(self):
        return self.replica.status.leader

    @property
    def accepts_proposals(self):
        return self.is_leader and not self.in_flight

    def lead(self):
        self.term = Term(self.term + 1)
        self.machine.role_changed(Role.LEADER, self.term, MEMBERS.members[0])
        self.index += 1
        self.give(self.index, self.term, None)
        self.round.flush()
        self.is_leader = True
        self.machine.leader_ready(self.term)

    def follow(self, leader=2):
        self.is_leader = False
        proposals, self.proposals = self.proposals, deque()
        barriers, self.barriers = self.barriers, []
        self.machine.role_changed(Role.FOLLOWER, self.term, MEMBERS.members[leader - 1])
        for _, on_outcome in proposals:
            on_outcome(Outcome.UNKNOWN, LogIndex(0))
        for on_ready in barriers:
            on_ready(False)
        self.in_flight = False

    def propose(self, payload, on_outcome):
        if not self.accepts_proposals:
            return False
        assert len(payload) <= self.payload_bytes_max
        self.in_flight = True
        self.proposals.append((payload, on_outcome))
        return True

    def synced(self):
        """The fsync ended; nothing is committed yet."""
        self.in_flight = False
        self.machine.on_writable()

    def commit(self, count=None):
        """The oldest proposals (all by default) are committed and applied, in one turn."""
        self.in_flight = False
        done = []
        for _ in range(len(self.proposals) if count is None else count):
            payload, on_outcome = self.proposals.popleft()
            self.index += 1
            self.log.append((LogIndex(self.index), self.term, payload))
            self.give(self.index, self.term, bytes(bytearray(payload)))
            done.append((on_outcome, LogIndex(self.index)))
        for on_outcome, index in done:
            on_outcome(Outcome.COMMITTED, index)
        self.round.send_answers()
        self.round.flush()
        self.machine.on_writable()

    def lease_is_valid(self):
        return self.is_leader and self.lease

    def read_barrier(self, on_ready):
        self.barriers.append(on_ready)

    def ask_commit(self, index):
        self.asked.append(index)

    def pass_barriers(self, confirmed=True):
        barriers, self.barriers = self.barriers, []
        for on_ready in barriers:
            on_ready(confirmed)

    def may_change_configuration(self):
        return not self.changes

    def change_configuration(self, configuration, on_outcome):
        reason = why_not(self.configuration, configuration, ReplicaId(1))
        if reason is not None:
            raise ValueError(reason)
        if not self.accepts_proposals:
            return False
        self.changes.append((configuration, on_outcome))
        return True

    def apply_change(self):
        """The oldest change of members is committed."""
        configuration, on_outcome = self.changes.pop(0)
        self.index += 1
        self.configuration = configuration
        self.give(self.index, self.term, configuration)
        self.round.flush()
        on_outcome(Outcome.COMMITTED, LogIndex(self.index))

    def transfer_leadership(self, to=None):
        self.transfers += 1
        return True

    def checkpoint(self, index, term, state):
        self.checkpoints.append((index, term, state))
        self.checkpoint_index = index

    def wants_snapshot(self, index):
        return self.wants

    def install_snapshot(self, index, term, configuration, state):
        self.installed.append((index, term, configuration, state))
        return True

    def status(self):
        role = Role.LEADER if self.is_leader else Role.FOLLOWER
        index = LogIndex(self.index)
        return GroupStatus(
            self.group_id, ReplicaId(1), role, self.term, self.leader, index, index,
            SENTINEL_INDEX, index, self.configuration, self.match_index, 0,
        )  # fmt: skip


def fresh_state(start=b"a", end=b"z", feed=False):
    return ReplicaState(STATE_VERSION, 300, start, end, 1, feed)


class Recording:
    """Has recorded what a kind of consumer needs, and consumes nothing."""

    def __init__(self, kind):
        self.images = kind.images

    def needs_from(self, replica):
        return None

    def changed(self, replica):
        pass


def recording():
    """A register in which records are made as on a storage node."""
    consumers = Consumers()
    consumers.join(*map(Recording, (IndexFeeder, StreamRetention, RegionSender)))
    return consumers


class Host:
    """What the replicas of one storage node share."""

    def __init__(self, engine=None, collection_size_max=10 << 30, lag_s=0.0, read_threads=None):
        self.environment = FakeEnvironment()
        self.engine = engine or MemoryEngine()
        self.failures = []
        self.round = ApplyRound(self.engine, self.failures.append, self.environment.now)
        self.wall = 1_000_000_000
        self.wanted = []
        self.consumers = recording()
        given_up = GivenUpDisks("alone", MemoryEngine(), None, None)
        peers = Peers("alone", None, (), None, given_up, VersionGate(NEWEST, None, float))
        searches = VectorSearches(
            self.engine, self.round, self.environment.now, asyncio.ensure_future, 1 << 30
        )
        self.context = ReplicaContext(
            self.environment,
            self.engine,
            self.round,
            ScanRunner(self.environment),
            Outlets(self.environment),
            VectorSharing(searches, {}, peers, self.environment),
            lambda: self.wall,
            lambda *args: self.wanted.append(args),
            collection_size_max,
            LaggingView(self.engine, self.environment, lag_s) if lag_s else None,
            consumers=self.consumers,
            disk_waits=DiskWaits(read_threads),
        )
        self.changes = self.context.changes

    def start_replica(self, group_id, state, index=None, term=None):
        """A follower with this state; returns its group, whose `machine` it is."""
        index, term = index or SENTINEL_INDEX, term or SENTINEL_TERM
        replica = Replica(self.context, group_id, ReplicaId(1), state, MEMBERS, index, term)
        group = FakeGroup(replica, self.round)
        group.index = index
        replica.attach(group)
        return group


class Partitions(Host):
    """Leading replicas and the feeder of their global indexes, behind the interface of `ClusterClient`.

    A call returns when it is answered. The replicas' clock jumps ahead while a request waits.

    Attributes:
        replicas: By group. A request for any other group gets `WrongPartition`.
        requests: Everything asked so far.
        leaders: For each request, whether it was meant for the leader.
        weather: Functions from a request's id to an answer that replaces the replica's, oldest first.
            None, in the list or as the result, lets the request pass.
        intercept: A function from a request to such an answer, or to None.
        index_lags: Whether global indexes stay as they are until `catch_up`.
    """

    in_flight = 0
    cluster_id = presumed_id = "harness"

    def __init__(self, **host):
        super().__init__(**host)
        self.replicas = {}
        self.requests = []
        self.leaders = []
        self.weather = []
        self.intercept = lambda request: None
        self.index_lags = False
        self.next_id = itertools.count(1).__next__
        self._view = CatalogView()
        self._shares = TableShares(self.environment.now)
        self._index_batches = deque()
        client = SimpleNamespace(
            view=self._view,
            next_id=self.next_id,
            now=self.environment.now,
            call=lambda request, done, *_, **__: self._index_batches.append((request, done)),
        )
        self.feeder = IndexFeeder(self, self.engine, self.environment, lambda: client)
        self.consumers.join(self.feeder)

    def serve(self, rows, rules=None):
        """Start a replica for each of these partitions. `rules` are those of their table, if it needs a feed."""
        for row in rows:
            self._view.apply(row_key(row), row)
            feed = FeedState() if rules is None else first_state(rules, 0)
            state = ReplicaState(
                STATE_VERSION, row.table_id, row.start, row.end, 1, False, feed=feed
            )
            self.lead(row.group, state)

    def split(self, group, at, child_group):
        """Split a partition by a log entry: the child takes the keys from `at` on, with their intents."""
        parent = self.replicas[group]
        child = Child(child_group, at, parent.end, parent.epoch + 1, [(1, "n1")])
        tally = Tally(at, bool(parent.index_sizes))
        for key, record in self.engine.iterate(*data_range(at, parent.end)):
            tally.count(key[1:], 1, record_size(record))
        split = Split(child, tally.item_count, tally.size_bytes, tally.index_sizes)
        parent.splitting.propose(lambda: split, lambda _: None)
        self._commit()
        (pending,) = parent.take_pending_children(parent.applied_index)
        self.lead(child_group, pending.state)

    def catch_up(self):
        """Bring global indexes up to date."""
        while self._index_batches:
            request, done = self._index_batches.popleft()
            done(self.answers(request)[-1])
            self._commit()

    def answers(self, request):
        """What the partition sends in reply: the final answer, after a `StepReceived` if there is one."""
        replica = self.replicas.get(request.group)
        if replica is None:
            return [WrongPartition(request.id, request.group)]
        link, deadline = FakeLink(), self.environment.time + ANSWER_S_MAX
        if isinstance(request, AskUse | TellUse):
            self._shares.answer(link, replica, request)
        else:
            REPLICA_REQUESTS[type(request)](replica, link, request)
        self._commit()
        while not link.sent or isinstance(link.sent[-1], StepReceived):
            assert self.environment.time < deadline, f"no answer to {request}"
            self.environment.advance(0.01)
            self._commit()
        return link.sent

    def lead(self, group_id, state):
        """Start a leader with this state."""
        group = self.start_replica(group_id, state)
        group.payload_bytes_max = (8 << 20) - 2  # as on a storage node
        self.replicas[group_id] = group.machine
        group.lead()

    def _commit(self):
        self.environment.turn()
        for replica in self.replicas.values():
            while replica.status.group.proposals:
                replica.status.group.commit()
                self.environment.turn()
        assert not self.failures

    # --- the interface of `ClusterClient` ---

    def call(self, request, on_answer, deadline, leader=True, timeline=None):
        self.requests.append(request)
        self.leaders.append(leader)
        make = self.weather.pop(0) if self.weather else None
        instead = self.intercept(request) if make is None else make(request.id)
        answers = self.answers(request) if instead is None else [instead]
        if not self.index_lags:
            self.catch_up()
        for answer in answers:
            on_answer(answer)

    def route(self, group):
        """No leader is known, so transactions go the way with intents."""

    def call_later(self, delay_s, function):
        """At once: nothing else is going on."""
        function()

    def next_request_id(self):
        return b"harness:" + self.next_id().to_bytes(8, "big")


class World(Host):
    """One replica, of group 7, and a link to it."""

    def __init__(self, *, feed=False, state=None, index=None, term=None, local_indexes=(), **host):
        super().__init__(**host)
        self.local_indexes = list(local_indexes)
        self.group = self.start_replica(GroupId(7), state or fresh_state(feed=feed), index, term)
        self.replica = self.group.machine
        self.link = FakeLink()
        self._ids = itertools.count(1)

    def lead(self):
        self.group.lead()
        return self

    def write(self, *actions, request_id=None, timeout_ms=0, link=None):
        number = next(self._ids)
        name = request_id or number.to_bytes(16, "big")
        self.replica.on_write(
            link or self.link,
            Write(number, 7, name, list(actions), timeout_ms, self.local_indexes),
        )
        return number

    def written(self, *actions, **kwargs):
        """Write, commit, and return the answer."""
        self.write(*actions, **kwargs)
        self.environment.turn()
        self.group.commit()
        (answer,) = self.link.take()
        return answer

    def next_id(self):
        return next(self._ids)


def item(key, **attributes):
    return {"pk": {"S": key}, **attributes}


def body(value):
    return msgspec.json.encode(value)


def put(key, condition=None, values=None, size=10, returns=0, **attributes):
    return Action(
        PUT,
        key.encode(),
        body(item(key, **attributes)),
        size,
        condition,
        values=None if values is None else body(values),
        returns=returns,
    )


def delete(key, **kwargs):
    return Action(DELETE, key.encode(), body(item(key)), **kwargs)


def update(key, text, values, **kwargs):
    return Action(UPDATE, key.encode(), body(item(key)), update=text, values=body(values), **kwargs)


def get(world, key, strong=True, after=0):
    number = world.next_id()
    world.replica.on_get(world.link, Get(number, 7, key.encode(), strong, after=after))
    return number


def read(world, key, strong=True):
    get(world, key, strong)
    (answer,) = world.link.take()
    return None if answer.value is None else msgspec.json.decode(unpack_item(answer.value)[0])
