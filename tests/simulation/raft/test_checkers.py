"""Which removals of a committed entry the simulation accepts, and which it reports."""

import pytest

from raft.journal import Checkpoint
from tests.simulation.options import Violation
from tests.simulation.raft.scenarios.directed import GROUP, Stage


class Overtaken(Stage):
    """A wrote an entry that reached only E. B was elected without it. Then A was, and committed it with C and D.

    Attributes:
        index: The entry's.
        terms: That of the entry, B's, and that of the commit.
        delayed: What B sent to E, which has heard of neither election.
    """

    def __init__(self) -> None:
        super().__init__(5)
        self.lead("A")
        self.put("A")
        self.deliver("A", "E")
        self.index, written = self.end("E")
        self.elect("B")
        self.delayed = list(self.world.queues["B", "E"])
        between = self.replica("B").term
        self.elect("A")
        self.exchange("ACD", 0.2)
        self.terms = (written, between, self.replica("A").term)
        assert written < between < self.terms[2]
        assert self.node("A").journal(GROUP).commit > self.index
        assert self.holders() == "ACDE"

    def elect(self, name: str) -> None:
        """C and D vote for it, and get none of its entries."""
        for _ in range(3):
            self.forget_messages()
            self.campaign(name, "", 0.0)
            self.pause(1.0)
            self.forget_messages()
            self.campaign(name, "", 0.0)
            for _ in range(2):  # pre-votes and votes
                for voter in "CD":
                    self.deliver(name, voter)
                for voter in "CD":
                    self.deliver(voter, name)
                if self.leads(name):
                    self.pause(0.01)
                    return
        raise AssertionError(f"{name} is not elected")

    def holders(self) -> str:
        shadows = {name: self.node(name).shadows[GROUP] for name in self.names}
        return "".join(n for n in shadows if shadows[n].holds(self.index, self.terms[0]))

    def cut(self, name: str, term: int, *, back: int = 0, is_replaced: bool = True) -> None:
        """As a faulty replica in this term, cut the log at the entry, or `back` entries before it."""
        journal = self.node(name).journal(GROUP)
        position = self.index - back - journal[0][1]
        command, index, old_term = journal[position]

        def cut() -> None:
            journal.term, journal.commit = term, 0
            journal.deleteEntriesFrom(position)
            if back:
                journal.add(command, index, old_term)
            elif is_replaced:
                journal.add(*self.node("B").journal(GROUP)[-1])

        self.node(name).step(cut)


@pytest.fixture
def stage() -> Overtaken:
    return Overtaken()


def reported():
    return pytest.raises(Violation, match="committed-entry-removed")


def test_a_replica_that_was_not_counted_follows_a_leader_in_between_and_gets_the_entry_back(stage):
    for payload in stage.delayed:
        stage.world.deliver("B", "E", 0, payload)
    stage.pause(0.0)
    assert stage.holders() == "ACD"
    stage.exchange(stage.names, 1.0)
    assert stage.holders() == "ABCDE"


def test_the_term_of_the_moment_counts_and_not_that_at_the_end_of_the_step(stage):
    node, (_, between, committing) = stage.node("E"), stage.terms
    journal = node.journal(GROUP)

    def apply_and_move_on() -> None:
        journal.setCurrentTerm(between, None)
        journal.deleteEntriesFrom(len(journal) - 1)
        journal.add(*stage.node("B").journal(GROUP)[-1])
        journal.setCurrentTerm(committing, None)

    node.step(apply_and_move_on)
    assert stage.end("E") == (stage.index, between)


@pytest.mark.parametrize("from_commit", [-2, 0, 1], ids=["entry's", "commit's", "later"])
def test_a_removal_in_any_other_term_is_reported(stage, from_commit):
    term = stage.terms[0] if from_commit < 0 else stage.terms[2] + from_commit
    with reported():
        stage.cut("E", term)


def test_the_removal_that_leaves_less_than_a_majority_is_reported(stage):
    stage.cut("E", stage.terms[1])
    with reported():
        stage.cut("C", stage.terms[1])


@pytest.mark.parametrize("how", [{"is_replaced": False}, {"back": 1}], ids=["bare", "matching"])
def test_a_cut_without_a_conflict_is_reported(stage, how):
    with reported():
        stage.cut("E", stage.terms[1], **how)


def test_a_snapshot_that_takes_the_entry_away_is_reported(stage):
    node, between = stage.node("E"), stage.terms[1]
    journal = node.journal(GROUP)
    journal.term = between
    foreign = Checkpoint(stage.index - 1, between, journal.checkpoint.configuration, b"")
    with reported():
        node.step(lambda: journal.reset(foreign))
