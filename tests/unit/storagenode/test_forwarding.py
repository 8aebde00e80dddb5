"""A storage node that passes requests on, between links whose other ends are the test."""

import pytest
from msgspec.structs import replace

from proto.wire.messages import Forward, Forwarded, Get, Unavailable, Value
from proto.wire.route_messages import EndForwarding, ForwardingOpen, OpenForwarding
from storagenode.data_directory import Peer
from storagenode.network import forwarding
from storagenode.network.forwarding import Forwarding
from tests.support.partition import FakeLink
from tests.unit.cluster_client_harness import World

GET = Get(9, 7, b"k", True)


class Rig:
    def __init__(self):
        self.world = World()
        self.client = FakeLink("router")
        self.hellos = []
        peers = {"n2": Peer("n2", "two", "az2", "h2:1", "h2:2")}
        self.forwarding = Forwarding(
            self.world, self._dial_as, lambda: FakeLink("client").peer, peers.get
        )

    def _dial_as(self, hello):
        self.hellos.append(hello())
        return self.world.dial

    def ask(self, message):
        self.forwarding.take(self.client, message)
        return self.client.take()

    def open(self, node_id="n2"):
        """Request forwarding link 1, and let a node send its hello at the far end."""
        assert self.ask(OpenForwarding(1, "n2")) == []
        self.dialer = self.world.dialers["h2:1"]
        self.far = FakeLink("storagenode", node_id)
        self.dialer.handler.on_up(self.far)
        return self.client.take()


@pytest.fixture
def rig():
    return Rig()


def test_requests_and_answers_pass_in_the_role_of_their_client(rig):
    assert rig.open() == [ForwardingOpen(1)]
    assert [(hello.role, hello.acts_for) for hello in rig.hellos] == [("client", "router")]
    assert rig.ask(Forward(1, GET)) == []
    assert rig.far.take() == [GET]
    rig.dialer.handler.on_messages(rig.far, [Value(9, b"v")])
    assert rig.client.take() == [Forwarded(1, Value(9, b"v"))]


def test_forwarding_belongs_to_the_link_that_opened_it(rig):
    rig.open()
    other = FakeLink("router")
    rig.forwarding.take(other, Forward(1, GET))
    assert (other.take(), rig.far.take()) == ([EndForwarding(1)], [])


def test_what_is_refused_is_not_dialled(rig, monkeypatch):
    assert rig.ask(OpenForwarding(1, "unknown")) == [EndForwarding(1)]
    with monkeypatch.context() as patch:
        patch.setattr(forwarding, "FORWARDINGS_MAX", 0)
        assert rig.ask(OpenForwarding(2, "n2")) == [EndForwarding(2)]
    rig.client.peer = replace(rig.client.peer, role="client", acts_for="router")
    assert rig.ask(OpenForwarding(3, "n2")) == [EndForwarding(3)]
    assert not rig.world.dialers


def test_another_node_is_sent_nothing(rig):
    assert rig.open("n3") == [EndForwarding(1)]
    assert rig.ask(Forward(1, GET)) == [EndForwarding(1)]
    assert (rig.far.take(), rig.dialer.stopped) == ([], True)


def test_nothing_is_forwarded_to_a_node_that_sends_no_hello(rig):
    rig.ask(OpenForwarding(1, "n2"))
    rig.world.run(forwarding.OPEN_S)
    assert rig.client.take() == [EndForwarding(1)]
    assert rig.world.dialers["h2:1"].stopped


@pytest.mark.parametrize("side", ["client", "far"])
def test_requests_are_refused_while_a_side_is_slow(rig, side):
    rig.open()
    getattr(rig, side).is_congested = True
    assert rig.ask(Forward(1, GET)) == [Forwarded(1, Unavailable(9, "the detour is busy"))]
    assert rig.far.take() == []


def _unread(rig):
    rig.client.unsent_bytes = forwarding.UNSENT_BYTES_MAX + 1
    rig.dialer.handler.on_messages(rig.far, [Value(9, b"v")])


@pytest.mark.parametrize(
    "end",
    [
        lambda rig: rig.dialer.handler.on_down(rig.far),
        lambda rig: rig.forwarding.take(rig.client, EndForwarding(1)),
        lambda rig: rig.forwarding.forget(rig.client),
        lambda rig: rig.forwarding.stop(),
        lambda rig: rig.world.run(forwarding.OPEN_S + forwarding.IDLE_S),
        _unread,
    ],
)
def test_an_end_leaves_nothing_behind(rig, end):
    rig.open()
    end(rig)
    assert rig.client.take() == [EndForwarding(1)]
    assert (rig.dialer.stopped, rig.world.timers) == (True, 0)
    assert rig.ask(Forward(1, GET)) == [EndForwarding(1)]
