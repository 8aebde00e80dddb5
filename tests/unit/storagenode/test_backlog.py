"""Clients' requests take a slice of each turn of a node's loop, and the cluster's own messages pass them."""

import pytest

from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.messages import Discover, Get, Write
from proto.wire.overload import QUEUE_OLD
from proto.wire.transaction_messages import (
    ASK,
    CANCEL,
    COMMIT,
    DECIDE,
    FORGET,
    JOINT,
    PREPARE,
    Participant,
    TransactionStep,
)
from runtime.time_slice import SLICE_S
from storagenode.serving import backlog
from tests.support.partition import FakeLink
from tests.unit.storagenode.test_node import Rig

PER_SLICE = 8


class Busy(Rig):
    """A node on which `PER_SLICE` messages use up a slice."""

    def __init__(self, tmp_path):
        super().__init__(tmp_path, open_group=False)
        self.environment = self.node.environment
        self.environment.turn()
        self.handled = []
        self.requests._answer = self._work

    def _work(self, link, message, _is_due):
        self.environment.time += 1.01 * backlog.SLICES * SLICE_S / PER_SLICE
        self.handled.append(message)

    def receive(self, messages, link=None):
        """Deliver a frame, and return the messages that were handled at once."""
        self.handled = []
        self.requests.on_messages(link or self.link, messages)
        return self.handled

    def turn(self):
        """Begin the loop's next turn, and return the messages that it has handled."""
        self.handled = []
        for _ in range(len(self.environment.soon)):
            self.environment.soon.popleft()()
        return self.handled


@pytest.fixture
def node(tmp_path):
    return Busy(tmp_path)


def gets(count, group=7, timeout_ms=0):
    return [Get(number, group, b"k", True, timeout_ms) for number in range(count)]


def step(kind, **fields):
    return Write(99, 7, b"", [], step=TransactionStep(kind, **fields))


def test_full_sockets_are_worked_off_in_slices_and_in_order(node):
    flood = gets(20)
    assert node.receive(flood[:5]) == flood[:5]
    assert node.receive(flood[5:], FakeLink()) == flood[5:8]
    assert [node.turn() for _ in range(3)] == [flood[8:16], flood[16:], []]
    assert not node.environment.soon
    assert node.receive(flood[:8]) == flood[:8]


def test_light_turns_never_wait_and_seldom_schedule_anything(node):
    scheduled = 0
    for _ in range(40):
        assert node.receive(gets(1))
        scheduled += len(node.environment.soon)
        node.turn()
    assert scheduled == 10


def test_the_clusters_own_messages_pass_those_of_clients(node):
    own = [
        *gets(1, group=0),
        Discover(1),
        Write(2, 0, b"", []),
        Write(3, 7, b"", [], cause=CAUSE_REGION),
        *map(step, (COMMIT, CANCEL, FORGET, ASK)),
        step(DECIDE, participants=[Participant(1, [b"k"])]),
    ]
    new = [Write(4, 7, b"", []), *map(step, (PREPARE, DECIDE, JOINT))]
    node.receive(gets(PER_SLICE))
    assert node.receive(new + own) == own
    assert node.receive(gets(1), FakeLink("admin"))
    assert node.turn() == new


def test_a_quiet_partition_does_not_wait_behind_a_flood(node):
    node.receive(gets(100) + gets(1, group=8))
    assert [each.group for each in node.turn()[:3]] == [7, 8, 7]


def test_the_wait_counts_against_a_requests_time(node):
    node.receive([*gets(PER_SLICE), Get(98, 7, b"k", True, 500), Get(99, 7, b"k", True, 501)])
    node.environment.time += 0.5005
    assert [(each.id, each.timeout_ms) for each in node.turn()] == [(99, 1)]
    assert [answer.id for answer in node.link.take()] == [98]


def test_requests_of_a_closed_link_are_dropped(node):
    node.receive(gets(100))
    node.link.is_up = False
    assert node.turn() == []
    assert not node.environment.soon


def test_a_full_backlog_refuses_the_newest_of_the_largest_queue(node, monkeypatch):
    monkeypatch.setattr(backlog, "BYTES_MAX", 4 * backlog.REQUEST_BYTES)
    node.receive(gets(PER_SLICE + 4))
    assert node.link.take() == []
    node.receive(gets(1, group=8))
    assert [answer.id for answer in node.link.take()] == [PER_SLICE + 3]
    assert [each.group for each in node.turn()] == [7, 8, 7, 7]


def test_a_queue_that_stays_old_refuses_only_its_own_partition(node):
    node.receive(gets(100) + gets(1, group=8))
    for wait_s, refused in ((1.1, []), (0.9, []), (0.2, [(7, QUEUE_OLD)])):
        node.environment.time += wait_s
        node.receive([Get(group, group, b"k", True) for group in (7, 8)])
        assert [(answer.id, answer.reason) for answer in node.link.take()] == refused
