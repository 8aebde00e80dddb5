"""Blocks plans that probably come from a slip: something left out, misplaced or mistyped.

A sign of a slip blocks only a plan to which it can matter, so a template with a harmless oddity still works.
"""

from collections.abc import Iterator

from cli.applying.live import Options
from cli.applying.planning.indexes import identity
from cli.applying.planning.steps import Plan, Step
from cli.applying.record import Record, record_for
from cli.applying.settings import Setting
from cli.applying.wanted import Origin, Wanted, global_indexes
from cli.client.definitions import Members
from cli.templates.inputs import is_emptied


def check_slips(plan: Plan, wanted: Wanted, record: Record | None, options: Options) -> None:
    """Add the obstacles to a finished plan. `record` is None also for a table that is being adopted."""
    if plan.live.table is None:
        if plan.name not in options.accepts_loss:
            plan.obstacles += [unless_meant(it, plan.name) for it in _emptied(wanted)]
        return
    changes = [step for step in plan.steps if not step.is_record]
    (plan.obstacles if changes else plan.notes).extend(forgotten(wanted.origin, record))
    if plan.name in options.accepts_loss:
        return
    is_dropping = record and record.marks - record_for(wanted, record, options.untouched).marks
    removes = bool(changes and (is_dropping or options.prunes)) or any(
        step.loss and step.setting in (None, Setting.INDEXES) for step in changes
    )
    reasons = list(_new_fallbacks(changes, wanted.origin, record))
    reasons += _renamed_indexes(changes, plan.live.table, wanted.described)
    if removes:
        reasons += [
            f"the plan removes something, perhaps by a slip: {it}"
            for it in wanted.origin.slip_reasons
        ]
    if record is not None and _may_be_anothers(wanted, record, changes, removes=removes):
        reasons.append(
            "it was applied without a stack's name, and may be another project's: give this one's table a"
            f" TableName of its own, or take it over with --stack NAME --adopt {plan.name}"
        )
    if plan.live.has_way_back and any(map(_ends_stream, changes)):
        reasons.append(
            "the way back of `quorate switch` reads its stream, and would end with it: give --leave-out stream"
            " while you need that way"
        )
    plan.obstacles += [unless_meant(reason, plan.name) for reason in dict.fromkeys(reasons)]


def forgotten(origin: Origin, record: Record | None) -> list[str]:
    """Name the parameters that a table was applied with, and that this run lacks."""
    return [
        f"it was applied with a value for {name}, which this run lacks: give --parameter {name}=VALUE"
        for name in (record.given_among(origin.omitted) if record else ())
    ]


def unless_meant(reason: str, table: str) -> str:
    """Return an obstacle that the user can set aside."""
    return f"{reason}. If the plan is what you mean, give --accept-loss {table}"


def steps_to_confirm(plan: Plan, options: Options) -> list[Step]:
    """The steps with a loss that no flag has named. An index that just goes can be built again, and is none."""
    if plan.name in options.accepts_loss:
        return []
    named: list[Setting | None] = [None]  # --delete and --replace name tables and replicas
    if not (
        plan.wanted and plan.live.table and _new_indexes(plan.live.table, plan.wanted.described)
    ):
        named.append(Setting.INDEXES)
    return [step for step in plan.steps if step.loss and step.setting not in named]


def _emptied(wanted: Wanted) -> list[str]:
    """Name each protection that a new table lacks, where an empty value may have decided that."""
    return sorted(
        f"it would have no {each.setting.word}, perhaps only because {each.which}"
        for each in wanted.origin.fallbacks
        if is_emptied(each.which) and wanted.protects_by(each.setting) is False
    )


def _new_indexes(table: Members, target: Members) -> dict[str, Members]:
    """Return the identities of the wanted indexes that the table lacks, or has with another definition."""
    old, new = (
        {name: identity(index, each) for name, index in global_indexes(each).items()}
        for each in (table, target)
    )
    return {name: each for name, each in new.items() if old.get(name) != each}


def _renamed_indexes(changes: list[Step], table: Members, target: Members) -> Iterator[str]:
    """Name each index that is deleted while its equal is built. That gains nothing, and breaks its readers."""
    old, new = global_indexes(table), _new_indexes(table, target)
    for step in changes:
        if step.loss and step.about and step.setting is Setting.INDEXES:
            gone = step.about.which
            for name in (name for name in new if new[name] == identity(old[gone], table)):
                yield f"the plan would delete the index {gone} and build the same as {name}, which may be mistyped"


def _new_fallbacks(changes: list[Step], origin: Origin, record: Record | None) -> Iterator[str]:
    """Name each loss that is decided by a value which is missing now, and was not last time."""
    for step in changes:
        if not step.loss:
            continue
        # A setting that is new has no last time.
        if step.setting is Setting.TIME_TO_LIVE and not (record and record.has_any(step.setting)):
            continue
        for which in sorted(
            each.which
            for each in origin.fallbacks
            if each.setting is step.setting and not (record and record.has_fallback(each))
        ):
            # A record that knows its parameters tells exactly whether one is forgotten.
            if not (record and record.knows_origins and which in origin.defaults):
                yield f"the plan would {step.text}, perhaps only because {which}"


def _may_be_anothers(wanted: Wanted, record: Record, changes: list[Step], *, removes: bool) -> bool:
    """Whether two projects may have met at a table. Logical IDs recur, so without a stack they prove little."""
    if record.stack:
        return False
    is_elsewhere = record.is_of_other_file(wanted.origin.file)
    if not wanted.stack:
        return is_elsewhere and removes
    return is_elsewhere or removes or bool(changes and wanted.origin.file)


def _ends_stream(step: Step) -> bool:
    return step.operation == "DeleteTable" or (bool(step.loss) and step.setting is Setting.STREAM)
