"""Runs the tests and commands of a part, and records each result while the part still runs."""

import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.gates.parts import PYTHON, Part
from tests.gates.record import Journal, Result, whole_lines
from tests.gates.tree import Tree

SAVED_EVERY_S = 10.0
"""A kill loses the results of at most so long."""
_PYTEST_WAS_INTERRUPTED = 2
_STEERING = (
    *("PYTEST_", "PYTHONOPTIMIZE", "PYTHONPATH", "HYPOTHESIS_", "MAKEFLAGS", "VENV", "TEST_"),
    *("CONSOLE_", "ADVICE_", "READERS_", "QUORATE_TEST_INSTALLED"),
)
_STEERING_ENDS = ("_ARGS", "_SEED", "_SEEDS")
"""Variables that begin or end like this would change what a test or `make` does, unseen by any digest."""


class Check(NamedTuple):
    """A test or a command, with the digest of its inputs."""

    name: str
    digest: str
    is_command: bool = False


class NoProof(Exception):
    """A run has proved nothing, and none of its results is kept. The text says why."""


def variables() -> dict[str, str]:
    """Return the environment of all that the gate starts."""
    kept = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(_STEERING) and not name.endswith(_STEERING_ENDS)
    }
    return kept | {"CONSOLE_PICTURES": os.path.abspath("build/pictures")}


def list_checks(parts: Mapping[str, Part], tree: Tree) -> dict[str, list[Check]]:
    """Have pytest collect all tests, and return the checks of each part."""
    with tempfile.TemporaryDirectory() as folder:
        listed = Path(folder, "parts.json")
        command = [PYTHON, "-m", "pytest", "-qq", "--collect-only", f"--list-parts={listed}"]
        done = subprocess.run(command, env=variables(), capture_output=True, text=True, check=False)
        if done.returncode:
            raise NoProof(f"{done.stdout}{done.stderr}pytest cannot collect the tests")
        tests = json.loads(listed.read_text())
    checks: dict[str, list[Check]] = {name: [] for name in parts}
    for test, name in tests.items():
        if name in parts:
            digest = tree.digest(test.partition("::")[0], needs_tools=parts[name].needs_tools)
            checks[name].append(Check(test, digest))
    for name, part in parts.items():
        for line, program, installs_last_commit in part.commands:
            digest = tree.digest(
                program, needs_tools=part.needs_tools, installs_last_commit=installs_last_commit
            )
            checks[name].append(Check(line, digest, is_command=True))
    return checks


class PartRun:
    """One run of some checks of a part. A failure stops none of the other checks."""

    def __init__(self, part: Part, tree: Tree, journal: Journal) -> None:
        self._part, self._tree, self._journal = part, tree, journal

    def run(self, checks: Sequence[Check]) -> None:
        """Run the tests, and then the commands. Raises `NoProof`."""
        try:
            if tests := {each.name: each.digest for each in checks if not each.is_command}:
                self._run_tests(tests)
            for check in checks:
                if check.is_command:
                    self._run_command(check)
        except NoProof:
            self._journal.discard()
            raise

    def _save(self, results: list[Result]) -> None:
        if self._tree.has_changed():
            raise NoProof("files or installations have changed during the run")
        self._journal.add(results)

    def _run_command(self, check: Check) -> None:
        print(f"-- {check.name}", flush=True)
        began = time.monotonic()
        code = subprocess.call(check.name, shell=True, env=variables())
        seconds = round(time.monotonic() - began, 2)
        self._save([Result(check.name, check.digest, "failed" if code else "passed", seconds)])

    def _run_tests(self, digests: Mapping[str, str]) -> None:
        with tempfile.TemporaryDirectory() as folder:
            only, outcomes = Path(folder, "only.json"), Path(folder, "outcomes.jsonl")
            only.write_text(json.dumps(list(digests)))
            outcomes.touch()
            files = dict.fromkeys(test.partition("::")[0] for test in digests)
            command = [PYTHON, "-m", "pytest", "-q", "--durations=20", *files]
            command += [f"--only={only}", f"--outcomes={outcomes}"]
            if (jobs := min(self._part.jobs, len(digests))) > 1:
                command += [f"-n{jobs}", "--dist=loadgroup", "--no-loadscope-reorder"]
            with subprocess.Popen(command, env=variables()) as process:
                results = self._follow(process, outcomes, digests)
        was_stopped = process.returncode < 0 or process.returncode == _PYTEST_WAS_INTERRUPTED
        if process.returncode and not was_stopped and "failed" not in (r.outcome for r in results):
            raise NoProof(f"pytest has exited with {process.returncode}, although no test failed")

    def _follow(
        self, process: subprocess.Popen[bytes], outcomes: Path, digests: Mapping[str, str]
    ) -> list[Result]:
        """Save what pytest reports until it ends, and return all of that."""
        saved: list[Result] = []

        def unsaved() -> list[Result]:
            lines = map(json.loads, whole_lines(outcomes.read_text())[len(saved) :])
            return [Result(test, digests[test], *ending) for test, *ending in lines]

        while True:
            try:
                process.wait(SAVED_EVERY_S)
            except subprocess.TimeoutExpired:
                pass
            except KeyboardInterrupt:
                # The signal has also reached the tests' servers, so the last failures may be its work.
                self._save([each for each in unsaved() if each.outcome == "passed"])
                raise
            new = unsaved()
            try:
                self._save(new)
            except NoProof:
                process.send_signal(signal.SIGINT)
                raise
            saved += new
            if process.returncode is not None:
                return saved
