"""Seeds of the simulation of overload, its planted bugs, and the time that work takes in it."""

import pytest

from tests.simulation.clusters.network import Network
from tests.simulation.clusters.world import Process, World
from tests.simulation.overload.checks import unserved, wrong_writes
from tests.simulation.overload.clients import DONE, LEFT, THROTTLED, Attempt
from tests.simulation.overload.mutations import MUTATIONS
from tests.simulation.planted import find_bug
from tests.simulation.running import passing


@pytest.mark.parametrize("seed", range(7))
def test_an_overloaded_cluster_goes_on_serving(seed):
    assert passing("overload", seed).stats[f"attempts: {DONE}"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("overload", bug)


class Idle(Process):
    async def begin(self):
        pass


def test_work_delays_its_own_process_and_what_that_sends_but_no_other():
    world, seen = World(0), {}
    busy, other = (Idle(world, Network(world), name) for name in "ab")

    def note(what):
        return lambda: seen.update({what: round(world.now)})

    def work():
        busy.compute(3.0)
        world.after(1.0, note("sent"))

    for process in (busy, other):
        process.start()
        world.after(1.0, process.post, note(process))
    busy.post(work)
    world.run(10.0)
    assert list(seen.items()) == [(other, 1), (busy, 3), ("sent", 4)]


@pytest.mark.parametrize(
    ("outcome", "stored", "kinds"),
    [
        (DONE, "ab", []),
        (DONE, "", ["acknowledged-write-lost"]),
        (THROTTLED, "", []),
        (THROTTLED, "ab", ["throttled-write-done"]),
        (LEFT, "", []),
        (LEFT, "ab", []),
        (LEFT, "a", ["half-a-transaction"]),
    ],
)
def test_a_write_is_held_to_its_answer(outcome, stored, kinds):
    attempt = Attempt("TransactWriteItems", ("a", "b"), 0.0, 1.0, outcome)
    assert [kind for kind, _ in wrong_writes([attempt], set(stored))] == kinds


@pytest.mark.parametrize(
    ("outcomes", "is_served"),
    [
        ([], False),
        ([DONE] * 20 + [LEFT], True),
        ([DONE] * 19 + [LEFT], False),
        ([DONE] * 99 + [THROTTLED], False),
    ],
)
def test_service_allows_no_refusal_and_few_departures(outcomes, is_served):
    attempts = [Attempt("GetItem", (), 0.0, 1.0, each) for each in outcomes]
    assert (not unserved(attempts)) == is_served
