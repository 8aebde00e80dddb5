"""A node tells only what has changed, and what the admin makes of that equals a whole answer."""

import asyncio

import pytest

from admin.control import node_reports
from admin.control.node_reports import KnownReplicas, ReportChange
from proto import control_pb2
from proto.wire.messages import Get, Write
from proto.wire.transaction_messages import GetTogether
from runtime.time_slice import SLICE_S
from storagenode.data_directory import Peer
from storagenode.serving import reports
from storagenode.serving.reports import Reports
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import MEMBERS, FakeLink, fresh_state, put
from tests.support.turns import WorkClock
from tests.unit.storagenode.fake_host import OWN, FakeHost, make_node, make_peers

GROUPS = range(1, 11)


class Rig:
    """A node that leads ten partitions, and an admin that has heard of them."""

    def __init__(self):
        self.host = FakeHost()
        self.peers = make_peers([Peer("node-2", "n2", "az2", "old:1")])
        self.node = make_node(
            MemoryEngine(), self.host, peers=self.peers, spawn=lambda work: work.close()
        )
        self.host.when_durable = lambda function: function()
        for group in GROUPS:
            self.open(group)
        self.reports = Reports(self.node, lambda: OWN, b"first")
        self.known = KnownReplicas()
        assert self.ask() == (list(GROUPS), ReportChange.LAYOUT)

    def open(self, group):
        state = fresh_state(key(group).encode(), key(group).encode() + b"~")
        self.node.open_replica(group, 1, MEMBERS, state, campaign=False)
        self.host.created[group].lead()

    def answer(self, **request):
        return asyncio.run(self.reports.answer(control_pb2.NodeStatusRequest(**request)))

    def ask(self):
        """Five seconds later: the groups that are told of, and what is new in them."""
        self.node.environment.advance(5.0)
        answer = self.answer(since=self.known.upto)
        assert self.known.fits(answer)
        return sorted(by_group(answer)), self.known.take(answer)

    def check(self):
        assert by_group(self.known.report()) == by_group(self.answer())

    def write(self, group, action):
        self.node.replicas[group].on_write(FakeLink(), Write(1, group, b"", [action], 0))
        self.node.environment.turn()
        self.host.created[group].commit()


def key(group):
    return f"k{group:03}"


def by_group(report):
    return {status.partition.group: status for status in report.replicas}


@pytest.fixture
def rig(monkeypatch):
    monkeypatch.setattr(reports, "RETOLD", 0)
    return Rig()


def test_idle_replicas_are_not_told_of(rig):
    assert rig.ask() == ([], ReportChange.NONE)
    rig.check()
    assert (rig.known.report().node_id, rig.known.report().leading) == (OWN.node_id, 10)


USES = {
    "write": lambda rig: rig.write(3, put(key(3))),
    "failed condition": lambda rig: rig.write(3, put(key(3), "attribute_exists(pk)")),
    "read": lambda rig: rig.node.replicas[3].on_get(FakeLink(), Get(1, 3, key(3).encode(), False)),
    "transactional read": lambda rig: rig.node.replicas[3].on_get_together(
        FakeLink(), GetTogether(1, 3, [key(3).encode()])
    ),
}


@pytest.mark.parametrize("use", USES.values(), ids=USES)
def test_a_replica_that_served_is_told_of_until_its_rates_have_faded(rig, use):
    rig.node.environment.advance(3600.0)
    for _ in range(10):
        use(rig)
    assert rig.ask() == ([3], ReportChange.FIGURES)
    status = by_group(rig.known.report())[3]
    assert status.read_units_s + status.write_units_s > 0.3, "the idle hour does not count"
    assert {tuple(rig.ask()[0]) for _ in range(25)} == {(3,), ()}
    assert rig.ask() == ([], ReportChange.NONE)
    rig.check()


def test_roles_faults_and_replicas_that_come_and_go_are_told(rig):
    rig.host.created[2].follow()
    rig.node.replicas[4].fail("damaged")
    rig.open(11)
    asyncio.run(rig.node.close_replica(5))
    assert rig.ask() == ([2, 4, 11], ReportChange.LAYOUT)
    rig.check()
    assert rig.known.report().leading == 8


def test_a_leader_is_told_of_until_its_followers_are_level(rig, monkeypatch):
    group = rig.host.created[6]
    group.match_index = {2: group.index, 3: group.index}
    monkeypatch.setattr(node_reports, "LEVEL_ENTRIES", 0)
    rig.node.replicas[6].ask_scrub()
    rig.node.environment.turn()
    group.commit()
    assert [rig.ask(), rig.ask()] == [([6], ReportChange.LAYOUT), ([6], ReportChange.NONE)]
    group.match_index = {2: group.index, 3: group.index}
    assert [rig.ask(), rig.ask()] == [([6], ReportChange.LAYOUT), ([], ReportChange.NONE)]
    rig.check()


def test_an_entry_that_changes_only_positions_is_not_reported(rig):
    rig.node.replicas[6].ask_scrub()
    rig.node.environment.turn()
    rig.host.created[6].commit()
    assert rig.ask() == ([6], ReportChange.NONE)
    rig.check()


def test_an_answer_that_is_lost_or_overtaken_loses_nothing(rig):
    rig.host.created[2].follow(2)
    late = rig.answer(since=rig.known.upto)
    rig.host.created[2].follow(3)
    assert rig.ask() == ([2], ReportChange.LAYOUT)
    assert not rig.known.take(late)
    rig.check()


def test_everything_is_told_by_a_new_process_and_when_a_peer_has_moved(rig):
    rig.host.created[2].follow()
    late = rig.answer(since=rig.known.upto)
    rig.reports = Reports(rig.node, lambda: OWN, b"second")
    assert rig.ask() == (list(GROUPS), ReportChange.LAYOUT)
    assert not rig.known.fits(late)
    rig.peers.learn([Peer(str(MEMBERS.members[1].node_id), "n2", "az2", "new:1")])
    assert rig.ask() == (list(GROUPS), ReportChange.LAYOUT)
    assert "new:1" in str(rig.known.report())


def test_everything_is_told_when_too_many_replicas_were_closed(rig, monkeypatch):
    monkeypatch.setattr(reports, "CLOSED_MAX", 1)
    for group in (1, 2):
        asyncio.run(rig.node.close_replica(group))
    assert rig.ask() == (list(GROUPS[2:]), ReportChange.LAYOUT)
    rig.check()


def test_silent_replicas_are_told_of_in_turn(rig, monkeypatch):
    monkeypatch.setattr(reports, "RETOLD", 5)
    assert [rig.ask(), rig.ask()] == [
        ([1, 2, 3, 4, 5], ReportChange.NONE),
        ([6, 7, 8, 9, 10], ReportChange.NONE),
    ]


def test_each_answer_of_an_older_node_replaces_the_one_before(rig):
    for groups in ([1, 2], [2]):
        old = control_pb2.NodeStatusResponse(replicas=rig.answer(groups=groups).replicas)
        assert rig.known.fits(old)
        assert rig.known.take(old)
        assert rig.known.report() == old


@pytest.mark.parametrize(("cost_s", "turns"), [(0.3 * SLICE_S, 5), (SLICE_S / 100, 1)])
def test_hot_keys_are_counted_in_time_slices(rig, monkeypatch, cost_s, turns):
    clock = WorkClock()
    monkeypatch.setattr(rig.node, "now", clock.now)
    monkeypatch.setattr(reports, "hot_keys", clock.costing(cost_s, reports.hot_keys))
    answer = clock.run(rig.reports.answer(control_pb2.NodeStatusRequest(hot_keys=3)))
    assert (sorted(by_group(answer)), len(clock.spent_s)) == (list(GROUPS), turns)
