"""The operations on alarms. Each is authorised by the tags that an alarm has when it is read or written."""

from collections.abc import Callable, Mapping
from contextlib import aclosing
from functools import partial
from typing import Final

from catalog.alarms.rows import ACTIONS_OF, COMPOSITE_ALARM, Account, Alarms, HistoryRow, Settings
from router.access.permissions.resources import TagKeys
from router.call import Call
from router.services.cloudwatch.alarms.stored import (
    AlarmKeys,
    account_of,
    change_alarms,
    fetch_alarms,
    require_on,
    tags_of,
)
from router.services.cloudwatch.calls import Handler, Members, in_turns, require_action
from router.services.cloudwatch.insights import require_rules
from runtime.history.alarms import item_of, topic_of
from services.alarms import listings, requests
from services.alarms.changes import Change
from services.cloudwatch.queries.evaluation import check_alarm
from services.cloudwatch.queries.plans import plan_queries

READ_TOGETHER: Final = 101
READ_MAX: Final = 2000
"""Maximum history items that one page examines. With a filter, a page can be short or empty and have a token."""


async def put_metric_alarm(request: Members, call: Call) -> Members:
    """Create a metric alarm, or replace its settings."""
    settings = requests.metric_settings(request)
    if "Metrics" in settings:
        plan = await in_turns(
            plan_queries(settings["Metrics"], call.services.account_id, "Metrics")
        )
        check_alarm(plan)
        await require_rules(call, plan)  # the alarm's state reveals their values
    return await _put(request, settings, call)


async def put_composite_alarm(request: Members, call: Call) -> Members:
    """Create a composite alarm, or replace its settings."""
    return await _put(request, requests.composite_settings(request), call)


async def _put(request: Members, settings: Settings, call: Call) -> Members:
    name = request["AlarmName"]
    added = {tag["Key"]: tag["Value"] for tag in request.get("Tags", ())}
    actions = tuple(arn for member in ACTIONS_OF.values() for arn in settings[member])

    def decide(alarms: Alarms, account: Account, now_ms: int) -> Change:
        keys = AlarmKeys(TagKeys(tags_of(name, alarms), added), actions)
        require_action(call, account.arn(name), keys)
        if "AlarmRule" in settings:
            require_action(call, "*", keys)  # a rule can reveal the state of any alarm
        if added:
            require_action(call, account.arn(name), keys, "TagResource")
        return requests.put_alarm(request, settings, alarms, account, now_ms)

    await change_alarms(call, decide)
    return {}


async def _change_named(
    change: Callable[[list[str], Alarms, Account, int], Change], request: Members, call: Call
) -> Members:
    def decide(alarms: Alarms, account: Account, now_ms: int) -> Change:
        require_on(call, request["AlarmNames"], alarms)
        return change(request["AlarmNames"], alarms, account, now_ms)

    await change_alarms(call, decide)
    return {}


async def set_alarm_state(request: Members, call: Call) -> Members:
    """Give an alarm a state until it is evaluated again, and run that state's actions."""

    def decide(alarms: Alarms, account: Account, now_ms: int) -> Change:
        require_on(call, [request["AlarmName"]], alarms)
        return requests.set_state(request, alarms, account, now_ms)

    await change_alarms(call, decide)
    return {}


async def describe_alarms(request: Members, call: Call) -> Members:
    """One page of alarms. Composite ones need the permission on `*`, as on AWS."""
    alarms = await fetch_alarms(call)
    require_on(call, request.get("AlarmNames", ()), alarms)
    is_related = "ChildrenOfAlarmName" in request or "ParentsOfAlarmName" in request
    if is_related or COMPOSITE_ALARM in request.get("AlarmTypes", ()):
        require_action(call)
    return listings.describe_alarms(request, alarms, account_of(call))


async def describe_alarms_for_metric(request: Members, call: Call) -> Members:
    """The alarms on one metric."""
    require_action(call)
    return listings.describe_for_metric(request, await fetch_alarms(call), account_of(call))


async def describe_alarm_contributors(request: Members, call: Call) -> Members:
    """The time series of an alarm that are in ALARM."""
    alarms = await fetch_alarms(call)
    require_on(call, [request["AlarmName"]], alarms)
    return listings.describe_contributors(request, alarms)


async def describe_alarm_history(request: Members, call: Call) -> Members:
    """One page of the history of an alarm, or of all."""
    name, services = request.get("AlarmName"), call.services
    require_on(call, [name] if name else [], await fetch_alarms(call))
    page = listings.HistoryPage(request)
    # The catalog first: an item leaves it only when the table has it.
    waiting = list(services.catalog.view.rows(HistoryRow).values())
    found: list[HistoryRow] = []
    read, read_to = 0, None
    pages = services.history.table.pages(
        topic_of(name), page.first_key, page.end_key, page.is_newest_first, READ_TOGETHER
    )
    async with aclosing(pages):  # type: ignore[type-var]  # it is a generator
        async for records in pages:
            found += filter(page.wants, map(item_of, records))
            read += len(records)
            if records and (page.is_full(len(found)) or read >= READ_MAX):
                read_to = records[-1].key
                break
    return page.answer([*waiting, *found], read_to)


HANDLERS: Final[Mapping[str, Handler]] = {
    "DeleteAlarms": partial(_change_named, requests.delete_alarms),
    "DescribeAlarmContributors": describe_alarm_contributors,
    "DescribeAlarmHistory": describe_alarm_history,
    "DescribeAlarms": describe_alarms,
    "DescribeAlarmsForMetric": describe_alarms_for_metric,
    "DisableAlarmActions": partial(
        _change_named, partial(requests.enable_actions, is_enabled=False)
    ),
    "EnableAlarmActions": partial(_change_named, partial(requests.enable_actions, is_enabled=True)),
    "PutCompositeAlarm": put_composite_alarm,
    "PutMetricAlarm": put_metric_alarm,
    "SetAlarmState": set_alarm_state,
}
