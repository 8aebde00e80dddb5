"""The plan and the result of a run, as text and as JSON. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cli.applying.planning.steps import Plan
from cli.applying.wanted import LeftOut
from cli.client.definitions import Members, stream_of

_LINE_LENGTH: Final = 100
"""A longer list of names gets a line for each. The CDK's names alone can fill one."""


def plan_lines(plans: Sequence[Plan], left_out: Sequence[LeftOut]) -> Iterator[str]:
    """Yield what is left out, then each table with its steps."""
    by_reason: dict[str, list[str]] = {}
    for each in left_out:
        by_reason.setdefault(each.why, []).append(each.what)
    if by_reason:
        yield "Left out:"
        for why, names in by_reason.items():
            line = f"  {why}: {', '.join(names)}"
            is_short = len(line) <= _LINE_LENGTH
            yield from [line] if is_short else [f"  {why}:", *(f"    {name}" for name in names)]
        yield ""
    for plan in plans:
        resource = plan.wanted.resource if plan.wanted else plan.name
        known_as = f" ({resource})" if resource != plan.name else ""
        yield f"{plan.name}{known_as}: {state_of(plan)}"
        yield from (f"  under way: {each}" for each in plan.live.under_way)
        for step in plan.steps:
            yield f"  - {step.text}" + (f". LOSES {step.loss}" if step.loss else "")
        yield from (f"  BLOCKED: {each}" for each in plan.obstacles)
        yield from (f"  note: {each}" for each in plan.notes)


def state_of(plan: Plan) -> str:
    """One word for how a table stands to its template."""
    if plan.obstacles:
        return "blocked"
    if plan.wanted is None:
        return "absent" if plan.live.table is None else "obsolete"
    if plan.live.table is None:
        return "missing"
    return "differs" if plan.has_drift else "matches"


def stream_arn(plan: Plan) -> str | None:
    """The ARN of a table's stream, if it has one that is enabled."""
    table = plan.live.table or {}
    return table["LatestStreamArn"] if stream_of(table) else None


def as_json(
    shown: Sequence[Plan],
    latest: Mapping[str, Plan],
    failures: Mapping[str, str],
    left_out: Sequence[LeftOut],
) -> Members:
    """The output of `--json`. `latest` has the last plan of each table that was carried out."""
    tables = []
    for plan in shown:
        now = latest.get(plan.name, plan)
        tables.append(
            {
                "name": plan.name,
                "resource": plan.wanted.resource if plan.wanted else None,
                "stack": (plan.wanted.stack or None) if plan.wanted else None,
                "state": "failed" if plan.name in failures else state_of(now),
                "arn": (now.live.table or {}).get("TableArn"),
                "stream_arn": stream_arn(now),
                "steps": [
                    {"text": it.text, "operation": it.operation, "loses": it.loss or None}
                    for it in plan.steps
                ],
                "obstacles": plan.obstacles,
                "notes": plan.notes,
                "failure": failures.get(plan.name),
            }
        )
    return {"tables": tables, "left_out": [each._asdict() for each in left_out]}
