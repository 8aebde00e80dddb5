"""The plan of a template's table: whose it is, whether it is created or replaced, and the order of steps."""

from dataclasses import replace

from catalog.tables.tags import check_tag_set
from cli.applying.live import Live, Options
from cli.applying.planning import capacity, indexes, replicas, scaling, settings
from cli.applying.planning.removal import FOLLOWED, add_deletion
from cli.applying.planning.slips import check_slips
from cli.applying.planning.steps import Draft, Plan, Step
from cli.applying.record import Record, record_for, record_tags
from cli.applying.rules import check_request, listed_tags
from cli.applying.settings import Setting
from cli.applying.wanted import Wanted
from cli.client.definitions import Members, keys_of
from cli.templates.tables import encryption
from datamodel.errors import DynamoDBError


def plan_table(wanted: Wanted, live: Live, options: Options) -> Plan:
    """Return the steps that make a table match its template, or the reasons why none can."""
    plan = Plan(wanted.name, wanted, live)
    if (record := live.record) is not None:
        if wanted.name in options.adopts and not is_surely_own(wanted, record):
            # What another template has set is not this one's to take back.
            live = replace(live, record=None)
        elif not record.is_of(wanted.stack, wanted.resource):
            plan.obstacles.append(_other_owner(wanted, record))
            return plan
    draft = Draft(plan, wanted, live, options)
    if live.table is not None and (reason := _why_replaced(wanted.described, live.table)):
        if wanted.name not in options.replaces:
            plan.obstacles.append(
                f"{reason}, which only a new table can have: --replace {wanted.name} deletes this one with all"
                " its items. To keep them, give the table a new name and use `quorate copy`"
            )
            return plan
        if wanted.is_retained_on_replace:
            plan.obstacles.append(f"{reason}, but its UpdateReplacePolicy forbids deleting it")
        scaling.add_removals(draft)
        add_deletion(plan, f"delete the table, because {reason}")
        _add_creation(draft, Live(scaling=scaling.remaining(draft), key_problem=live.key_problem))
    elif live.table is None:
        _add_creation(draft, live)
    _add_changes(draft)
    _check_requests(plan)
    _check_state(draft)
    check_slips(plan, wanted, live.record, options)
    return plan


def is_surely_own(wanted: Wanted, record: Record) -> bool:
    """Whether a record leaves nothing to adopt."""
    is_same = record.stack == wanted.stack and record.is_of(wanted.stack, wanted.resource)
    return is_same and not record.is_of_other_file(wanted.origin.file)


def _other_owner(wanted: Wanted, record: Record) -> str:
    is_same_stack = record.stack in ("", wanted.stack)
    owner = (
        f"a resource other than {wanted.resource}" if is_same_stack else f"the stack {record.stack}"
    )
    return f"it belongs to {owner}: --adopt {wanted.name} takes it over"


def _why_replaced(wanted: Members, table: Members) -> str:
    """Say what UpdateTable cannot change; empty if there is nothing."""
    if _keys(wanted) != _keys(table):
        return f"the template has the keys {_keys(wanted)} instead of {_keys(table)}"
    new, old = (
        {
            it["IndexName"]: indexes.identity(it, each)
            for it in each.get("LocalSecondaryIndexes", ())
        }
        for each in (wanted, table)
    )
    differing = sorted(name for name in new.keys() | old.keys() if new.get(name) != old.get(name))
    return f"the template has other local indexes ({', '.join(differing)})" if differing else ""


def _keys(table: Members) -> str:
    return " and ".join(f"{name} ({kind})" for name, kind in keys_of(table).items())


def _add_creation(draft: Draft, before: Live) -> None:
    """Add CreateTable, and go on with the table that it makes. It has its record from the first moment."""
    wanted = draft.wanted
    record = record_for(wanted, None, ())
    tags = {**wanted.tags, **record_tags(record, wanted.name, {})}
    request: Members = {"Tags": listed_tags(tags)}
    has = [f"the keys {_keys(wanted.described)}", capacity.in_words(wanted.described)]
    has += [f"the index {name}" for name in indexes.names(wanted.described)]
    if stream := wanted.definition.get("StreamSpecification"):
        has.append(f"a stream of {stream['StreamViewType']}")
    if wanted.key:
        request["SSESpecification"] = encryption(wanted.key)
        has.append(f"the KMS key {wanted.key}")
        draft.plan.obstacles += filter(None, [before.key_problem])
    if wanted.is_protected:
        request["DeletionProtectionEnabled"] = True
        has.append("deletion protection")
    if "TableClass" in wanted.definition:
        has.append(f"the class {wanted.definition['TableClass']}")
    if wanted.tags:
        has.append(f"the tags {' '.join(wanted.tags)}")
    text = f"create the table with {', '.join(has)}"
    draft.update(text, wanted.definition | request, operation="CreateTable")
    table = wanted.described | {"DeletionProtectionEnabled": bool(wanted.is_protected)}
    draft.live = Live(
        table=table, record=record, has_wanted_key=True, tags=tags, scaling=before.scaling
    )


def _add_changes(draft: Draft) -> None:
    """Add all other steps.

    The record gets its new marks before the first change, and loses its old ones after the last. So whenever a run
    is killed, the record covers all that any template has set and not yet taken back.
    """
    wanted, before = draft.wanted, draft.live.record
    during = record_for(wanted, before, list(Setting))
    after = record_for(wanted, before, draft.options.untouched)
    if during != before:
        _add_record(draft, during, "note in the table's tags what the template sets")
    # What protects data comes first, because an index may take hours.
    settings.add_protection(draft)
    settings.add_recovery(draft)
    settings.add_key(draft)
    replicas.add_removals(draft)
    # A target that is to go must not undo the throughput that the next steps set.
    scaling.add_removals(draft)
    first, later = indexes.plan_indexes(draft)
    draft.plan.steps += first
    capacity.add_throughput(draft)
    settings.add_stream(draft)
    draft.plan.steps += later
    capacity.add_class(draft)
    # A provisioned table needs auto scaling before its first replica.
    scaling.add_targets(draft)
    settings.add_tags(draft)
    settings.add_insights(draft)
    settings.add_destinations(draft)
    replicas.add_replicas(draft)
    # A policy may deny the caller further changes, and time to live may have to wait for an hour.
    settings.add_time_to_live(draft)
    settings.add_policies(draft)
    if after != during:
        _add_record(draft, after, "note in the table's tags what the template no longer sets")
    try:
        check_tag_set({**draft.live.tags, **wanted.tags, **record_tags(during, wanted.name, {})})
    except DynamoDBError as error:
        draft.plan.obstacles.append(
            f"its tags leave no room for this command's own: {error.message}"
        )


def _add_record(draft: Draft, record: Record, text: str) -> None:
    tags = listed_tags(record_tags(record, draft.plan.name, draft.live.tags))
    request = {"ResourceArn": draft.table["TableArn"], "Tags": tags}
    draft.add(Step(text, "TagResource", request, is_record=True))


def _check_requests(plan: Plan) -> None:
    """Add an obstacle for each request that routers will refuse by its form. Auto scaling was checked when read."""
    for step in plan.steps:
        try:
            if step.setting != Setting.AUTO_SCALING:
                check_request(step.operation, step.request)
        except DynamoDBError as error:
            plan.obstacles.append(f"cannot {step.text}: {error.message or error.code}")


def _check_state(draft: Draft) -> None:
    """Add the obstacles that come from a locked key or a replicator."""
    plan, live = draft.plan, draft.live
    if live.lock:
        (plan.obstacles if plan.has_drift else plan.notes).append(live.lock)
    # The source's deletions arrive by themselves. An item that expired here first would be lost if it is renewed.
    if live.is_followed and draft.wanted.time_to_live not in (None, "", live.time_to_live):
        word = Setting.TIME_TO_LIVE.word
        plan.obstacles.append(f"{FOLLOWED}: give --leave-out {word} until `quorate switch` has run")
