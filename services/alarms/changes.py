"""The writes that change an alarm, each with all its consequences."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final
from uuid import NAMESPACE_OID, uuid5

from catalog.alarms.rows import (
    ALARM,
    INSUFFICIENT_DATA,
    OK,
    Account,
    ActionRow,
    AlarmRow,
    Contributor,
    HistoryRow,
    Settings,
    State,
    Suppression,
)
from catalog.row_kinds import Row
from services.alarms.notifications import message_of, subject_of
from services.alarms.verdicts import Verdict
from services.alarms.wording import SUMMARY_LENGTH_MAX, configuration_data, json_text, state_data

UNCHECKED: Final = "Unchecked: Initial alarm creation"


@dataclass(frozen=True, slots=True)
class Change:
    """One atomic write of the catalog.

    Attributes:
        added: Rows that must not exist yet.
        updated: The next versions of rows.
        removed: Rows to delete, if they are unchanged.
        relied_on: Rows that must be unchanged.
    """

    added: tuple[Row, ...] = ()
    updated: tuple[Row, ...] = ()
    removed: tuple[Row, ...] = ()
    relied_on: tuple[Row, ...] = ()

    def __add__(self, other: "Change") -> "Change":
        """Combine two changes into one write."""
        return Change(
            self.added + other.added,
            self.updated + other.updated,
            self.removed + other.removed,
            self.relied_on + other.relied_on,
        )

    def __bool__(self) -> bool:
        """Whether it writes anything."""
        return bool(self.added or self.updated or self.removed)


def new_alarm(name: str, settings: Settings, now_ms: int, target: str = "") -> AlarmRow:
    """Return the row of an alarm that has not been evaluated yet."""
    state = State(INSUFFICIENT_DATA, UNCHECKED, "", now_ms, now_ms)
    return AlarmRow(name, settings, now_ms, state, target=target, version=now_ms)


def create(alarm: AlarmRow, account: Account, now_ms: int) -> Change:
    """Add an alarm."""
    data = configuration_data("Create", {"createdAlarm": alarm}, account)
    return Change(added=(_configured(alarm, "created", data, now_ms), alarm))


def configure(alarm: AlarmRow, settings: Settings, account: Account, now_ms: int) -> Change:
    """Replace all settings of an alarm. Its state stays until the next evaluation."""
    changed = replace(
        alarm, settings=settings, configured_ms=now_ms, set_while="", version=alarm.version + 1
    )
    data = configuration_data("Update", {"updatedAlarm": changed, "originalAlarm": alarm}, account)
    return Change(added=(_configured(changed, "updated", data, now_ms),), updated=(changed,))


def delete(alarm: AlarmRow, account: Account, now_ms: int) -> Change:
    """Remove an alarm. Its history stays, and actions that are under way go on."""
    data = configuration_data("Delete", {"deletedAlarm": alarm}, account)
    item = _configured(replace(alarm, version=alarm.version + 1), "deleted", data, now_ms)
    return Change(added=(item,), removed=(alarm,))


def tag(alarm: AlarmRow, tags: Mapping[str, str]) -> Change:
    """Replace the tags of an alarm."""
    if tags == alarm.tags:
        return Change()
    return Change(updated=(replace(alarm, tags=dict(tags), version=alarm.version + 1),))


def enter(
    alarm: AlarmRow,
    verdict: Verdict,
    account: Account,
    now_ms: int,
    suppression: Suppression | None = None,
) -> Change:
    """Give an alarm another state, and its actions unless a suppression holds them back."""
    old = alarm.state
    assert verdict.value != old.value, "the same state rings no second time"
    now_ms = max(now_ms, old.changed_ms + 1)  # the history keeps its order, whoever's clock it is
    state = State(*verdict, now_ms, now_ms)
    changed = replace(alarm, state=state, suppression=suppression, version=alarm.version + 1)
    summary = f"Alarm updated from {old.value} to {state.value}"
    item = _item(changed, now_ms, "StateUpdate", summary, state_data(old, state))
    actions = () if suppression else actions_of(changed, old.value, account, now_ms)
    return Change(added=(item, *actions), updated=(changed,))


def contributor_rows(
    alarm: AlarmRow, contributor: Contributor, value: str, account: Account
) -> tuple[Row, ...]:
    """The item of history and the actions for a contributor that enters a state with this version of its alarm."""
    at_ms, reason = contributor.changed_ms, contributor.reason
    data = json_text({"version": "1.0", "newState": {"stateValue": value, "stateReason": reason}})
    item = HistoryRow(
        history_key(at_ms, _version_key(alarm, contributor)),
        alarm.name,
        alarm.kind,
        at_ms,
        "AlarmContributorStateUpdate",
        f"Contributor state updated to {value}",
        data,
        contributor=contributor,
    )
    as_contributor = replace(alarm, state=State(value, reason, "", at_ms, at_ms))
    actions = actions_of(
        as_contributor, OK if value == ALARM else ALARM, account, at_ms, contributor
    )
    # Scaling policies follow only the whole alarm.
    return (item, *(each for each in actions if ":scalingPolicy:" not in each.arn))


def actions_of(
    alarm: AlarmRow,
    old_value: str,
    account: Account,
    now_ms: int,
    contributor: Contributor | None = None,
) -> tuple[ActionRow, ...]:
    """The rows of the actions that this version of an alarm causes."""
    if not alarm.actions:
        return ()
    subject, message = (
        subject_of(alarm, account),
        message_of(alarm, old_value, account, contributor),
    )
    return tuple(
        ActionRow(
            key := f"{_version_key(alarm, contributor)} {place}",
            alarm.name,
            alarm.kind,
            arn,
            alarm.state,
            str(uuid5(NAMESPACE_OID, f"{account.arn(key)} {now_ms}")),
            subject,
            message,
            now_ms,
            contributor=contributor,
        )
        for place, arn in enumerate(alarm.actions)
    )


def history_key(at_ms: int, rest: str = "") -> str:
    """The key of an item of the history; without a rest, a bound between two milliseconds."""
    return f"{min(max(at_ms, 0), 10**14 - 1):014d} {rest}"


def _version_key(alarm: AlarmRow, contributor: Contributor | None = None) -> str:
    key = f"{alarm.version:016d} {sha256(alarm.name.encode()).hexdigest()[:24]}"
    return key if contributor is None else f"{key}/{contributor.id}"


def _configured(alarm: AlarmRow, verb: str, data: str, now_ms: int) -> HistoryRow:
    name = alarm.name[: SUMMARY_LENGTH_MAX - len(f'Alarm "" {verb}')]
    return _item(alarm, now_ms, "ConfigurationUpdate", f'Alarm "{name}" {verb}', data)


def _item(alarm: AlarmRow, at_ms: int, item_type: str, summary: str, data: str) -> HistoryRow:
    key = history_key(at_ms, _version_key(alarm))
    return HistoryRow(key, alarm.name, alarm.kind, at_ms, item_type, summary, data)
