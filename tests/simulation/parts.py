"""What all simulators of whole clusters are made of.

A `Part` is a workload, a source of faults or of an operator's actions, or a checker. A `Preset` combines parts in
one world, and `clusters.workload.simulate` plays it. The functions at the end drive that world from outside.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from typing import Any

from tests.simulation.clusters.world import Process, World
from tests.simulation.patching import Patch
from tests.support.clients.environment import NO_ANSWER, Json

ANSWER_S = 30.0
"""A call that has no answer by then counts as unanswered. Every deadline of a router is shorter."""


class Part:
    """One part of a run. A preset calls these methods in their order here.

    Attributes:
        is_on: Whether the part still begins new work.
    """

    is_on = True

    def patches(self) -> Iterable[Patch]:
        """Return what the part replaces in the product for the run, mostly in order to watch it."""
        return ()

    def set_up(self) -> None:
        """Create what the part needs. This may let time pass, and meets no fault."""

    def begin(self) -> None:
        """Begin the work that goes on in the background."""

    def stop(self) -> None:
        """Begin no more work. The faults have ended."""
        self.is_on = False

    def difference(self) -> object:
        """Return what the cluster has yet to do for this part; something false if nothing."""
        return ""

    def check(self) -> None:
        """Judge what must hold when no part has a difference."""


class Preset:
    """One seed of a simulator, constructed with the world, a directory for its disks, and its `ErrorLog`.

    Attributes:
        bounds: The product's constants that the run changes, mostly so that a few seconds reach them.
        faults_s: For about so long `fate` strikes.
        settle_s: Within this time after the faults no part may have a difference.
    """

    world: World
    fate: Any
    parts: Sequence[Part] = ()
    bounds: Sequence[Patch] = ()
    faults_s = 8.0
    settle_s = 90.0

    @classmethod
    def bounds_of(cls, seed: int) -> Sequence[Patch]:
        """Return the patches that must be in place before the preset is constructed."""
        return cls.bounds

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        """Return whether the seed draws the product's limits. One that checks a promised time does not."""
        return True

    def patches(self) -> Iterator[Patch]:
        """Yield the patches of the run. Each part's are in place before the next is asked, so wrappers nest."""
        for part in self.parts:
            yield from part.patches()

    def play(self) -> None:
        """Take all parts through the run. A violation raises."""
        for part in self.parts:
            part.set_up()
        for part in self.parts:
            part.begin()
        self.disturb()
        self.stop()
        self.converge(self.world.now + self.settle_s)
        self.check()

    def disturb(self) -> None:
        """Let time pass under faults, and end them."""
        self.fate.begin()
        self.world.run(self.world.now + self.faults_s * (0.6 + 0.6 * self.world.rng.random()))
        self.fate.end()

    def stop(self) -> None:
        for part in self.parts:
            part.stop()

    def converge(self, deadline: float) -> None:
        wait(self.world, self.difference, "not-converged", deadline - self.world.now)

    def difference(self) -> object:
        return next(filter(None, (part.difference() for part in self.parts)), "")

    def check(self) -> None:
        for part in self.parts:
            part.check()


def wait(
    world: World,
    why_not: Callable[[], object],
    kind: str,
    within_s: float = 60.0,
    poll_s: float = 0.5,
) -> None:
    """Let time pass until `why_not` returns something false. Otherwise its last answer is a violation."""
    deadline, known = world.now + within_s, None
    while reason := why_not():
        if isinstance(reason, str) and reason != known:
            world.log("WAITS", known := reason)
        if world.now > deadline:
            world.violate(kind, reason)
        world.run(world.now + poll_s)


def repeat(world: World, part: Part, rate: float, action: Callable[[], object]) -> None:
    """Call `action` about `rate` times a second while the part is on."""

    def again() -> None:
        if part.is_on:
            action()
            repeat(world, part, rate, action)

    if rate > 0:
        world.after(world.rng.expovariate(rate), again)


def attempt(router: Any, operation: str, /, **members: Any) -> tuple[int, Json]:
    """Send one request, and let time pass until its status and body are there."""
    answers: list[tuple[int, Json]] = []
    router.call(operation, members, lambda *answer: answers.append(answer))
    router.world.run(router.world.now + ANSWER_S, lambda: bool(answers))
    return answers[0] if answers else (NO_ANSWER, {})


def spawn(
    process: Process, work: Callable[[], Coroutine[Any, Any, Any]]
) -> list[asyncio.Task[Any]]:
    """Start a coroutine in a process's next turn, if that runs. Return a list that then holds the task."""
    tasks: list[asyncio.Task[Any]] = []
    process.world.bury(tasks)
    process.post(lambda: tasks.append(process.loop.create_task(work())))
    return tasks


def finish(process: Process, work: Coroutine[Any, Any, Any], within_s: float = 90.0) -> Any:
    """Run a coroutine in a process, let time pass until it has ended, and return its result."""
    world, tasks = process.world, spawn(process, lambda: work)
    if not world.run(world.now + within_s, lambda: bool(tasks) and tasks[0].done()):
        world.violate("never", f"not within {within_s} s")
    return tasks[0].result()
