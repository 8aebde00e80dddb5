"""The notification that an alarm sends to a topic. Tools parse it, so it has the service's members."""

from typing import Any, Final

import msgspec

from catalog.alarms.rows import ACTIONS_OF, Account, AlarmRow, Contributor, Settings
from services.alarms.verdicts import period_of
from services.alarms.wording import json_text, time_text

SUBJECT_LENGTH_MAX: Final = 99
"""Maximum length of a subject that SNS accepts."""

_REGION_NAMES: Final = {
    "us-east-1": "US East (N. Virginia)",
    "us-east-2": "US East (Ohio)",
    "us-west-1": "US West (N. California)",
    "us-west-2": "US West (Oregon)",
    "ca-central-1": "Canada (Central)",
    "eu-central-1": "EU (Frankfurt)",
    "eu-north-1": "EU (Stockholm)",
    "eu-west-1": "EU (Ireland)",
    "eu-west-2": "EU (London)",
    "eu-west-3": "EU (Paris)",
    "ap-northeast-1": "Asia Pacific (Tokyo)",
    "ap-northeast-2": "Asia Pacific (Seoul)",
    "ap-south-1": "Asia Pacific (Mumbai)",
    "ap-southeast-1": "Asia Pacific (Singapore)",
    "ap-southeast-2": "Asia Pacific (Sydney)",
    "sa-east-1": "South America (Sao Paulo)",
}
"""The display names of regions. Any other region is shown by its code."""


def subject_of(alarm: AlarmRow, account: Account) -> str:
    """Return a subject such as `ALARM: "name" in US East (N. Virginia)`: one ASCII line, with a long name cut."""
    region = _REGION_NAMES.get(account.region, account.region)
    name = "".join(each if " " <= each <= "~" else "?" for each in alarm.name)
    room = max(SUBJECT_LENGTH_MAX - len(f'{alarm.state.value}: "" in {region}'), 3)
    if len(name) > room:
        name = name[: room - 3] + "..."
    return f'{alarm.state.value}: "{name}" in {region}'[:SUBJECT_LENGTH_MAX]


def message_of(
    alarm: AlarmRow, old_value: str, account: Account, contributor: Contributor | None = None
) -> str:
    """Return the JSON that reports a change of the alarm or a contributor from `old_value` to the row's state."""
    settings, state = alarm.settings, alarm.state
    message = {
        "AlarmName": alarm.name,
        "AlarmDescription": settings.get("AlarmDescription"),
        "AWSAccountId": account.account_id,
        "AlarmConfigurationUpdatedTimestamp": time_text(alarm.configured_ms),
        "NewStateValue": state.value,
        "NewStateReason": state.reason,
        "StateChangeTime": time_text(state.changed_ms),
        "Region": _REGION_NAMES.get(account.region, account.region),
        "AlarmArn": account.arn(alarm.name),
        "OldStateValue": old_value,
        **{member: settings[member] for member in ACTIONS_OF.values()},
    }
    if contributor is not None:
        message["AlarmContributorId"] = contributor.id
        message["AlarmContributorAttributes"] = contributor.attributes
    if not alarm.is_composite:
        return json_text(message | {"Trigger": _trigger(settings)})
    del message["AlarmConfigurationUpdatedTimestamp"]
    children = _triggering_children(state.data)
    return json_text(message | {"AlarmRule": settings["AlarmRule"], "TriggeringChildren": children})


def _triggering_children(data: str) -> list[dict[str, Any]]:
    try:
        return [
            {
                "Arn": each["arn"],
                "State": {"Value": each["state"]["value"], "Timestamp": each["state"]["timestamp"]},
            }
            for each in msgspec.json.decode(data)["triggeringAlarms"]
        ]
    except (msgspec.DecodeError, RecursionError, KeyError, TypeError):
        return []  # SetAlarmState takes any JSON


def _trigger(settings: Settings) -> dict[str, Any]:
    judged = {
        "Period": period_of(settings),
        "EvaluationPeriods": settings["EvaluationPeriods"],
        **{name: settings[name] for name in ("DatapointsToAlarm",) if name in settings},
        "ComparisonOperator": settings["ComparisonOperator"],
        "Threshold": settings["Threshold"],
        "TreatMissingData": settings.get("TreatMissingData", ""),
        "EvaluateLowSampleCountPercentile": settings.get("EvaluateLowSampleCountPercentile", ""),
    }
    if "Metrics" in settings:
        return judged | {"Metrics": [_query(each) for each in settings["Metrics"]]}
    if "Statistic" in settings:
        name = settings["Statistic"].upper().replace("SAMPLECOUNT", "SAMPLE_COUNT")
        statistic = {"StatisticType": "Statistic", "Statistic": name}
    else:
        name = settings["ExtendedStatistic"]
        statistic = {"StatisticType": "ExtendedStatistic", "ExtendedStatistic": name}
    return {
        "MetricName": settings["MetricName"],
        "Namespace": settings["Namespace"],
        **statistic,
        "Unit": settings.get("Unit"),
        "Dimensions": _dimensions(settings),
        **judged,
    }


def _query(query: dict[str, Any]) -> dict[str, Any]:
    if "MetricStat" not in query:
        return query
    metric = query["MetricStat"]["Metric"]
    metric = metric | {"Dimensions": _dimensions(metric)}
    return query | {"MetricStat": query["MetricStat"] | {"Metric": metric}}


def _dimensions(of: dict[str, Any]) -> list[dict[str, str]]:
    return [{"value": each["Value"], "name": each["Name"]} for each in of.get("Dimensions", ())]
