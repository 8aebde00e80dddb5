"""Run what a release must pass beside `.ci/run`, and say which parts have passed on which commit.

Without a PART, all parts run that have not passed on this commit yet. A failed part does not stop the others.
The exit code is 0 if all that ran have passed; with --status, if every part has passed on this commit.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Mapping

from tests.gates import results
from tests.gates.parts import PARTS, Part


def run(name: str, part: Part) -> bool:
    """Install what a part needs, run its commands until one fails, and record the result."""
    commit, began = results.tested_commit(), time.monotonic()
    folder = results.FOLDER / commit
    folder.mkdir(parents=True, exist_ok=True)

    def passes(command: str) -> bool:
        print(f"== {name}: {command}", flush=True)
        return not subprocess.call(command, shell=True, env=os.environ | {"RESULTS": str(folder)})

    installing = [".ci/install-tools"] if part.needs_tools else []
    has_passed = all(map(passes, [*installing, *part.commands]))
    if results.tested_commit() != commit:
        commit = results.UNCOMMITTED
    results.record(results.Result(name, commit, has_passed, time.monotonic() - began))
    return has_passed


def report(parts: Mapping[str, Part]) -> bool:
    """Print each part's last result. Return whether all have passed on this commit."""
    commit = results.tested_commit()
    latest, passed = results.latest(commit), results.passed_on(commit) & parts.keys()
    for name in parts:
        if result := latest.get(name):
            outcome = "passed" if result.has_passed else "FAILED"
            print(f"{name:18} {outcome} on {result.commit} in {result.seconds / 60:.1f} min")
        else:
            print(f"{name:18} not run")
    print(f"{len(passed)} of {len(parts)} parts have passed on this tree ({commit})")
    return len(passed) == len(parts)


def main(argv: list[str], parts: Mapping[str, Part] = PARTS) -> int:
    """Do what the command line asks for, and return the exit code."""
    listed = (f"  {name:18} {'; '.join(part.commands)}" for name, part in parts.items())
    parser = argparse.ArgumentParser(
        prog=".ci/release",
        description=__doc__,
        epilog="\n".join(["parts:", *listed]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help="run only these")
    parser.add_argument("--status", action="store_true", help="run nothing, and only report")
    options = parser.parse_args(argv)
    if unknown := [name for name in options.parts if name not in parts]:
        parser.error(f"no such part: {', '.join(unknown)}. The parts are {', '.join(parts)}")
    if options.status:
        return 0 if report(parts) else 1
    passed = results.passed_on(results.tested_commit())
    names = options.parts or [name for name in parts if name not in passed]
    outcomes = [run(name, parts[name]) for name in names]
    report(parts)
    return 0 if all(outcomes) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
