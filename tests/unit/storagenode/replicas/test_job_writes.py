"""How many of the jobs' writes a turn lets into the log, and how long they wait at most."""

import pytest
from msgspec.structs import replace

from proto.wire.feed_messages import CAUSE_EXPIRY, CAUSE_LOAD, FeedBatch, TableRules
from proto.wire.messages import Write, Written
from raft.group import GroupId
from runtime.jobs.pacing import GIVE_WAY_S, TURN_S_MAX
from runtime.jobs.scheduler import Scheduler
from storagenode.replicas.job_writes import (
    STEP_ACTIONS,
    STEP_BYTES,
    STEP_LOADED_ITEMS,
    WAIT_S_MAX,
    JobWrites,
    steps_of,
)
from storagenode.serving.requests import _is_of_job
from tests.support.partition import FakeLink, World, delete, fresh_state, put

TICK_S = 0.0005


class Gated(World):
    """A leader, and writes of jobs that only note when they are passed on."""

    def __init__(self):
        super().__init__()
        self.lead()
        self.jobs = Scheduler(self.environment)
        self.gate = JobWrites(self.jobs, self.environment.now)
        self.sent = []
        self.jobs.give_way()

    def offer(self, name, actions=STEP_ACTIONS - 1, replica=None):
        request = Write(0, 7, b"", [put("b")] * actions)
        self.gate.take(replica or self.replica, request, lambda: self.sent.append(name))

    def occupy(self):
        self.jobs.ask(lambda _: None)

    def wait(self, seconds, *, has_clients=True):
        for _ in range(round(seconds / TICK_S)):
            if has_clients:
                self.jobs.give_way()
            self.environment.advance(TICK_S)


@pytest.mark.parametrize(
    ("actions", "passed"), [(STEP_ACTIONS // 2 - 1, 2), (STEP_ACTIONS // 2, 1)]
)
def test_a_turn_passes_on_one_step_of_writes(actions, passed):
    world = Gated()
    world.occupy()
    for number in range(4):
        world.offer(number, actions)
    while not world.sent:
        world.wait(TICK_S)
    assert world.sent == list(range(passed))


def test_a_write_is_weighed_by_its_actions_its_bytes_and_what_it_deletes():
    world = Gated()

    def steps(actions, cause=0):
        return steps_of(Write(0, 7, b"", actions, cause=cause), world.replica)

    assert steps([put("b")] * (STEP_LOADED_ITEMS - 1), CAUSE_LOAD) == 1
    large = put("b", text={"S": "x" * 2 * STEP_BYTES})
    assert steps([large]) == pytest.approx(2, abs=0.01)
    assert steps([delete("b")]) == 2 / STEP_ACTIONS
    world.written(replace(large, size=2 * STEP_BYTES))
    assert steps([delete("b")]) == pytest.approx(2, abs=0.01)


def test_partitions_take_turns_and_each_keeps_its_order():
    world = Gated()
    other = world.start_replica(GroupId(8), replace(fresh_state(), start=b"A", end=b"Z"))
    other.lead()
    world.occupy()
    for name in "abc":
        world.offer(name)
    for name in "XY":
        world.offer(name, replica=other.machine)
    world.wait(0.1)
    assert "".join(world.sent) == "aXbYc"


@pytest.mark.parametrize(("commit_s", "next_s"), [(0.001, 0.002), (1.0, 2 * TURN_S_MAX)])
def test_a_turn_lasts_until_the_commit_unless_that_is_slow(commit_s, next_s):
    world = Gated()
    world.gate.take_own(world.replica, world.link, Write(1, 7, b"", [put("b")]))
    world.offer("next")
    world.wait(min(commit_s, next_s - TICK_S))
    if commit_s < next_s:
        world.group.commit()
    assert not world.sent
    world.wait(next_s - min(commit_s, next_s - TICK_S) + 3 * TICK_S)
    assert world.sent


def test_no_write_waits_until_its_sender_repeats_it():
    world = Gated()

    def hog(_turn):
        world.jobs.ask(hog)

    world.jobs.ask(hog)
    for number in range(500):
        world.offer(number)
    world.wait(WAIT_S_MAX - 0.02)
    assert 50 < len(world.sent) < 80
    world.wait(0.04)
    assert world.sent == list(range(500))


def test_when_clients_leave_all_writes_go_and_none_overtakes():
    world = Gated()
    world.occupy()
    world.offer("a")
    world.offer("b")
    world.environment.time += GIVE_WAY_S
    world.offer("c")
    assert not world.sent
    world.wait(2 * TURN_S_MAX, has_clients=False)
    world.offer("d")
    assert "".join(world.sent) == "abcd"


@pytest.mark.parametrize("change", ["none", "rules", "leader"])
def test_a_workers_deletion_is_void_if_its_grounds_change_while_it_waits(change):
    world = Gated()
    world.written(put("b"))
    world.link.take()
    world.occupy()
    request = Write(1, 7, b"", [delete("b")], cause=CAUSE_EXPIRY)
    world.gate.take_own(world.replica, world.link, request)
    if change == "rules":
        world.replica.configure_rules(TableRules(5, ["pk"], []), lambda _: None)
    elif change == "leader":
        world.replica.end_leadership()
        world.lead()
    for _ in range(40):
        world.wait(TICK_S)
        while world.group.proposals:
            world.group.commit()
    (answer,) = world.link.take()
    assert isinstance(answer, Written) == (change == "none") == (not world.replica.item_count)


@pytest.mark.parametrize(
    ("role", "fields", "is_of_job"),
    [
        ("router", {"cause": CAUSE_LOAD}, True),  # a region's admin in the stretch cluster
        ("admin", {"cause": CAUSE_LOAD, "catches_up": True}, False),
        ("admin", {"cause": CAUSE_LOAD, "actions": []}, False),
        ("admin", {"each": True}, True),
        ("admin", {"each": True, "group": 0}, False),
        ("admin", {}, False),
        ("router", {"each": True}, False),
        ("client", {"batch": FeedBatch(1, 0, 0, b"a", b"b")}, True),
        ("client", {"batch": FeedBatch(1, 0, 5, b"a", b"b"), "catches_up": True}, False),
        ("client", {"batch": FeedBatch(1, 0, 5, b"a", b"a")}, False),
    ],
)
def test_what_follows_clients_writes_is_not_held_back(role, fields, is_of_job):
    request = replace(Write(0, 7, b"", [put("b")]), **fields)
    assert _is_of_job(FakeLink(role), request) == is_of_job
