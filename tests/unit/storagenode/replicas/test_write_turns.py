"""A bulk load leaves room for other tables: in entries, in the engine's budget, and in the turns of the loop."""

from unittest.mock import patch

import pytest
from msgspec.structs import replace

from proto.wire.messages import Write, Written
from raft.group import GroupId
from runtime.jobs.scheduler import Scheduler
from runtime.time_slice import ENTRY_SLICES, SLICE_S
from storagenode.replicas.apply_round import OVERDRAFT_BYTES, TURN_BYTES
from storagenode.replicas.leading.leadership import JOB_ENTRY_S
from storagenode.replicas.log_entries import decode_entry
from storagenode.replicas.write_turns import (
    COMPANY_S,
    POLL_S,
    SHORT_ENTRY_BYTES,
    STALLED_BYTES_MAX,
)
from tests.support.partition import FakeLink, World, fresh_state, put

ENTRY_S = ENTRY_SLICES * SLICE_S
THIRD = "x" * (SHORT_ENTRY_BYTES // 3 - 500)
"""A short entry has room for three items with this text."""


class TwoTables(World):
    """The world's partition, which is loaded, and one of another table."""

    def __init__(self):
        super().__init__()
        self.lead()
        state = replace(fresh_state(), table_id=301, start=b"A", end=b"Z")
        self.other = self.start_replica(GroupId(8), state)
        self.other.lead()

    def put_beside(self):
        self.link.take()
        number = self.next_id()
        write = Write(number, 8, number.to_bytes(16, "big"), [put("B")])
        self.other.machine.on_write(self.link, write)
        self.environment.turn()
        self.other.commit()
        return self.link.take()

    def load(self, count=0, text=""):
        """Queue more writes; return how many each entry has until no more is proposed."""
        before = len(self.group.log)
        for number in range(count):
            self.write(put(f"b{number}", text={"S": text}))
        self.environment.turn()
        while self.group.proposals:
            self.group.commit()
            self.environment.turn()
        return [len(decode_entry(payload).outcomes) for _, _, payload in self.group.log[before:]]

    def charge_writes(self, cost_s):
        """Let the evaluation of each write take this long."""
        evaluator = self.replica.leadership.evaluator
        evaluate = type(evaluator).evaluate

        def costly(*arguments):
            self.environment.time += cost_s
            return evaluate(*arguments)

        return patch.object(type(evaluator), "evaluate", costly)

    def use_up_budget(self):
        self.engine.budget._stop = 0

    def renew_budget(self):
        self.engine.budget._stop = float("inf")
        self.engine.budget.waits += 1


@pytest.fixture
def world():
    return TwoTables()


def test_the_history_shortens_no_entries(world):
    world.context.write_turns.find_history = lambda: 301
    assert [type(each) for each in world.put_beside()] == [Written]
    assert world.load(9, THIRD) == [9]


def test_entries_are_short_only_while_another_table_writes(world):
    assert world.load(9, THIRD) == [9]
    world.put_beside()
    assert world.load(9, THIRD) == [3, 3, 3]
    world.environment.advance(COMPANY_S + 1)
    assert world.load(9, THIRD) == [9]


@pytest.mark.parametrize(("has_clients", "entries"), [(False, [9]), (True, [3, 3, 3])])
def test_another_table_shortens_a_jobs_entries_only_beside_clients(world, has_clients, entries):
    jobs = world.engine.budget.jobs = Scheduler(world.environment)
    if has_clients:
        jobs.give_way()
    world.put_beside()
    world.link = FakeLink("admin")
    assert world.load(9, THIRD) == entries


@pytest.mark.parametrize(("has_clients", "longest"), [(False, 5), (True, 2)])
def test_without_clients_a_jobs_entry_outlasts_the_time_slice(world, has_clients, longest):
    jobs = world.engine.budget.jobs = Scheduler(world.environment)
    if has_clients:
        jobs.give_way()
    world.link = FakeLink("admin")
    with world.charge_writes(JOB_ENTRY_S / 4.5):
        assert world.load(8)[0] == longest


def test_a_load_waits_for_the_engine_before_the_log_and_another_table_does_not(world):
    world.use_up_budget()
    proposed = sum(world.load(40, "x" * (STALLED_BYTES_MAX // 10)))
    assert 0 < proposed <= 11
    world.environment.advance(10 * POLL_S)
    assert world.load() == []
    assert [type(answer) for answer in world.put_beside()] == [Written]
    world.renew_budget()
    world.environment.advance(POLL_S)
    assert proposed + sum(world.load()) == 40


def test_only_leaders_overdraw_the_budget_and_only_so_far(world):
    world.use_up_budget()
    assert (world.round.may_apply(7, True), world.round.may_apply(7, False)) == (True, False)
    world.round.mutations.append((b"db", bytes(OVERDRAFT_BYTES)))
    world.round.join(world.replica)
    world.round.flush()
    assert not world.round.may_apply(7, True)
    assert world.round.may_apply(0, True), "the catalog goes on"
    world.renew_budget()
    assert world.round.may_apply(7, False)
    world.use_up_budget()
    assert world.round.may_apply(7, True)


def test_a_follower_applies_its_backlog_over_several_turns(world):
    apply_round, wakes = world.round, []
    apply_round.go_on_soon = lambda: wakes.append(None)
    assert apply_round.may_apply(7, False)
    apply_round.applied_bytes += TURN_BYTES
    assert not apply_round.may_apply(7, False)
    assert len(wakes) == 1
    assert apply_round.may_apply(8, False), "another group has its own turn"


@pytest.mark.parametrize(
    ("cost_s", "entries"),
    [(0.6 * ENTRY_S, [2, 2, 2]), (9 * ENTRY_S, [1, 1]), (ENTRY_S / 1000, [900])],
)
def test_an_entry_ends_by_the_clock(world, cost_s, entries):
    with world.charge_writes(cost_s):
        assert world.load(sum(entries))[: len(entries)] == entries


def test_entries_grow_where_each_waits_for_a_slow_disk(world):
    before = len(world.group.log)
    with world.charge_writes(0.51 * ENTRY_S):
        for number in range(50):
            world.write(put(f"b{number}"))
        for _ in range(4):
            world.environment.turn()
            world.environment.time += 10 * ENTRY_S
            world.group.commit()
    counts = [len(decode_entry(payload).outcomes) for _, _, payload in world.group.log[before:]]
    assert counts[:4] == [2, 2, 10, 10]


def test_followers_share_a_slice_for_their_entries_and_a_leader_applies_all(world):
    apply_round, wakes = world.round, []
    apply_round.go_on_soon = lambda: wakes.append(None)

    def applied(group, cost_s, is_leader=False):
        for count in range(500):
            if not apply_round.may_apply(group, is_leader):
                return count
            world.environment.time += cost_s
        return 500

    assert (applied(7, SLICE_S / 1000), wakes) == (500, [])
    apply_round.flush()
    assert [applied(group, 0.6 * SLICE_S) for group in (7, 8)] == [2, 1]
    assert (applied(9, SLICE_S, is_leader=True), len(wakes)) == (500, 2)
    apply_round.flush()
    assert applied(8, 0.6 * SLICE_S) == 2
