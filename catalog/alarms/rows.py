"""The rows of alarms, and of what is still to be done for them.

A change of an alarm is one conditional write: the alarm's next row, an `ActionRow` for each action that it causes,
and a `HistoryRow`. The acting admin processes the last two kinds. So whichever process dies, a change has all its
consequences or has not happened.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, TypeAlias

from catalog.json_rows import json_row_kind

OK: Final = "OK"
ALARM: Final = "ALARM"
INSUFFICIENT_DATA: Final = "INSUFFICIENT_DATA"
ACTIONS_OF: Final = {
    OK: "OKActions",
    ALARM: "AlarmActions",
    INSUFFICIENT_DATA: "InsufficientDataActions",
}
"""The member that lists the actions of each state."""
METRIC_ALARM: Final = "MetricAlarm"
COMPOSITE_ALARM: Final = "CompositeAlarm"

Settings: TypeAlias = dict[str, Any]
"""The members of the request that put an alarm, except name and tags. Omitted members are absent."""


class Account(NamedTuple):
    """The account and region that own the alarms."""

    region: str
    account_id: str

    def arn(self, name: str) -> str:
        """Return the ARN of the alarm with this name."""
        return f"arn:aws:cloudwatch:{self.region}:{self.account_id}:alarm:{name}"


@dataclass(frozen=True, slots=True)
class State:
    """The state of an alarm.

    Attributes:
        value: `OK`, `ALARM` or `INSUFFICIENT_DATA`.
        reason: The reason, for people.
        data: The reason as JSON; may be empty.
        changed_ms: Since when it has this value.
        updated_ms: When any of this was last written.
    """

    value: str
    reason: str
    data: str
    changed_ms: int
    updated_ms: int


@dataclass(frozen=True, slots=True)
class Suppression:
    """The suppression that holds back the actions of a composite alarm's last change.

    Attributes:
        by: `WaitPeriod`, `Alarm` or `ExtensionPeriod`.
        until_ms: The end of that period; 0 while the suppressor is in ALARM.
        old_value: The state before that change.
    """

    by: str
    until_ms: int
    old_value: str


@dataclass(frozen=True, slots=True)
class Contributor:
    """One of the time series of an alarm whose query has a GROUP BY.

    Attributes:
        id: Derived from its attributes.
        attributes: The keys of GROUP BY with its values.
        reason: Why it has its state.
        changed_ms: When it entered that state.
    """

    id: str
    attributes: dict[str, str]
    reason: str
    changed_ms: int


@dataclass(frozen=True, slots=True)
class AlarmRow:
    """A metric alarm or a composite alarm.

    Attributes:
        name: Unique among metric alarms and composite ones together.
        settings: What a client has put.
        configured_ms: When the settings were put.
        state: Its present state.
        tags: By key.
        suppression: A composite alarm's suppression; None if no action is held back.
        set_while: After SetAlarmState on a composite alarm: a mark of its children's states. The state stays while
            they do.
        target: For an alarm that a scaling policy owns: the `Place.key` of the policy's target.
        version: A new alarm begins at the time in milliseconds, so above any earlier one of its name.
        contributors: The contributors that are in ALARM.
        evaluation_state: `PARTIAL_DATA` or `EVALUATION_ERROR` while its queries give not all data, or none.
    """

    name: str
    settings: Settings
    configured_ms: int
    state: State
    tags: dict[str, str] = field(default_factory=dict)
    suppression: Suppression | None = None
    set_while: str = ""
    target: str = ""
    version: int = 1
    contributors: tuple[Contributor, ...] = ()
    evaluation_state: str = ""

    @property
    def is_composite(self) -> bool:
        """Whether the alarm has a rule instead of a metric."""
        return "AlarmRule" in self.settings

    @property
    def kind(self) -> str:
        """The alarm's `AlarmType`."""
        return COMPOSITE_ALARM if self.is_composite else METRIC_ALARM

    @property
    def actions(self) -> list[str]:
        """The ARNs of the actions for the present state, each once."""
        listed = self.settings[ACTIONS_OF[self.state.value]]
        return list(dict.fromkeys(listed)) if self.settings["ActionsEnabled"] else []


Alarms: TypeAlias = Mapping[str, AlarmRow]
"""Alarms by name."""


@dataclass(frozen=True, slots=True)
class ActionRow:
    """An action that has neither succeeded nor been given up. It outlives its alarm.

    Attributes:
        key: Orders the actions of one alarm as its changes were.
        alarm: The alarm's name.
        kind: The alarm's `AlarmType`.
        arn: The action.
        state: The alarm's state after the change.
        message_id: The notification's id, equal in every attempt.
        subject: The notification's subject.
        message: The notification's body.
        created_ms: When it became due first.
        attempts: How many have been begun.
        is_open: Whether the outcome of the last one is unknown so far.
        due_ms: No further attempt begins before this time.
        contributor: The contributor whose change it reports; None for a change of the whole alarm.
    """

    key: str
    alarm: str
    kind: str
    arn: str
    state: State
    message_id: str
    subject: str
    message: str
    created_ms: int
    attempts: int = 0
    is_open: bool = False
    due_ms: int = 0
    version: int = 1
    contributor: Contributor | None = None


@dataclass(frozen=True, slots=True)
class HistoryRow:
    """An item of an alarm's history, until it is in the history's table. That stores the same fields.

    Attributes:
        key: Unique; begins with `at_ms` in 14 digits.
        alarm: The alarm's name.
        kind: The alarm's `AlarmType`.
        at_ms: When it happened.
        item_type: Its `HistoryItemType`, such as `StateUpdate`.
        summary: A summary for people.
        data: JSON.
        contributor: The contributor that it is about; None for the whole alarm.
    """

    key: str
    alarm: str
    kind: str
    at_ms: int
    item_type: str
    summary: str
    data: str
    version: int = 1
    contributor: Contributor | None = None


ALARM_ROWS: Final = json_row_kind("alarm", AlarmRow, lambda row: row.name)
ALARM_ACTION_ROWS: Final = json_row_kind("alarm_action", ActionRow, lambda row: row.key)
ALARM_HISTORY_ROWS: Final = json_row_kind("alarm_history", HistoryRow, lambda row: row.key)
