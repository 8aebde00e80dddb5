"""Follows the tutorial and then the checklist for production on one real cluster, as their pages have them.

A step of a page is a shell block under a comment `<!-- step: NAME -->`. A `text` block right after it shows lines
that the step prints, in which `...` stands for anything.
"""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import running_cluster
from tests.docs.examples import ROOT, blocks_of

TUTORIAL = ROOT / "docs/run/tutorial.md"
CHECKLIST = ROOT / "docs/run/production.md"
_STEP = re.compile(
    r"<!-- step: ([\w-]+) -->\n```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", flags=re.DOTALL
)
STEP_TIMEOUT_S = 300
"""A step takes seconds. This only keeps a command that hangs from holding up the whole run."""
NEED_A_LEADER = {"look", "freeze", "look-again", "scrub", "zones"}
"""Steps that see a single moment and can be repeated. On a busy machine, that moment may be in an election."""
ATTEMPTS = 5
"""Each attempt starts a program, which takes longer than an election."""


class Step(NamedTuple):
    """The commands of one step, and the part of their output that the page shows."""

    name: str
    commands: str
    shown: str = ""


SECURE_THE_CLUSTER = Step(
    "secure",
    """
    unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
    quorate auth mode report
    until [ -s .quorate/root.key ]; do quorate auth; done
    export AWS_SHARED_CREDENTIALS_FILE=.quorate/root.key
    until quorate auth mode enforce; do quorate auth; done
    while aws dynamodb list-tables --no-sign-request; do :; done
    quorate certs create certs
    """,
)
"""Gives the open cluster what the checklist expects of a deployed one: signatures, and certificates to show.

The loops wait until the admin has generated and stored the root key, and until the router has learnt of the mode.
"""


def steps_of(page: Path) -> list[Step]:
    return [Step(*found) for found in _STEP.findall(page.read_text())]


def _normalised(line: str) -> str:
    """Drop what differs between runs: the widths of columns, and the numbers of groups, replicas and nodes."""
    line = " ".join(line.split())
    line = re.sub(r"^(group )?\d+ ", "GROUP ", line)
    return re.sub(r"\d+ storage-az\d-0 az\d", "REPLICA", line)


def lines_not_printed(shown: str, printed: str) -> list[str]:
    """Return the shown lines that match no printed line. Each printed line matches once, in any order."""
    unmatched = [_normalised(line) for line in printed.splitlines()]
    missing = []
    for line in shown.splitlines():
        if line == "...":
            continue
        pattern = ".*".join(re.escape(part) for part in _normalised(line).split("..."))
        match = next((each for each in unmatched if re.fullmatch(pattern, each)), None)
        if match is None:
            missing.append(line)
        else:
            unmatched.remove(match)
    return missing


class Reader:
    """Types steps into a shell in one folder. Each step runs by itself, but gets the variables of earlier ones."""

    def __init__(self, folder: Path, endpoint: str) -> None:
        self._folder = folder
        self._endpoint = endpoint
        self._environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("AWS_", "QUORATE_"))
        } | NO_AWS_ACCOUNT
        self._environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        (folder / "variables.sh").touch()

    def follow(self, *steps: Step) -> None:
        """Run the steps in order, and fail at the first that fails or prints something else than its page shows."""
        for step in steps:
            for _ in range(ATTEMPTS if step.name in NEED_A_LEADER else 1):
                if not (problem := self._run(step)):
                    break
            assert not problem, f"step {step.name}: {problem}"

    def _run(self, step: Step) -> str:
        """Run one step, and return what went wrong, or nothing."""
        commands = step.commands.replace("http://127.0.0.1:8000", self._endpoint)
        script = f". ./variables.sh\nset -ax\n{commands}\nexport -p >variables.sh"
        done = subprocess.run(
            ["bash", "-ec", script],
            cwd=self._folder,
            env=self._environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=STEP_TIMEOUT_S,
        )
        if done.returncode != 0:
            return f"exit code {done.returncode}\n{done.stdout}{done.stderr[-1500:]}"
        missing = lines_not_printed(step.shown, done.stdout)
        return f"{missing} is not in\n{done.stdout}" if missing else ""


@pytest.mark.parametrize("page", [TUTORIAL, CHECKLIST], ids=lambda page: page.name)
def test_every_block_of_the_page_belongs_to_a_step(page):
    steps = steps_of(page)
    of_steps = [text for step in steps for text in (step.commands, step.shown) if text]
    assert of_steps == [block.text for block in blocks_of(page)]
    assert len({step.name for step in steps}) == len(steps)


def test_a_shown_line_must_be_printed_as_often_as_it_is_shown():
    printed = "2  orders  3  storage-az3-0  az3  follower  2\ncluster 4f: NOT HEALTHY\n"
    follower = "1 orders 1 storage-az1-0 az1 follower ..."
    assert lines_not_printed(f"cluster ...: NOT HEALTHY\n...\n{follower}", printed) == []
    assert lines_not_printed(f"{follower}\n{follower}", printed) == [follower]
    assert lines_not_printed("cluster ...: healthy", printed) == ["cluster ...: healthy"]


def test_the_tutorial_and_the_checklist_do_what_they_say(tmp_path):
    start, *lessons, stop = steps_of(TUTORIAL)
    assert start.commands == "quorate up\n"  # The harness runs this, but on free ports.
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    with running_cluster(tmp_path / ".quorate") as cluster:
        reader = Reader(tmp_path, cluster.http)
        reader.follow(*lessons)
        reader.follow(SECURE_THE_CLUSTER, *steps_of(CHECKLIST))
        reader.follow(stop)
        assert cluster.up_process.wait(timeout=60) == 0

    (group,) = yaml.safe_load((tmp_path / "quorate-alerts.yml").read_text())["groups"]
    assert all(rule["annotations"]["runbook_url"].startswith("https://") for rule in group["rules"])
