"""The state of a composite alarm, and when its suppressor lets its actions run."""

from contextlib import suppress
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from hashlib import sha256
from typing import Final

from catalog.alarms.rows import ALARM, INSUFFICIENT_DATA, OK, Account, AlarmRow, Alarms, Suppression
from services.alarms.changes import UNCHECKED, Change, actions_of, enter
from services.alarms.rules import name_in, stored_rule
from services.alarms.verdicts import Verdict
from services.alarms.wording import REASON_DATA_LENGTH_MAX, json_text, moment, time_text

BY_WAIT: Final = "WaitPeriod"
BY_ALARM: Final = "Alarm"
BY_EXTENSION: Final = "ExtensionPeriod"


def children_of(alarm: AlarmRow) -> tuple[str, ...]:
    """Return the alarm names in a composite alarm's rule; none for a metric alarm."""
    return stored_rule(alarm.settings["AlarmRule"]).children if alarm.is_composite else ()


def needed_by(alarm: AlarmRow) -> tuple[str, ...]:
    """Return the names of an alarm's children and of its suppressor, each once."""
    suppressor = alarm.settings.get("ActionsSuppressor")
    more = () if suppressor is None else (name_in(suppressor),)
    return tuple(dict.fromkeys(children_of(alarm) + more))


def in_order(alarms: Alarms) -> list[str]:
    """The composite alarms, children first. Those with a cycle below them are left out, as by the service."""
    composites = {name: children_of(each) for name, each in alarms.items() if each.is_composite}
    sorter = TopologicalSorter(composites)
    with suppress(CycleError):
        sorter.prepare()
    ordered: list[str] = []
    while ready := sorter.get_ready():
        ordered += ready
        sorter.done(*ready)
    return [name for name in ordered if name in composites]


def follow_rule(alarm: AlarmRow, alarms: Alarms, account: Account, now_ms: int) -> Change:
    """The write that gives a composite alarm the state of its rule, if it has another one.

    A child that is gone counts as INSUFFICIENT_DATA. Only a scaling policy can take one away.
    """
    if alarm.set_while and alarm.set_while == _mark(alarm, alarms):
        return Change()
    holds = stored_rule(alarm.settings["AlarmRule"]).holds(lambda name: _value(name, alarms))
    value = ALARM if holds else OK
    if value == alarm.state.value:
        return Change()
    verdict = _verdict(alarm, value, alarms, account)
    suppression = _begun_suppression(alarm, alarms, now_ms)
    change = enter(replace(alarm, set_while=""), verdict, account, now_ms, suppression)
    return change + _relying(alarm, alarms)


def set_state(
    alarm: AlarmRow, verdict: Verdict, alarms: Alarms, account: Account, now_ms: int
) -> Change:
    """The write of SetAlarmState, for both kinds of alarm."""
    if alarm.is_composite:
        alarm = replace(alarm, set_while=_mark(alarm, alarms))
    if verdict.value != alarm.state.value:
        return enter(alarm, verdict, account, now_ms, _begun_suppression(alarm, alarms, now_ms))
    state = replace(alarm.state, reason=verdict.reason, data=verdict.data, updated_ms=now_ms)
    return Change(updated=(replace(alarm, state=state, version=alarm.version + 1),))


def follow_suppressor(alarm: AlarmRow, alarms: Alarms, account: Account, now_ms: int) -> Change:
    """The write that moves an alarm's suppression on. At its end, the actions of the present state are due."""
    held = alarm.suppression
    if held is None:
        return Change()
    following: Suppression | None
    if "ActionsSuppressor" not in alarm.settings:
        following = None
    elif _is_suppressing(alarm, alarms):
        following = Suppression(BY_ALARM, 0, held.old_value)
    elif held.by == BY_ALARM:
        until_ms = now_ms + alarm.settings["ActionsSuppressorExtensionPeriod"] * 1000
        following = Suppression(BY_EXTENSION, until_ms, held.old_value)
    else:
        following = held if now_ms < held.until_ms else None
    if following == held:
        return Change()
    state = replace(alarm.state, updated_ms=now_ms)
    changed = replace(alarm, state=state, suppression=following, version=alarm.version + 1)
    actions = () if following else actions_of(changed, held.old_value, account, now_ms)
    return Change(added=actions, updated=(changed,)) + _relying(alarm, alarms)


def _begun_suppression(alarm: AlarmRow, alarms: Alarms, now_ms: int) -> Suppression | None:
    """Return the suppression for a change from the present state. A new wait never cuts an extension short."""
    if "ActionsSuppressor" not in alarm.settings:
        return None
    held, old_value = alarm.suppression, alarm.state.value
    if _is_suppressing(alarm, alarms) or (held is not None and held.by == BY_ALARM):
        return Suppression(BY_ALARM, 0, old_value)
    until_ms = now_ms + alarm.settings["ActionsSuppressorWaitPeriod"] * 1000
    if held is not None and held.until_ms > until_ms:
        return replace(held, old_value=old_value)
    return Suppression(BY_WAIT, until_ms, old_value)


def _is_suppressing(alarm: AlarmRow, alarms: Alarms) -> bool:
    return _value(name_in(alarm.settings["ActionsSuppressor"]), alarms) == ALARM


def _value(name: str, alarms: Alarms) -> str:
    return alarms[name].state.value if name in alarms else INSUFFICIENT_DATA


def _relying(alarm: AlarmRow, alarms: Alarms) -> Change:
    """Make a write depend on the rows that it read, so that a stale copy of the catalog triggers no action."""
    names = [name for name in needed_by(alarm) if name in alarms and name != alarm.name]
    return Change(relied_on=tuple(alarms[name] for name in names))


def _mark(alarm: AlarmRow, alarms: Alarms) -> str:
    times = [alarms[name].state.changed_ms for name in children_of(alarm) if name in alarms]
    return sha256(repr(times).encode()).hexdigest()[:16]


def _verdict(alarm: AlarmRow, value: str, alarms: Alarms, account: Account) -> Verdict:
    children = [alarms[name] for name in children_of(alarm) if name in alarms]
    children.sort(key=lambda child: -child.state.changed_ms)
    is_new = alarm.state.reason == UNCHECKED and alarm.state.value == INSUFFICIENT_DATA
    if not is_new and children and children[0].state.changed_ms >= alarm.configured_ms:
        last = children[0]
        children = [each for each in children if each.state.changed_ms == last.state.changed_ms]
        when = f"{moment(last.state.changed_ms):%A %d %B, %Y %H:%M:%S} UTC"
        reason = f"{account.arn(last.name)} transitioned to {last.state.value} at {when}"
    else:
        verb = "created" if is_new else "updated"
        reason = f"{account.arn(alarm.name)} was {verb} and its alarm rule evaluates to {value}"
    triggering = [
        {
            "arn": account.arn(child.name),
            "state": {"value": child.state.value, "timestamp": time_text(child.state.changed_ms)},
        }
        for child in children
    ]
    while len(data := json_text({"triggeringAlarms": triggering})) > REASON_DATA_LENGTH_MAX:
        triggering.pop()
    return Verdict(value, reason, data)
