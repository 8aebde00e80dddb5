"""The record of which parts of `.ci/release` have passed on which commit. It lies in `build/release/`."""

import json
import subprocess
from pathlib import Path
from typing import NamedTuple

FOLDER = Path("build/release")
UNCOMMITTED = "uncommitted"
"""Stands for the commit if the files differed from it at the start or at the end of a part."""


class Result(NamedTuple):
    """How one run of a part ended."""

    part: str
    commit: str
    has_passed: bool
    seconds: float


def tested_commit() -> str:
    """Return the commit that the working directory has, or `UNCOMMITTED`."""
    if subprocess.check_output(["git", "status", "--porcelain"]):
        return UNCOMMITTED
    return subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], text=True).strip()


def record(result: Result) -> None:
    """Add a result to the record."""
    with (FOLDER / "results.jsonl").open("a") as file:
        print(json.dumps(result._asdict()), file=file)


def latest(commit: str) -> dict[str, Result]:
    """Return each part's last result on this commit, or else its last one on any."""
    file = FOLDER / "results.jsonl"
    lines = file.read_text().splitlines() if file.exists() else []
    results = [Result(**json.loads(line)) for line in lines]
    return {each.part: each for each in sorted(results, key=lambda each: each.commit == commit)}


def passed_on(commit: str) -> set[str]:
    """Name the parts whose last run on this commit has passed. A run on changed files proves nothing."""
    return {
        part
        for part, result in latest(commit).items()
        if result.has_passed and result.commit == commit != UNCOMMITTED
    }
