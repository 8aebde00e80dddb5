"""The record of how tests and commands have ended, each under the digest of its inputs (`tree.py`).

The record names no commit and lies outside the checkout, so it holds in every clone on the machine. Each run of a
part writes a file of its own, with one JSON line for each result.
"""

import json
import os
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Literal, NamedTuple

KEPT_S = 30 * 86_400
"""Older files are deleted."""

Outcome = Literal["passed", "failed", "skipped"]
Verdict = Literal["passed", "failed", "skipped", "not run", "passed only when repeated"]


def default_folder() -> Path:
    """Return the record's place in the user's cache."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "quorate-gate"


class Result(NamedTuple):
    """How one test or command has ended. `name` is the test's node ID, or the command."""

    name: str
    digest: str
    outcome: Outcome
    seconds: float


def whole_lines(text: str) -> list[str]:
    """Split a text into lines, without a last one that is still being written or that a kill has cut off."""
    return text.split("\n")[:-1]


class Record:
    """All results in a folder, as they are when this object is made."""

    def __init__(self, folder: Path) -> None:
        self._results: dict[tuple[str, str], list[Result]] = defaultdict(list)
        for file in sorted(folder.glob("*.jsonl")):
            if file.stat().st_mtime < time.time() - KEPT_S:
                file.unlink()
                continue
            for line in whole_lines(file.read_text()):
                result = Result(*json.loads(line))
                self._results[result.name, result.digest].append(result)

    def verdict(self, name: str, digest: str) -> Verdict:
        """Judge a test or command by all of its results on these inputs."""
        outcomes = {result.outcome for result in self._results[name, digest]}
        if {"passed", "failed"} <= outcomes:
            return "passed only when repeated"
        return next(
            (each for each in ("failed", "passed", "skipped") if each in outcomes), "not run"
        )

    def seconds(self, name: str, digest: str) -> float:
        """Return how long the last run on these inputs took, or 0."""
        return next((result.seconds for result in reversed(self._results[name, digest])), 0.0)


class Journal:
    """The file of one run of a part."""

    def __init__(self, folder: Path, part: str) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._file = folder / f"{time.strftime('%Y%m%dT%H%M%S')}-{part}-{os.urandom(3).hex()}.jsonl"

    def add(self, results: Iterable[Result]) -> None:
        """Append results."""
        with self._file.open("a") as file:
            file.writelines(f"{json.dumps(result)}\n" for result in results)

    def discard(self) -> None:
        """Take back all that was added."""
        self._file.unlink(missing_ok=True)
