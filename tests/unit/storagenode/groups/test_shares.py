"""Gathering the entries of a shared group."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from proto.wire.group_messages import Arrival
from raft.group import Outcome
from runtime.time_slice import ENTRY_SLICES, SLICE_S
from storagenode.groups import formats, shares
from storagenode.groups.shares import Shares
from tests.support.partition import FakeEnvironment

ENTRY_S = ENTRY_SLICES * SLICE_S


class Raft:
    """Takes one proposal in each turn."""

    payload_bytes_max = shares.RESERVE_BYTES + 1_000

    def __init__(self):
        self.accepts_proposals = True
        self.is_asked = False
        self.entries = []
        self.outcomes = []

    def ask_writable(self):
        self.is_asked = True

    def propose(self, payload, on_outcome):
        assert len(payload) <= self.payload_bytes_max
        self.entries.append(formats.decode_entry(payload))
        self.outcomes.append(on_outcome)
        return True


def turns(raft, gathering):
    while raft.is_asked:
        raft.is_asked = False
        gathering.on_writable()


def add(gathering, told, *partitions, size=10):
    gathering.add(
        [(partition, 10 * partition, b"x" * size) for partition in partitions],
        [lambda outcome, index: told.append((outcome, index))] * len(partitions),
        size * len(partitions),
    )


def partitions_of(raft):
    return [[share[0] for share in entry.shares] for entry in raft.entries]


def test_the_proposals_of_one_turn_share_an_entry_and_each_gets_its_own_index():
    raft, told = Raft(), []
    gathering = Shares(raft, FakeEnvironment())
    add(gathering, told, 1)
    add(gathering, told, 2)
    gathering.admit(Arrival(3, 12, 1 << 32, (1, 2, 3)))
    turns(raft, gathering)
    assert (partitions_of(raft), len(raft.entries[0].arrivals), told) == ([[1, 2]], 1, [])
    raft.outcomes[0](Outcome.COMMITTED, 999)
    assert told == [(Outcome.COMMITTED, 10), (Outcome.COMMITTED, 20)]


def test_shares_that_belong_together_are_never_parted_and_a_departure_follows_all():
    raft, told = Raft(), []
    gathering = Shares(raft, FakeEnvironment())
    add(gathering, told, 1, size=400)
    add(gathering, told, 2, 3, size=400)
    gathering.dismiss(3, is_closed=False)
    gathering.dismiss(3, is_closed=False)
    turns(raft, gathering)
    assert partitions_of(raft) == [[1], [2, 3]]
    assert [entry.departures for entry in raft.entries] == [[], [(3, False)]]


def test_partitions_that_always_have_more_take_turns(monkeypatch):
    monkeypatch.setattr(shares, "ENTRY_BYTES_EASY", 100)
    raft = Raft()
    gathering = Shares(raft, FakeEnvironment())

    def writer(partition):
        def write():
            while len(raft.entries) < 9 and gathering.accepts(write):
                add(gathering, [], partition, size=100)

        return write

    for partition in (1, 2, 3):
        writer(partition)()
    turns(raft, gathering)
    counts = [partitions_of(raft).count([partition]) for partition in (1, 2, 3)]
    assert min(counts) >= 2


def test_a_log_that_is_too_long_takes_no_shares_until_it_is_cut():
    raft, called = Raft(), []
    gathering = Shares(raft, FakeEnvironment())
    gathering.is_held = True
    assert not gathering.accepts(lambda: called.append(True))
    gathering.dismiss(1, is_closed=True)
    turns(raft, gathering)
    assert (called, raft.entries[0].departures) == ([], [(1, True)])
    gathering.is_held = False
    gathering.ask_turn()
    turns(raft, gathering)
    assert called == [True]


def test_what_was_not_proposed_in_its_term_is_rejected():
    raft, told = Raft(), []
    gathering = Shares(raft, FakeEnvironment())
    add(gathering, told, 1, 2)
    gathering.end()
    turns(raft, gathering)
    assert (raft.entries, [outcome for outcome, _ in told]) == ([], [Outcome.REJECTED] * 2)


@pytest.mark.parametrize(
    ("cost_s", "entries"), [(0.49 * ENTRY_S, [[1, 2, 3], [4]]), (0.51 * ENTRY_S, [[1, 2], [3, 4]])]
)
def test_an_entry_ends_with_its_time_and_the_next_follows(cost_s, entries):
    raft, environment = Raft(), FakeEnvironment()
    gathering = Shares(raft, environment)

    def write(partition):
        environment.time += cost_s
        add(gathering, [], partition)

    for partition in (1, 2, 3, 4):
        gathering.call_next(lambda partition=partition: write(partition))
    gathering.on_writable()
    raft.outcomes[0](Outcome.COMMITTED, 1)
    turns(raft, gathering)
    assert partitions_of(raft) == entries


@pytest.mark.parametrize(("waited_s", "count"), [(0.0, 1), (0.06, 6), (5.0, 10)])
def test_partitions_that_were_left_over_get_more_time_after_two_long_waits(waited_s, count):
    raft, environment = Raft(), FakeEnvironment()
    gathering = Shares(raft, environment)

    def write(partition):
        environment.time += 0.0051
        add(gathering, [], partition)

    for partition in range(20):
        gathering.call_next(lambda partition=partition: write(partition))
    for _ in range(2):
        environment.time += waited_s
        gathering.on_writable()
    assert [len(entry) for entry in partitions_of(raft)] == [1, count]


@pytest.mark.parametrize(
    ("cost_s", "counts"), [(0.6 * ENTRY_S, [2, 2, 2]), (ENTRY_S / 1000, [900])]
)
def test_transactions_over_partitions_end_their_entry_by_the_clock(cost_s, counts):
    raft, environment, entries = Raft(), FakeEnvironment(), []
    gathering = Shares(raft, environment)
    pending = Mock(size_bytes=1, is_abandoned=lambda now: False)
    primary = SimpleNamespace(is_over=False, writes=SimpleNamespace(by_request_id={}))

    def evaluate(joint, entry):
        environment.time += cost_s
        entries.append(entry)
        return True

    gathering.leading._try = evaluate
    for _ in range(sum(counts)):
        gathering.leading.take(primary, pending)
    turns(raft, gathering)
    assert [entries.count(each) for each in dict.fromkeys(entries)] == counts
