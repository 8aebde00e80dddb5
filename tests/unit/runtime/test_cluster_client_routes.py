"""How the cluster client finds a new leader, and one that it cannot reach; scripted nodes, and the test's clock."""

import pytest

from proto.wire.feed_messages import FeedPage, ReadFeed
from proto.wire.messages import (
    Forward,
    Forwarded,
    NotLeader,
    OutcomeUnknown,
    Unavailable,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.route_messages import (
    AskLeaders,
    EndForwarding,
    ForwardingOpen,
    Leaders,
    OpenForwarding,
)
from runtime.cluster.routing import forwarding, wheel
from tests.unit import cluster_client_harness as harness
from tests.unit.cluster_client_harness import GROUP, REPLICAS, World, asked, nodes, started_client

STEP_S = 0.001
GROUPS = range(GROUP, GROUP + 50)


class Rig:
    """A client that knows n1 as the leader of all groups, and nodes that answer its questions.

    Attributes:
        views: Whom each node that answers names as the leader, and in which term.
        got: What else each node was sent.
    """

    def __init__(self, groups=GROUPS, round_trip_s=0.0):
        self.world = World()
        self.client = started_client(self.world, round_trip_s=round_trip_s)
        self.client.update_groups(dict.fromkeys(groups, REPLICAS))
        self.nodes = dict(zip(("n1", "n2", "n3"), nodes(self.world), strict=True))
        self.views = dict.fromkeys(("n2", "n3"), ("n1", 1))
        self.got = {name: [] for name in self.nodes}
        self.questions = 0
        self.answers = []
        for group in groups:
            self.write(group)
            node, message = asked(self.world)
            if node is not self.nodes["n1"]:
                node.say(NotLeader(message.id, "n1"))
                node, message = asked(self.world)
            node.say(Written(message.id, []))
        self.answers.clear()

    def write(self, group=GROUP, s=5.0):
        client = self.client
        request = Write(client.next_id(), group, client.next_request_id(), [])
        client.call(request, self.answers.append, client.now() + s)

    def run(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            self.world.run(STEP_S)
            for name, node in self.nodes.items():
                for message in node.take(with_routing=True) if node.link else ():
                    self._answer(name, message)

    def _answer(self, name, message):
        view = self.views.get(name)
        if isinstance(message, AskLeaders):
            self.questions += 1
            if view is not None:
                leaders = [(group, *view) for group in message.groups if view[0]]
                self.nodes[name].say(Leaders(message.id, leaders))
        elif isinstance(message, Write) and view is not None and view[0] != name:
            self.nodes[name].say(NotLeader(message.id, view[0]))
        else:
            self.got[name].append(message)

    def take(self, name):
        got, self.got[name] = self.got[name], []
        return got

    def elect(self, name, term=2):
        self.views = dict.fromkeys(("n2", "n3"), (name, term))


@pytest.mark.parametrize("groups", [GROUPS, range(GROUP, GROUP + 300)])
def test_all_writes_leave_a_silent_leader_soon_after_the_election(groups):
    rig = Rig(groups=groups)
    for group in groups:
        rig.write(group)
    rig.run(0.25)
    first = rig.take("n1")
    rig.elect("n3")
    rig.run(0.045)
    again = rig.take("n3")
    assert sorted(w.request_id for w in again) == sorted(w.request_id for w in first)
    assert len(again) == len(groups)
    assert all(write.is_repeated for write in again)


def test_other_groups_do_not_wait_for_a_leader_that_was_replaced_while_silent():
    rig = Rig()
    rig.write()
    rig.run(0.25)
    rig.elect("n3")
    rig.run(0.025)
    rig.write(GROUP + 1)
    rig.run(0.003)
    assert [write.group for write in rig.take("n3")] == [GROUP, GROUP + 1]


def test_a_write_that_was_just_sent_to_the_replaced_leader_follows_too():
    rig = Rig()
    rig.write()
    rig.run(0.25)
    rig.write(GROUP + 1)
    rig.elect("n3")
    rig.run(0.045)
    assert [write.group for write in rig.take("n3")] == [GROUP, GROUP + 1]


def test_a_slow_leader_is_sent_nothing_twice():
    rig = Rig()
    for group in GROUPS:
        rig.write(group)
    rig.run(0.9)
    writes = rig.take("n1")
    assert (len(writes), rig.take("n2"), rig.take("n3")) == (len(GROUPS), [], [])
    assert rig.questions < 2 * 0.9 / 0.02
    rig.nodes["n1"].say(*(Written(write.id, []) for write in writes))
    rig.run(0.1)
    assert len(rig.answers) == len(GROUPS)
    rig.questions = 0
    rig.run(0.2)
    assert rig.questions == 0


def answer_slowly(rig, seconds):
    rig.write()
    rig.run(seconds)
    rig.nodes["n1"].say(*(Written(write.id, []) for write in rig.take("n1")))


def test_nobody_is_asked_about_a_leader_that_keeps_answering_slowly():
    rig = Rig()
    answer_slowly(rig, 0.3)
    assert rig.questions > 0
    rig.questions = 0
    for _ in range(10):
        answer_slowly(rig, 0.3)
    assert (rig.questions, len(rig.answers)) == (0, 11)


def test_a_client_that_is_short_of_cores_asks_later():
    rig = Rig()
    rig.world.cpu_pressure = True
    rig.write()
    rig.run(0.35)
    assert rig.questions == 0
    rig.run(0.1)
    assert rig.questions > 0


@pytest.mark.parametrize(("calm_s", "found_s"), [(0, 0.45), (1, 0.13)])
def test_a_slow_leader_that_falls_silent_is_left_later_but_only_for_a_second(calm_s, found_s):
    rig = Rig()
    answer_slowly(rig, 0.2)
    rig.run(0.03 + calm_s)
    rig.elect("n3")
    rig.write()
    rig.run(found_s - 0.08)
    assert rig.take("n3") == []
    rig.run(0.08)
    assert len(rig.take("n3")) == 1


def test_busy_nodes_are_asked_once():
    rig = Rig()
    rig.views = {}
    rig.write()
    rig.run(0.9)
    assert rig.questions == 2


def test_a_leader_of_an_older_term_is_not_believed():
    rig = Rig()
    rig.views = {"n2": ("n1", 5), "n3": ("n1", 5)}
    rig.write()
    rig.run(0.15)
    rig.views["n3"] = ("n3", 4)
    rig.run(0.15)
    assert rig.take("n3") == []


@pytest.mark.parametrize("leader", ["n1", "n2"])
def test_a_short_pause_costs_milliseconds(leader):
    """Leadership is handed over, or the same node goes on in another group."""
    rig = Rig()
    rig.views = dict.fromkeys(rig.nodes, (None, 1))
    rig.write()
    rig.run(0.003)
    rig.views = dict.fromkeys(rig.nodes, (leader, 2))
    rig.run(0.005)
    (write,) = rig.take(leader)
    assert not write.is_repeated


def test_an_overloaded_leader_gets_its_pauses():
    rig = Rig()
    rig.views["n1"] = ("n1", 1)
    rig.write()
    refused = 0
    for _ in range(1000):
        rig.run(STEP_S)
        for write in rig.take("n1"):
            refused += 1
            rig.nodes["n1"].say(Unavailable(write.id, "write queue full"))
    assert 5 < refused < 15


# --- forwarding ---


def cut_off():
    """The client has lost its link to n1, and a write waits. Return the rig, one of the helpers, and its ask."""
    rig = Rig(groups=[GROUP])
    rig.nodes["n1"].down()
    rig.write(s=3.0)
    rig.run(0.05)
    (_, (via, ask)) = [(name, each) for name in ("n2", "n3") for each in rig.take(name)]
    assert ask == OpenForwarding(ask.forwarding, "n1")
    return rig, via, ask.forwarding


def detoured():
    """As `cut_off`, and the write is being forwarded by another node."""
    rig, via, number = cut_off()
    rig.nodes[via].say(ForwardingOpen(number))
    rig.run(0.15)
    (write,) = [each.request for each in rig.take(via) if isinstance(each.request, Write)]
    return rig, via, number, write


def test_forwarding_serves_until_the_nodes_own_link_is_back():
    rig, via, number, write = detoured()
    assert not write.is_repeated
    assert rig.client.links()["h1:1"] is False
    rig.nodes["n1"].up()
    rig.write()
    rig.run(0.002)
    assert [type(each) for each in rig.take("n1")] == [Write]
    rig.nodes[via].say(Forwarded(number, Written(write.id, [])))
    assert rig.answers == [Written(write.id, [])]
    rig.world.run(forwarding.LINGER_S)
    assert EndForwarding(number) in rig.nodes[via].take(with_routing=True)


@pytest.mark.parametrize("end", ["told", "link", "linger"])
def test_a_read_that_waits_on_a_route_is_repeated_on_the_nodes_own_link_when_the_route_ends(end):
    rig, via, number, write = detoured()
    client, deadline = rig.client, rig.client.now() + 15.0
    rig.nodes[via].say(Forwarded(number, Written(write.id, [])))
    client.call(ReadFeed(client.next_id(), GROUP, 7, 1, 10_000), rig.answers.append, deadline)
    rig.run(STEP_S)
    assert [type(each.request) for each in rig.take(via)] == [ReadFeed]
    rig.nodes["n1"].up()
    client.call(ReadFeed(client.next_id(), GROUP, 8, 1, 10_000), rig.answers.append, deadline)
    rig.run(forwarding.LINGER_S - 0.1)
    assert [each.position for each in rig.take("n1")] == [8]
    if end == "told":
        rig.nodes[via].say(EndForwarding(number))
    elif end == "link":
        rig.nodes[via].down()
    rig.run(0.2 if end == "linger" else STEP_S)
    (again,) = rig.take("n1")
    assert again.position == 7
    rig.nodes["n1"].say(FeedPage(again.id, [], 7))
    assert rig.answers[1:] == [FeedPage(again.id, [], 7)]


@pytest.mark.parametrize("is_answered", [True, False])
def test_a_write_on_a_route_that_was_left_is_repeated_at_its_end_unless_it_is_answered(is_answered):
    rig, via, number, write = detoured()
    rig.nodes["n1"].up()
    if is_answered:
        rig.nodes[via].say(Forwarded(number, Written(write.id, [])))
    rig.nodes[via].say(EndForwarding(number))
    rig.run(STEP_S)
    sent = [(each.request_id, each.is_repeated) for each in rig.take("n1")]
    assert sent == ([] if is_answered else [(write.request_id, True)])


@pytest.mark.parametrize("end", ["told", "link", "silence"])
def test_a_write_that_was_lost_in_forwarding_has_an_unknown_outcome(end):
    rig, via, number, _ = detoured()
    if end == "told":
        rig.nodes[via].say(EndForwarding(number))
    elif end == "link":
        rig.nodes[via].down()
    rig.run(3.0)
    assert [type(answer) for answer in rig.answers] == [OutcomeUnknown]
    assert rig.client.in_flight == 0


@pytest.mark.parametrize("is_cut", [True, False], ids=["cut", "slow"])
def test_a_distant_leader_is_reached_through_the_first_helper_unless_it_answers_sooner(is_cut):
    rig = Rig(groups=[GROUP], round_trip_s=0.05)
    if not is_cut:
        rig.views["n1"] = ("n1", 1)
    rig.write()
    rig.run(wheel.SILENT_S - 0.05)
    assert rig.take("n2") + rig.take("n3") == []
    rig.run(0.1)
    first, second = (rig.take(name).pop().forwarding for name in ("n3", "n2"))
    rig.nodes["n3"].say(ForwardingOpen(first))
    rig.nodes["n2"].say(ForwardingOpen(second))
    rig.run(STEP_S)
    (write,), (*before, sent) = rig.take("n1"), rig.take("n3")
    assert not any(isinstance(each.request, Write) for each in before)
    assert rig.take("n2") == [EndForwarding(second)]
    if is_cut:
        assert (sent.request.request_id, sent.request.is_repeated) == (write.request_id, True)
    else:
        assert sent == EndForwarding(first)


def test_no_write_is_sent_towards_a_dead_leader():
    rig, via, number = cut_off()
    rig.nodes[via].say(EndForwarding(number))
    rig.run(3.0)
    got = rig.take("n2") + rig.take("n3")
    assert not any(isinstance(each, Forward) for each in got)
    assert 2 <= sum(isinstance(each, OpenForwarding) for each in got) <= 3.0 / forwarding.AGAIN_S
    assert [type(answer) for answer in rig.answers] == [Unavailable]


@pytest.mark.parametrize(("is_cut_off", "answer"), [(False, WrongPartition), (True, Unavailable)])
def test_a_write_that_meets_a_closed_replica_ends_at_once_during_a_cut(is_cut_off, answer):
    world, answers = World(), []
    client = started_client(world)
    client.watch_for_cut_off().is_cut_off = is_cut_off
    harness.write(client, answers)
    node, request = asked(world)
    node.say(WrongPartition(request.id, GROUP))
    assert [type(each) for each in answers] == [answer]
