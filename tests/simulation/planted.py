"""Shows that a simulator finds a planted bug: by the harm that the bug names, and with a control.

Beside a simulator's `MUTATIONS`, which has the patches, `HARMS` has each bug's `Harm`. No seed is recorded, since
any change of the order of events shifts every run. So a bug must be one that about every fifth seed finds. The
`Harm` of a rarer one aims the run at it, or the bug gets a directed scene.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, NamedTuple
from unittest import mock

from tests.simulation.garbage import collect
from tests.simulation.options import Violation
from tests.simulation.patching import Patch
from tests.simulation.simulators import SIMULATORS

SEEDS = range(60)
"""The budget. It misses a bug that one seed in five finds less than once in 600,000 times."""
GENERAL_KINDS = (
    "error-logged",
    "loop",
    "escaped-exit",
    "not-converged",
    "never",
    "answer",
    "assertion",
    "fatal",
)
"""Nearly any bug can end a run with one of these, as with an exception. So they count only with a pattern."""
TEXT_MAX = 200
"""A report cuts the text of a violation here."""

Patches = Patch | Sequence[Patch] | Callable[[], AbstractContextManager[object]]
"""One patch, several, or a function that returns the context in which they are in place."""


class Harm:
    """What a planted bug must cause, and the run that aims at it.

    Args:
        violations: Any of these shows the bug. Each is `KIND` or `KIND: PATTERN`. The kind is a `Violation`'s, or
            the class of another exception. The pattern is searched in the text behind the kind.
        aim: Patches of the simulator, or of the product's limits, that are in place with and without the bug.
        options: Further arguments of the simulator, such as a plot.
    """

    def __init__(self, *violations: str, aim: Patches = (), **options: Any) -> None:
        assert violations, "a planted bug names its violation"
        for kind, _, pattern in (each.partition(": ") for each in violations):
            is_general = kind in GENERAL_KINDS or kind.endswith(("Error", "Exception"))
            assert pattern or not is_general, f"{kind} needs a pattern"
        self.violations, self.aim, self.options = violations, aim, options

    def is_shown_by(self, ending: str) -> bool:
        """Return whether a run that has ended with `KIND: TEXT` shows this harm."""
        kind, _, text = ending.partition(": ")
        named = (each.partition(": ") for each in self.violations)
        return any(kind == it and re.search(pattern, text, re.DOTALL) for it, _, pattern in named)


class Found(NamedTuple):
    """The first seed that shows a bug, how many were tried, and its violation."""

    seed: int
    tries: int
    violation: str

    def __str__(self) -> str:
        return f"found at try {self.tries}, by seed {self.seed}: {self.violation[:TEXT_MAX]}"


class Unproved(AssertionError):
    """No seed of the budget shows the bug's harm, or the seed that does also fails without the bug."""


_passed_controls: dict[object, Harm] = {}
"""Many bugs are found by the same run, whose control need run only once. A key quotes the addresses of objects, so
its value keeps them alive."""


def find(simulate: Callable[..., object], bug: Patches, harm: Harm, seeds: range = SEEDS) -> Found:
    """Search for a seed that shows a bug's harm, and run it again without the bug. Print the tries.

    Args:
        simulate: Runs a seed with the harm's options, and raises what it finds. A control that has passed is not
            repeated for the same function, so the run must depend on no patch but `harm.aim`.
        bug: What plants the bug.
        harm: What the bug must cause.
        seeds: Only the command passes others than the budget.

    Raises:
        Unproved: It lists the other violations that were seen.
    """
    others = []
    for tries, seed in enumerate(seeds, 1):
        with planted(harm.aim), planted(bug):
            ending = ending_of(simulate, seed, harm.options)
        if ending and harm.is_shown_by(ending):
            _control(simulate, seed, harm)
            print(found := Found(seed, tries, ending), flush=True)
            return found
        if ending:
            others.append(f"\n  seed {seed}: {ending[:TEXT_MAX]}")
    seen = "".join(others) or " none"
    raise Unproved(f"no seed in {seeds} shows {' or '.join(harm.violations)}; others seen:{seen}")


def find_bug(simulator: str, bug: str, seeds: range = SEEDS) -> Found:
    """`find` a bug of a simulator that `simulators.py` lists, by their names."""
    listed = SIMULATORS[simulator]
    return find(listed.simulate, listed.mutations[bug], listed.harms[bug], seeds)


def _control(simulate: Callable[..., object], seed: int, harm: Harm) -> None:
    run = (simulate, seed, repr(harm.options), repr(harm.aim))
    if run in _passed_controls:
        return
    with planted(harm.aim):
        ending = ending_of(simulate, seed, harm.options)
    if ending:
        raise Unproved(f"seed {seed} fails without the bug too: {ending}")
    _passed_controls[run] = harm


@contextmanager
def planted(patches: Patches) -> Iterator[None]:
    """Put patches in place for a while."""
    with ExitStack() as stack:
        if callable(patches):
            stack.enter_context(patches())
        else:
            is_single = len(patches) == 3 and isinstance(patches[1], str)
            for patch in [patches] if is_single else patches:
                stack.enter_context(mock.patch.object(*patch))
        yield


def ending_of(simulate: Callable[..., object], seed: int, options: dict[str, Any]) -> str:
    """Run a seed, and return what it has raised as `KIND: TEXT`, or nothing if it has passed."""
    ending = ""
    try:
        simulate(seed, **options)
    except Exception as error:
        ending = str(error) if isinstance(error, Violation) else f"{type(error).__name__}: {error}"
        if re.search(r"TypeError.*argument", f"{ending} {error.__cause__!r}"):
            raise  # the product has moved on, and what was to stand in its place has not
    collect()  # also what the violation held
    return ending
