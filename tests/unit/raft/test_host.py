"""Three hosts on a real loop with real log files: elect, replicate, restart."""

import asyncio
import random
import shutil

import pytest

from raft.files import FileLogStorage
from raft.group import (
    Configuration,
    GroupId,
    Member,
    NodeId,
    Outcome,
    ReplicaId,
    Settings,
)
from raft.host import MultiRaftHost
from raft.node_log import Corruption
from runtime.time_slice import SLICE_S, TimeSlice
from tests.support.stalls import without_stalls
from tests.support.waiting import until

NODES = [NodeId("a"), NodeId("b"), NodeId("c")]
SETTINGS = Settings(heartbeat_s=0.05, election_min_s=0.2, election_max_s=0.4)
GROUP = GroupId(7)
CONFIGURATION = Configuration(tuple(Member(ReplicaId(i + 1), node) for i, node in enumerate(NODES)))


class LoopEnvironment:
    def __init__(self, loop):
        self._loop = loop
        self.random = random.Random(1)

    def now(self):
        return self._loop.time()

    def call_soon(self, function):
        self._loop.call_soon(function)

    def call_later(self, delay_s, function):
        return self._loop.call_later(delay_s, function)


class Machine:
    def __init__(self):
        self.applied = []
        self.index = 10
        self.term = 1

    def apply(self, index, term, payload):
        self.index, self.term = index, term
        if payload is not None:
            self.applied.append(payload)

    def configure(self, index, configuration):
        raise AssertionError

    def role_changed(self, role, term, leader):
        pass

    def leader_ready(self, term):
        pass

    def outdated(self, reason):
        raise AssertionError

    def snapshot_wanted(self, source, index, term):
        raise AssertionError


class Sink:
    def may_apply(self, group, is_leader):
        return True

    def flush(self):
        pass


class LocalTransport:
    def __init__(self, hosts, own, loop):
        self._hosts, self._own, self._loop = hosts, own, loop

    def send(self, node, payload):
        self._loop.call_soon(self._deliver, node, payload)

    def _deliver(self, node, payload):
        if node in self._hosts:
            self._hosts[node].receive(self._own, payload)

    def is_congested(self, node):
        return False


class Node:
    def __init__(self, directory, node, hosts, committed=None):
        loop = asyncio.get_running_loop()
        self.storage = FileLogStorage(
            directory / node, loop.call_soon_threadsafe, SETTINGS.log_segment_bytes
        )
        self.machine = Machine()
        self.host = MultiRaftHost(
            node,
            LoopEnvironment(loop),
            LocalTransport(hosts, node, loop),
            self.storage,
            Sink(),
            SETTINGS,
            lambda group, error: None,
        )
        recovered = self.host.recover()
        if recovered:
            self.group = self.host.open_group(GROUP, self.machine, lambda: None, committed)
        else:
            self.group = self.host.create_group(
                GROUP,
                ReplicaId(NODES.index(node) + 1),
                CONFIGURATION,
                self.machine,
                lambda: None,
                b"",
                campaign=node == "a",
            )
        for other in hosts.values():
            self.host.peer_up(other.node_id)
            other.peer_up(node)
        hosts[node] = self.host
        self.host.start()

    def stop(self):
        self.host.stop()
        self.storage.close()


async def propose(nodes, payload):
    def leader():
        return next((n for n in nodes if n.group.accepts_proposals), None)

    await until(lambda: leader() is not None)
    done = asyncio.get_running_loop().create_future()
    assert leader().group.propose(payload, lambda outcome, index: done.set_result(outcome))
    return await asyncio.wait_for(done, 10)


def test_elects_replicates_and_restarts(tmp_path):
    async def scenario():
        hosts = {}
        nodes = [Node(tmp_path, node, hosts) for node in NODES]
        for number in range(20):
            assert await propose(nodes, b"%d" % number) is Outcome.COMMITTED
        expected = [b"%d" % number for number in range(20)]
        await until(lambda: all(n.machine.applied == expected for n in nodes))
        leader = next(n for n in nodes if n.group.is_leader)
        assert leader.group.lease_is_valid()
        assert leader.group.status().match_index.keys() == {1, 2, 3} - {
            leader.group.status().replica_id
        }
        for node in nodes:
            node.stop()
        hosts.clear()
        nodes = [Node(tmp_path, node, hosts) for node in NODES]
        assert await propose(nodes, b"after") is Outcome.COMMITTED
        await until(lambda: all(n.machine.applied == [*expected, b"after"] for n in nodes))
        barrier = asyncio.get_running_loop().create_future()
        next(n for n in nodes if n.group.is_leader).group.read_barrier(barrier.set_result)
        assert await asyncio.wait_for(barrier, 5)
        for node in nodes:
            node.stop()

    without_stalls(scenario())


def test_what_an_earlier_life_applied_needs_no_majority_to_be_applied_again(tmp_path):
    async def scenario():
        hosts = {}
        nodes = [Node(tmp_path, node, hosts) for node in NODES]
        for number in range(3):
            assert await propose(nodes, b"%d" % number) is Outcome.COMMITTED
        leader = next(n for n in nodes if n.group.is_leader)
        applied = (leader.machine.index, leader.machine.term)
        name = NODES[nodes.index(leader)]
        for node in nodes:
            node.stop()
        for missing in ((applied[0], applied[1] + 1), (applied[0] + 9, applied[1])):
            copy = tmp_path / str(missing[0] + missing[1])
            shutil.copytree(tmp_path / name, copy / name)
            with pytest.raises(Corruption, match="is not in the log"):
                Node(copy, name, {}, missing)
        alone = Node(tmp_path, name, {}, applied)
        await until(lambda: alone.machine.applied == [b"0", b"1", b"2"])
        alone.stop()

    without_stalls(scenario())


def test_a_transfer_under_load_waits_for_what_was_proposed_and_loses_nothing(tmp_path):
    async def scenario():
        hosts = {}
        nodes = [Node(tmp_path, node, hosts) for node in NODES]
        assert await propose(nodes, b"first") is Outcome.COMMITTED
        old = next(n for n in nodes if n.group.is_leader)
        for _ in range(3):
            outcomes = []
            await until(lambda n=old: n.group.accepts_proposals)
            assert old.group.propose(b"x", lambda outcome, _, seen=outcomes: seen.append(outcome))
            # No follower has this entry yet: asked for right now, the transfer has to wait for that.
            assert old.group.transfer_leadership()
            assert not old.group.accepts_proposals
            await until(lambda n=old: any(o.group.is_leader for o in nodes if o is not n))
            assert outcomes == [Outcome.COMMITTED]
            old = next(n for n in nodes if n.group.is_leader and n is not old)
        assert not any(n.group.transfer_leadership() for n in nodes if n is not old)
        for node in NODES:
            old.host.peer_down(node)
        assert not old.group.transfer_leadership()  # nobody is there
        for node in nodes:
            node.stop()

    without_stalls(scenario())


@pytest.mark.parametrize(
    ("cost_s", "expected"),
    [(0.4 * SLICE_S, [[1, 2, 3, 4]] * 2), (0.6 * SLICE_S, [[1, 2, 4], [3, 1, 4]])],
)
def test_leaders_share_the_time_of_a_turn_and_an_urgent_one_always_proposes(
    tmp_path, cost_s, expected
):
    async def scenario():
        node = Node(tmp_path, NODES[0], {})
        host, called = node.host, []
        alone = Configuration(CONFIGURATION.members[:1])

        def write(number):
            called.append(number)
            groups[number].ask_writable()

        groups = {
            n: host.create_group(n, 1, alone, Machine(), lambda n=n: write(n), b"", campaign=True)
            for n in (1, 2, 3, 4)
        }
        await until(
            lambda: (
                not host.is_writing and all(g.status().applied_index > 10 for g in groups.values())
            )
        )
        began = host.now()
        host._proposing = TimeSlice(lambda: began + cost_s * len(called))
        host.is_urgent = lambda group: group == 4
        for group in groups.values():
            group.ask_writable()
        try:
            for order in expected:
                called.clear()
                host._call_writers()
                assert called == order
        finally:
            node.stop()

    without_stalls(scenario())
