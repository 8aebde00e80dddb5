"""Alarms as answers and the history show them, and the service's way to write numbers and times."""

from collections.abc import Mapping
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final

import msgspec

from catalog.alarms.rows import Account, AlarmRow, State

SUMMARY_LENGTH_MAX: Final = 255
HISTORY_DATA_LENGTH_MAX: Final = 4095
REASON_LENGTH_MAX: Final = 1023
REASON_DATA_LENGTH_MAX: Final = 4000


def json_text(value: object) -> str:
    """JSON without blanks."""
    return msgspec.json.encode(value).decode()


def moment(unix_ms: float) -> datetime:
    """Convert Unix milliseconds to a datetime in UTC."""
    return datetime.fromtimestamp(unix_ms / 1000, UTC)


def time_text(unix_ms: int) -> str:
    """Format a time as `2026-12-23T04:40:00.000+0000`."""
    return f"{moment(unix_ms):%Y-%m-%dT%H:%M:%S}.{unix_ms % 1000:03}+0000"


def number_text(value: float) -> str:
    """Format a number as Java writes a double: `21.0`, `5.0E9`."""
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(float(value))
    mantissa, _, exponent = f"{Decimal(repr(float(value))).normalize():E}".partition("E")
    return f"{mantissa}{'' if '.' in mantissa else '.0'}E{int(exponent)}"


def shown(alarm: AlarmRow, account: Account) -> dict[str, Any]:
    """An alarm as DescribeAlarms shows it."""
    state = alarm.state
    answer = {
        "AlarmName": alarm.name,
        "AlarmArn": account.arn(alarm.name),
        "AlarmConfigurationUpdatedTimestamp": alarm.configured_ms / 1000,
        **alarm.settings,
        "StateValue": state.value,
        "StateReason": state.reason,
        "StateUpdatedTimestamp": state.updated_ms / 1000,
        "StateTransitionedTimestamp": state.changed_ms / 1000,
    }
    if state.data:
        answer["StateReasonData"] = state.data
    if alarm.evaluation_state:
        answer["EvaluationState"] = alarm.evaluation_state
    if alarm.suppression is not None:
        answer["ActionsSuppressedBy"] = alarm.suppression.by
        answer["ActionsSuppressedReason"] = f"Actions suppressed by {alarm.suppression.by}"
    return answer


def state_data(old: State, new: State) -> str:
    """The `HistoryData` of a change of state. Details that do not fit are left out, the old ones first."""

    def told(state: State, *, with_data: bool) -> dict[str, Any]:
        found: dict[str, Any] = {"stateValue": state.value, "stateReason": state.reason}
        if state.data and with_data:
            found["stateReasonData"] = msgspec.Raw(state.data)
        return found

    def whole(before: object, after: object) -> dict[str, Any]:
        return {"version": "1.0", "oldState": before, "newState": after}

    return fitting(
        whole(told(old, with_data=True), told(new, with_data=True)),
        whole(told(old, with_data=False), told(new, with_data=True)),
        whole(told(old, with_data=False), told(new, with_data=False)),
        whole({"stateValue": old.value}, {"stateValue": new.value}),
    )


def configuration_data(kind: str, alarms: Mapping[str, AlarmRow], account: Account) -> str:
    """The `HistoryData` of a change of settings; `alarms` are by member, such as `createdAlarm`."""
    head = {"version": "1.0", "type": kind}
    whole = {
        member: {
            "alarmName": alarm.name,
            "alarmArn": account.arn(alarm.name),
            "alarmConfigurationUpdatedTimestamp": time_text(alarm.configured_ms),
            "stateValue": alarm.state.value,
            **_in_small_letters(alarm.settings),
        }
        for member, alarm in alarms.items()
    }
    names = {member: {"alarmName": alarm.name} for member, alarm in alarms.items()}
    return fitting(head | whole, head | names)


def fitting(*choices: object) -> str:
    """The JSON of the first choice that is short enough for `HistoryData`, or else of the last."""
    texts = (text for text in map(json_text, choices) if len(text) <= HISTORY_DATA_LENGTH_MAX)
    return next(texts, None) or json_text(choices[-1])


def _in_small_letters(value: Any) -> Any:
    if isinstance(value, list):
        return [_in_small_letters(each) for each in value]
    if not isinstance(value, dict):
        return value
    return {
        "okactions" if name == "OKActions" else name[0].lower() + name[1:]: _in_small_letters(each)
        for name, each in value.items()
    }
