"""An agenda holds the replicas that changed or are due, and no others."""

from math import inf
from types import SimpleNamespace

from storagenode.attention.agenda import STALE_TIMES_MAX, Agenda
from storagenode.attention.changes import Changes


def begun():
    node = SimpleNamespace(replicas={n: n for n in range(5)}, changes=Changes(), closed=[])
    agenda = Agenda(node, node.closed.append)
    assert agenda.take() == [0, 1, 2, 3, 4]
    return node, agenda


def test_each_job_is_notified_of_a_change_once():
    node, agenda = begun()
    other = Agenda(node)
    other.take()
    for group in (3, 1, 3):
        node.changes.note(group)
    assert agenda.take() == [1, 3]
    node.changes.note(2)
    assert (agenda.take(), other.take()) == ([2], [1, 2, 3])
    assert (agenda.take(), other.take()) == ([], [])


def test_a_replica_comes_when_it_is_asked_for():
    _, agenda = begun()
    agenda.again(0)
    agenda.at(1, 5.0)
    agenda.at(2, 3.0)
    agenda.at(2, 9.0)
    assert [agenda.take(now) for now in (1.0, 4.0, 5.0, 20.0, 30.0)] == [[0], [], [1], [2], []]


def test_a_clock_that_goes_back_makes_all_times_due():
    _, agenda = begun()
    agenda.take(100.0)
    agenda.at(1, 200.0)
    agenda.at(2, inf)
    assert agenda.take(99.0) == [1, 2]


def test_a_closed_replica_is_forgotten():
    node, agenda = begun()
    agenda.at(1, 5.0)
    del node.replicas[1]
    node.changes.note(1)
    assert (agenda.take(1.0), agenda.take(9.0), node.closed) == ([], [], [1])


def test_times_of_a_busy_replica_do_not_pile_up():
    node, agenda = begun()
    agenda.at(2, 500.0)
    for turn in range(400):
        node.changes.note(1)
        assert agenda.take(turn) == [1]
        agenda.at(1, 1000.0 + turn)
    assert len(agenda._heap) <= STALE_TIMES_MAX + 4
    assert (agenda.take(500.0), agenda.take(1398.0), agenda.take(1399.0)) == ([2], [], [1])
