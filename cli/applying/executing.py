"""Carries out the plan of one table.

Each round reads the table, waits while the cluster is changing it, plans again, and sends the first step. They end
when a plan has no step, so success means that the table was seen to match. Nothing is remembered between rounds
but what was sent, which is why a killed run needs no repair.

Invariants:
    - A step that loses something is sent only if the plan that the user saw has it, and only to the same table.
    - No request is sent more than `SENDS_MAX` times, so every run ends.
"""

import json
from collections import Counter
from collections.abc import Callable
from typing import Final

from cli.applying.live import Live
from cli.applying.observing import Cluster
from cli.applying.planning.steps import Plan, Step
from cli.applying.settings import CAN_BE_LEFT_OUT, Setting
from cli.base.failures import CommandFailed
from cli.client.endpoints import Refused
from cli.client.passing_errors import Cause

SENDS_MAX: Final = 3
"""How often one request is sent. A second time helps if something else was in the way; more than three mean that
the request has no effect, or that somebody keeps undoing it."""


class StepFailed(Exception):
    """A table cannot be made to match. The message is for the user."""


def carry_out(
    shown: Plan, plan_for: Callable[[Live], Plan], cluster: Cluster, say: Callable[[str], None]
) -> Plan:
    """Take the steps of a table, and return its last plan, which has none.

    Args:
        shown: The plan that the user has seen.
        plan_for: Plans the same table from another state.
        cluster: Where the table is.
        say: Gets each step when the cluster has accepted it.

    Raises:
        StepFailed: The table does not match, but other tables may go on.
        CommandFailed: The cluster does not answer, or the time to wait is over.
    """
    sent: Counter[str] = Counter()
    refusal: Refused | None = None
    last = ""
    while True:
        plan = plan_for(_settled(shown, cluster))
        if plan.obstacles:
            raise StepFailed(plan.obstacles[0])
        if not plan.steps:
            return plan
        step = plan.steps[0]
        request = json.dumps([step.operation, step.request])
        if step.loss and not _was_shown(step, plan, shown):
            raise StepFailed(f"it has changed since the plan, and would now need this: {step.text}")
        # A refusal counts only now that the step is still needed: the answer to an earlier attempt may be lost.
        if request == last and (problem := _problem(step, plan.live, refusal, sent[request])):
            raise StepFailed(problem)
        if sent[request] >= SENDS_MAX:
            raise StepFailed(f"cannot {step.text}: something keeps undoing it")
        sent[request] += 1
        last, refusal = request, None
        try:
            endpoint = cluster.scaling if step.setting == Setting.AUTO_SCALING else cluster.tables
            endpoint.call(step.operation, step.request)
        except Refused as error:
            refusal = error
        except CommandFailed as error:  # such as a limit that has outlasted the retries
            raise StepFailed(f"cannot {step.text}: {error}") from None
        else:
            say(f"  {shown.name}: {step.text}")


def _settled(shown: Plan, cluster: Cluster) -> Live:
    """Read a table until no change of it is under way. The changes of a locked table may never end."""
    pauses = cluster.pauses()
    while (live := cluster.observe(shown.name, shown.wanted)).under_way and not live.lock:
        try:
            pauses.wait(f"{shown.name}: {live.under_way[0]}")
        except CommandFailed as error:
            raise CommandFailed(f"{error}, and --timeout is over; the cluster goes on") from None
    return live


def _was_shown(step: Step, plan: Plan, shown: Plan) -> bool:
    """Whether the user has seen a step, for this very table: one with the same name may have taken its place."""
    if not any((it.operation, it.request) == (step.operation, step.request) for it in shown.steps):
        return False
    old, new = ((each.live.table or {}).get("TableId") for each in (shown, plan))
    is_own = any(it.operation == "CreateTable" for it in shown.steps)
    return old == new or (is_own and step.operation != "DeleteTable")


def _problem(step: Step, live: Live, refusal: Refused | None, sends: int) -> str:
    """Say why a step that was just sent has not worked; empty if it is worth sending again."""
    if refusal is not None:
        if refusal.cause is Cause.TABLE_BUSY and sends < SENDS_MAX:
            return ""
        reason = f"{refusal.code}: {refusal.reason}"
    elif step.about is not None and step.about in live.failures:
        reason = live.failures[step.about]
    elif sends < SENDS_MAX:
        return ""
    else:
        reason = f"the cluster accepts {step.operation}, but the table stays as it was"
    word = step.setting.word if step.setting else ""
    way = f"; --leave-out {word} goes on without it" if word in CAN_BE_LEFT_OUT else ""
    return f"cannot {step.text}: {reason}{way}"
