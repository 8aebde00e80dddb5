"""Runs seeds, counts what they reach, and reports a failure."""

import pickle
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from tempfile import NamedTemporaryFile

from tests.model.checking.runs import Failure, run_scenario
from tests.model.checking.session import brief
from tests.model.drawing.scenarios import draw_scenario
from tests.model.drivers.in_process import InProcessCluster
from tests.model.drivers.processes import ProcessCluster
from tests.model.drivers.setups import Setup, draw_setup
from tests.model.notations.requests import request_of, table_definition
from tests.model.reference.steps import (
    DAX,
    GRPC,
    HTTP,
    LEGACY,
    MOVE_LEADERS,
    NOTATIONS,
    SPLIT,
    Disturbance,
    Read,
    Scenario,
    Step,
)
from tests.model.shrinking import shrink

STEPS_SHOWN_MAX = 8

_WITH_LEGACY = ("GetItem", "PutItem", "UpdateItem", "DeleteItem", "BatchGetItem", "Query", "Scan")
_WITHOUT_LEGACY = ("BatchWriteItem", "TransactGetItems", "TransactWriteItems")
_OF_PARTIQL = ("ExecuteStatement", "BatchExecuteStatement", "ExecuteTransaction")
GOALS = (
    *(
        f"{name} over {each}"
        for name in _WITH_LEGACY + _WITHOUT_LEGACY
        for each in (HTTP, GRPC, DAX)
    ),
    *(f"{name} over {each}" for name in _OF_PARTIQL for each in (HTTP, GRPC)),
    *(f"{name} with {LEGACY}" for name in _WITH_LEGACY),
    *(
        f"pages of a {kind} with {each}"
        for kind in ("table", "local index", "global index")
        for each in NOTATIONS
    ),
    *(f"unprocessed items over {each}" for each in (HTTP, GRPC, DAX)),
    *(f"{each} between pages" for each in (SPLIT, MOVE_LEADERS)),
    *(f"concurrent {each}" for each in (SPLIT, MOVE_LEADERS)),
    "unprocessed keys",
    "throttled request",
    "throttled statement in a batch",
    "pages without a sort key",
    "pages of a parallel scan",
    "pages with a multi-attribute key",
    "pages ordered by partition key",
    "page cut by its size",
    "page behind a deleted item",
    "item of exactly 400 KB",
    "token with the same request",
    "token with another request",
    "ConditionalCheckFailedException",
    "DuplicateItemException",
    "TransactionCanceledException",
    "ValidationException",
)
"""What a campaign must have seen in the cluster's answers. That it was drawn is not enough."""


@dataclass
class Campaign:
    """Runs of several seeds, each on a new cluster. `thresholds` overrides each seed's choice of them."""

    has_processes: bool = False
    thresholds: str | None = None
    reached: Counter[str] = field(default_factory=Counter)

    def setup(self, seed: int) -> Setup:
        return draw_setup(seed, has_processes=self.has_processes, choice=self.thresholds)

    def run(self, seed: int) -> Failure | None:
        return run_on(self.setup(seed), draw_scenario(seed), self.reached)

    def missed(self) -> list[str]:
        return [goal for goal in GOALS if not self.reached[goal]]

    def report(self, seed: int, failure: Failure, shrink_s: float) -> str:
        """Shrink a seed's failure for up to `shrink_s` seconds. Returns it as text, with commands to repeat it."""
        setup, deadline = self.setup(seed), time.monotonic() + shrink_s
        smaller = shrink(failure, partial(run_on, setup))
        while time.monotonic() < deadline and (found := next(smaller, None)):
            failure = found
        with NamedTemporaryFile(prefix=f"model-{seed}-", suffix=".pickle", delete=False) as file:
            pickle.dump((setup, failure.scenario), file)
        flags = (
            f"--seeds {seed} --thresholds {setup.thresholds}" + " --processes" * self.has_processes
        )
        return (
            f"{describe(failure)}\n"
            f"Repeat the seed:    python -m tests.model {flags}\n"
            f"Repeat these steps: python -m tests.model --replay {file.name}"
        )


def run_on(setup: Setup, scenario: Scenario, reached: Counter[str] | None = None) -> Failure | None:
    """Run a scenario on a new cluster."""
    with ExitStack() as stack:
        cluster = (ProcessCluster if setup.has_processes else InProcessCluster)(stack, setup)
        return run_scenario(scenario, cluster, Counter() if reached is None else reached)


def describe(failure: Failure) -> str:
    """Return the tables, the last requests and the mismatch of a failure."""
    lines = [f"CreateTable {table_definition(table, 1)}" for table in failure.scenario.tables]
    steps = list(enumerate(failure.scenario.steps, 1))[-STEPS_SHOWN_MAX:]
    lines += (f"{number}. {_described(step)}" for number, step in steps)
    return "\n".join((*lines, f"MISMATCH in {failure.mismatch}"))


def _described(step: Step) -> str:
    if isinstance(step, Disturbance):
        return f"{'concurrent ' * step.is_concurrent}{step.kind} in {step.table.name} {step.index.name}"
    operation, members = request_of(step)
    text = f"{operation} over {step.route.transport} {brief(members)}"
    if isinstance(step, Read):
        text += (
            f", with limits {step.limits}"
            + ", deleting the first page's last item" * step.deletes_last_key
        )
        if step.disturbance:
            text += f", after the first page a {_described(step.disturbance)}"
    return text
