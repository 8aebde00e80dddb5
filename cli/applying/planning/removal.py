"""Tables that are deleted, and those that no template has any more."""

from typing import Final

from cli.applying.live import Live, Options
from cli.applying.planning.replicas import replicas_of
from cli.applying.planning.scaling import deregistration
from cli.applying.planning.slips import forgotten, unless_meant
from cli.applying.planning.steps import Plan, Step
from cli.applying.wanted import Templates, scaling_mention

FOLLOWED: Final = "`quorate copy --follow` fills the table"


def plan_removal(name: str, live: Live, templates: Templates, options: Options) -> Plan:
    """Return the plan of a table that no template has. It is deleted only if the user has named it."""
    plan, record = Plan(name, None, live), live.record
    if live.table is None:
        return plan
    slip_reasons = templates.origin.slip_reasons
    plan.notes += forgotten(templates.origin, record)
    if name not in options.deletes:
        can_go = record is not None and not record.is_retained and not options.unread
        way = f"; --delete {name} deletes it" if can_go and not (slip_reasons or plan.notes) else ""
        plan.notes.append(f"it is the stack's, but is not found in the templates, and stays{way}")
    elif record is None or record.stack not in templates.stacks:
        plan.obstacles.append("--delete takes only a table that these stacks have applied")
    elif record.is_retained:
        plan.obstacles.append("its DeletionPolicy, as last applied, forbids deleting it")
    elif options.unread:
        plan.obstacles.append(
            f"it may still be defined in {options.unread[0]}, which cannot be read"
        )
    elif slip_reasons and name not in options.accepts_loss:
        plan.obstacles.append(unless_meant(f"it may be missing by a slip: {slip_reasons[0]}", name))
    else:
        # Targets outlive their table, and would scale the next one of that name.
        plan.steps += [
            deregistration(place)
            for place in live.scaling
            if options.takes_back(scaling_mention(place), record)
        ]
        add_deletion(plan, "delete the table")
    return plan


def add_deletion(plan: Plan, text: str) -> None:
    """Add DeleteTable to a plan, with all that speaks against it."""
    table = plan.live.table
    assert table is not None, "only a table that exists is deleted"
    if table["DeletionProtectionEnabled"]:
        plan.obstacles.append("it has deletion protection: switch that off first")
    if regions := replicas_of(table):
        plan.obstacles.append(f"it has replicas in {', '.join(regions)}: delete them first")
    if plan.live.is_followed:
        plan.obstacles.append(f"{FOLLOWED}, so it is not deleted")
    loss = f"all its items, about {table.get('ItemCount') or 0:,}"
    plan.steps.append(Step(text, "DeleteTable", {"TableName": plan.name}, loss=loss))
