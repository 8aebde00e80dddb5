"""Run what a release must pass beside `.ci/run`, and go on where an earlier run has stopped.

A test or command runs unless it has passed on the same inputs: the same files of the product, the same files of
`tests/` that it uses, and the same Python, packages and tools. A skip is no pass. A test that has both failed and
passed on the same inputs is an open fault, which only a change of its inputs closes.

The exit code is 0 if all of the chosen parts have passed, and 1 if not.
"""

import argparse
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from tests.gates.parts import CAMPAIGN, GATE, Part
from tests.gates.record import Journal, Record, default_folder
from tests.gates.running import Check, NoProof, PartRun, list_checks, variables
from tests.gates.tree import Tree

NAMED_MAX = 20
"""So many checks of a part are named when they have failed or skipped. The others are counted."""


def install(*, needs_tools: bool) -> None:
    """Bring the environment, and if need be the programs beside it, to what the tree asks for."""
    for command in (
        ["make", "-s", ".venv/.with-sql"],
        *([[".ci/install-tools"]] if needs_tools else []),
    ):
        if subprocess.call(command, env=variables()):
            raise NoProof(f"`{' '.join(command)}` has failed")


def run(
    parts: Mapping[str, Part], checks: dict[str, list[Check]], tree: Tree, folder: Path
) -> None:
    """Run each part's checks that have no pass yet."""
    record = Record(folder)
    for name, part in parts.items():
        due = [
            check
            for check in checks[name]
            if record.verdict(check.name, check.digest) in ("not run", "failed", "skipped")
        ]
        if due:
            print(f"== {name}: {len(due)} of {len(checks[name])} to run", flush=True)
            began = time.monotonic()
            PartRun(part, tree, Journal(folder, name)).run(due)
            print(f"== {name} took {(time.monotonic() - began) / 60:.1f} min", flush=True)


def report(parts: Mapping[str, Part], checks: dict[str, list[Check]], folder: Path) -> bool:
    """Print what each part has proved, and what stands against it. Return whether all have passed."""
    record, passed_parts, all_minutes = Record(folder), 0, 0.0
    for name, part in parts.items():
        verdicts = {check.name: record.verdict(check.name, check.digest) for check in checks[name]}
        counts = Counter(verdicts.values())
        minutes = sum(
            record.seconds(check.name, check.digest) / 60 / (1 if check.is_command else part.jobs)
            for check in checks[name]
        )
        told = ", ".join(f"{count} {verdict}" for verdict, count in counts.most_common())
        print(f"{name:12} {minutes:5.1f} min  {told or 'has no checks'}")
        wrong = [each for each in verdicts.items() if each[1] not in ("passed", "not run")]
        for check, verdict in wrong[:NAMED_MAX]:
            print(f"    {verdict}: {check}")
        passed_parts += counts.keys() == {"passed"}
        all_minutes += minutes
    print(f"{passed_parts} of {len(parts)} parts have passed on these files.", end=" ")
    print(f"What has run took about {all_minutes:.0f} min. The record is in {folder}")
    return passed_parts == len(parts)


def _listed(title: str, parts: Mapping[str, Part]) -> str:
    return "\n".join([title, *(f"  {name:12} {part.summary}" for name, part in parts.items())])


def main(
    argv: list[str], gate: Mapping[str, Part] = GATE, campaign: Mapping[str, Part] = CAMPAIGN
) -> int:
    """Do what the command line asks for, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog=".ci/release",
        description=__doc__,
        epilog=f"{_listed('the gate:', gate)}\n\n{_listed('the optional campaign:', campaign)}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help="only these (all of the gate)")
    parser.add_argument("--campaign", action="store_true", help="all parts of the campaign")
    parser.add_argument("--status", action="store_true", help="run no test, and only report")
    options = parser.parse_args(argv)
    known = {**gate, **campaign}
    if unknown := [name for name in options.parts if name not in known]:
        parser.error(f"no such part: {', '.join(unknown)}. The parts are {', '.join(known)}")
    names = [*options.parts, *(campaign if options.campaign else ())] or gate
    parts, folder = {name: known[name] for name in names}, default_folder()
    try:
        install(needs_tools=not options.status and any(each.needs_tools for each in parts.values()))
        tree = Tree()
        checks = list_checks(parts, tree)
        if not options.status:
            run(parts, checks, tree, folder)
        if tree.has_changed():
            raise NoProof("files or installations have changed during the run")
    except NoProof as error:
        print(f"{error}. Nothing of the part that was running is kept.", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("interrupted; the same command goes on from here", file=sys.stderr)
        return 130
    return 0 if report(parts, checks, folder) else 1


if __name__ == "__main__":
    # A shell starts background jobs with SIGINT ignored. Only the tests would then stop, and the gate go on.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
