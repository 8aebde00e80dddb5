"""Records a seed that finds each planted bug: python -m tests.simulation.seeds [-k WORD] [other flags of pytest]

A change of the order of events shifts every run, so a seed in `seeds.json` may become stale and miss its bug. The
test then searches further seeds, and warns. This command runs the same tests with a wider search, and records what
they find. It exits with 1 if no seed finds a bug.

PYTEST_DONT_REWRITE, since the command has imported this module before pytest loads it as a plugin.
"""

import fcntl
import json
import os
import warnings
from collections.abc import Callable
from pathlib import Path

import pytest

RECORDED = Path(__file__).with_name("seeds.json")
TESTS = Path(__file__).parents[1]
TEST_NAME = "test_a_planted_bug_is_found"
"""The command runs the tests whose names begin like this."""
COMMAND = "python -m tests.simulation.seeds"
WIDER = 10
"""The command searches so many times as far as a test does."""


def recorded_seeds(simulator: str) -> dict[str, int]:
    """Return a seed that finds each bug of a simulator, by the bug's name."""
    return json.loads(RECORDED.read_text()).get(simulator, {})


def find_seed(simulator: str, bug: str, further: range, finds: Callable[[int], object]) -> int:
    """Return a seed with which a simulator notices a bug, or fail the test.

    Args:
        simulator: Its name in `seeds.json`.
        bug: The bug's name.
        further: The seeds that are searched if the recorded one is stale.
        finds: Runs one seed with the bug planted, and returns whether it was noticed.
    """
    recorded = recorded_seeds(simulator).get(bug)
    if recorded is not None and finds(recorded):
        return recorded
    if is_recording := os.environ.get("RECORD_SEEDS"):
        further = range(further.start, further.stop * WIDER, further.step)
    found = next((seed for seed in further if seed != recorded and finds(seed)), None)
    advice = "the simulator no longer notices it" if is_recording else f"run `{COMMAND}`"
    assert found is not None, f"{simulator}: no seed in {further} finds {bug!r}; {advice}"
    if is_recording:
        _record(simulator, bug, found)
    else:
        with warnings.catch_warnings(action="always"):  # other warnings fail their test
            warnings.warn(f"{simulator}: the seed of {bug!r} is stale; {advice}", stacklevel=2)
    return found


def _record(simulator: str, bug: str, seed: int) -> None:
    with Path(__file__).open() as lock:  # tests may run in several processes
        fcntl.flock(lock, fcntl.LOCK_EX)
        seeds = json.loads(RECORDED.read_text())
        seeds.setdefault(simulator, {})[bug] = seed
        new = RECORDED.with_suffix(".new")
        new.write_text(json.dumps(seeds, indent=2, sort_keys=True) + "\n")
        new.replace(RECORDED)


def pytest_configure(config: pytest.Config) -> None:
    """Include the long tests."""
    config.option.long = True


def pytest_itemcollected(item: pytest.Item) -> None:
    """Lift a test's time limit for the wider search. The command loads this module as a plugin."""
    item.add_marker(pytest.mark.timeout(0), append=False)


def main(flags: list[str]) -> int:
    """Run the tests of planted bugs so that they record their seeds. Return pytest's exit code."""
    files = [
        str(each) for each in sorted(TESTS.rglob("test_*.py")) if TEST_NAME in each.read_text()
    ]
    os.environ["RECORD_SEEDS"] = "1"
    return pytest.main(["-p", __name__, "-o", f"python_functions={TEST_NAME}", *files, *flags])
