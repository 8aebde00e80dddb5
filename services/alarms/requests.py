"""Requests that change alarms: the checks beyond their shapes, and the write that each one results in.

Every function raises a `CloudWatchError` for what it refuses.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from math import isfinite
from typing import Any, Final, TypeAlias

import msgspec

from catalog.alarms.rows import ACTIONS_OF, Account, AlarmRow, Alarms, Settings
from services.alarms import changes, composites
from services.alarms.changes import Change
from services.alarms.composites import children_of, needed_by
from services.alarms.rules import BadRule, name_in, parse_rule
from services.alarms.verdicts import COMPARISONS, DAY_S, HOUR_S, Verdict, period_of, select_in
from services.cloudwatch.errors import (
    InvalidFormat,
    InvalidParameterValue,
    LimitExceeded,
    ResourceNotFound,
    ValidationError,
)
from services.cloudwatch.statistics import parse_extended

Request: TypeAlias = Mapping[str, Any]

ALARMS_MAX: Final = 5000
"""Maximum alarms that clients can have in a region. Every router holds them in memory."""
INSIGHTS_ALARMS_MAX: Final = 200
"""Maximum alarms with a Metrics Insights query in a region."""
INSIGHTS_WINDOW_S_MAX: Final = 3 * HOUR_S
SETTINGS_BYTES_MAX: Final = 48 << 10
METRICS_MAX: Final = 10
EXPRESSIONS_MAX: Final = 10
PARENTS_MAX: Final = 150
TAGS_MAX: Final = 50
NESTING_MAX: Final = 200
"""Maximum brackets that `StateReasonData` may open, so that every process can parse it again."""

_TREATMENTS: Final = ("breaching", "notBreaching", "ignore", "missing")
_OF_ONE_METRIC: Final = (
    "MetricName",
    "Namespace",
    "Statistic",
    "ExtendedStatistic",
    "Dimensions",
    "Period",
    "Unit",
)
_SUPPRESSOR_PERIODS: Final = ("ActionsSuppressorWaitPeriod", "ActionsSuppressorExtensionPeriod")
_UNSUPPORTED: Final = (
    "ThresholdMetricId",
    "EvaluationCriteria",
    "EvaluationInterval",
    "WarmUpConfiguration",
    "ActionConfiguration",
)
_ACTION: Final = re.compile(r"arn:[\w-]+:[\w-]+:[\w-]*:[^:]*:[^\x00-\x1f\x7f]+", re.ASCII)


# --- settings ---


def metric_settings(request: Request) -> Settings:
    """The settings in PutMetricAlarm. The caller checks the queries of a math alarm as those of GetMetricData."""
    settings = _settings(request)
    settings.setdefault("Dimensions", [])
    if settings.get("Metrics"):
        _check_queries(settings)
    else:
        settings.pop("Metrics", None)
        _check_metric(settings)
    _require(settings, "EvaluationPeriods", "ComparisonOperator", "Threshold")
    if settings["ComparisonOperator"] not in COMPARISONS:
        raise ValidationError(
            f"{settings['ComparisonOperator']} is for anomaly detection, which is not supported."
        )
    if not isfinite(threshold := float(settings["Threshold"])):
        raise ValidationError("Threshold must be a finite number")
    settings["Threshold"] = threshold
    _check_window(settings)
    if (treatment := settings.get("TreatMissingData", "missing")) not in _TREATMENTS:
        raise ValidationError(
            f"The value {treatment} is not supported for TreatMissingData parameter. "
            f"Supported values are [{', '.join(_TREATMENTS)}]."
        )
    option = settings.get("EvaluateLowSampleCountPercentile", "evaluate")
    if option not in ("evaluate", "ignore"):
        raise ValidationError(
            f"Option {option} is not supported. Supported options for parameter "
            "EvaluateLowSampleCountPercentile are evaluate and ignore."
        )
    return settings


def composite_settings(request: Request) -> Settings:
    """The settings in PutCompositeAlarm."""
    settings = _settings(request)
    try:
        parse_rule(settings["AlarmRule"])
    except BadRule as error:
        raise ValidationError(str(error)) from None
    if "ActionsSuppressor" in settings:
        _require(settings, *_SUPPRESSOR_PERIODS)
    for member in filter(settings.__contains__, _SUPPRESSOR_PERIODS):
        _require(settings, "ActionsSuppressor")
        if settings[member] < 0:
            raise ValidationError(f"{member} must not be negative")
    return settings


def _settings(request: Request) -> Settings:
    if re.search(r"[\x00-\x1f\x7f]", request["AlarmName"]):
        raise ValidationError("AlarmName must not contain ASCII control characters")
    for member in filter(request.__contains__, _UNSUPPORTED):
        raise ValidationError(f"{member} is not supported.")
    if "WallClockWindow" in request.get("EvaluationWindow", ()):
        raise ValidationError("WallClockWindow is not supported.")
    settings: Settings = {"ActionsEnabled": True, **{name: [] for name in ACTIONS_OF.values()}}
    settings |= {name: each for name, each in request.items() if name not in ("AlarmName", "Tags")}
    for arn in (arn for member in ACTIONS_OF.values() for arn in settings[member]):
        if not _ACTION.fullmatch(arn):
            raise ValidationError(f"Invalid arn syntax: {arn}")
    if len(msgspec.json.encode(settings)) > SETTINGS_BYTES_MAX:
        raise LimitExceeded(
            f"The settings of an alarm can have {SETTINGS_BYTES_MAX} bytes at most."
        )
    return settings


def _require(settings: Mapping[str, Any], *members: str) -> None:
    for member in members:
        if member not in settings:
            raise ValidationError(f"{member} must not be null")


def _check_metric(settings: Settings) -> None:
    _require(settings, "MetricName", "Namespace", "Period")
    if "Statistic" in settings and "ExtendedStatistic" in settings:
        raise ValidationError(
            "PutMetricAlarm request can not be made with both Statistic and ExtendedStatistic "
            "parameters. Only one of them should be present"
        )
    if "ExtendedStatistic" not in settings:
        _require(settings, "Statistic")
    elif parse_extended(name := settings["ExtendedStatistic"]) is None:
        raise InvalidParameterValue(
            f"The value {name} for parameter ExtendedStatistic is not supported."
        )


def _check_queries(settings: Settings) -> None:
    for member in _OF_ONE_METRIC:
        if settings.get(member):
            raise ValidationError(f"{member} should not be set if list of Metrics is set.")
    settings["Metrics"] = queries = [{"ReturnData": True} | each for each in settings["Metrics"]]
    if sum(each["ReturnData"] for each in queries) != 1:
        raise ValidationError("Exactly one element of the metrics list should return data.")
    stats = [each["MetricStat"] for each in queries if "MetricStat" in each]
    if len(stats) > METRICS_MAX or len(queries) - len(stats) > EXPRESSIONS_MAX:
        raise ValidationError(
            f"An alarm can have {METRICS_MAX} metrics and {EXPRESSIONS_MAX} expressions at most."
        )
    for stat in stats:
        _require(stat["Metric"], "MetricName", "Namespace")
    periods = {each["Period"] for each in (*queries, *stats) if "Period" in each}
    if not periods:
        raise ValidationError("Period must not be null")
    if len(periods) > 1:
        raise ValidationError("All metrics in the alarm should have the same period")


def _check_window(settings: Settings) -> None:
    period_s, periods = period_of(settings), settings["EvaluationPeriods"]
    if period_s not in (10, 20, 30) and period_s % 60:
        raise ValidationError("Period must be 10, 20, 30 or a multiple of 60")
    if settings.get("DatapointsToAlarm", periods) > periods:
        raise ValidationError("DatapointsToAlarm must be less than or equal to EvaluationPeriods")
    if (select := select_in(settings)) is not None:
        _require(select, "Period")
        if period_s % 60:
            raise ValidationError("Period must be a multiple of 60 for a Metrics Insights query")
        if period_s * periods > INSIGHTS_WINDOW_S_MAX:
            raise ValidationError(
                "MetricsInsights monitors cannot be checked across more than 3 hours"
            )
    span, most_s, which = ("day", DAY_S, "<") if period_s < HOUR_S else ("week", 7 * DAY_S, ">=")
    if period_s * periods > most_s:
        raise ValidationError(
            f"Metrics cannot be checked across more than a {span} (EvaluationPeriods * Period must "
            f"be <= {most_s}) for alarms using period {which} {HOUR_S}"
        )


# --- writes ---


def put_alarm(
    request: Request, settings: Settings, alarms: Alarms, account: Account, now_ms: int
) -> Change:
    """Create an alarm, or replace its settings. Only a new one takes the request's tags."""
    name = request["AlarmName"]
    known, new = alarms.get(name), changes.new_alarm(name, settings, now_ms)
    if known is not None and known.kind != new.kind:
        raise ValidationError(
            f"The alarm {name} exists as a {known.kind}, and cannot change its type."
        )
    if select_in(settings) and not (known and select_in(known.settings)):
        _check_room_for_select(alarms)
    links = _link(new, known, alarms, account) if new.is_composite else Change()
    if known is not None:
        return changes.configure(known, settings, account, now_ms) + links
    if len(alarms) >= ALARMS_MAX and sum(not each.target for each in alarms.values()) >= ALARMS_MAX:
        raise LimitExceeded(f"There is a limit of {ALARMS_MAX} alarms.")
    new = replace(new, tags=with_tags({}, request.get("Tags", ())))
    return changes.create(new, account, now_ms) + links


def _check_room_for_select(alarms: Alarms) -> None:
    if sum(bool(select_in(each.settings)) for each in alarms.values()) >= INSIGHTS_ALARMS_MAX:
        raise LimitExceeded(f"There is a limit of {INSIGHTS_ALARMS_MAX} Metrics Insights alarms.")


def _link(new: AlarmRow, known: AlarmRow | None, alarms: Alarms, account: Account) -> Change:
    """Give each newly referenced alarm a new version, so that a concurrent DeleteAlarms must check again."""
    references = list(parse_rule(new.settings["AlarmRule"]).references)
    if absent := _absent(references, alarms, account):
        raise ValidationError(
            f"Could not save the composite alarm as alarms [{absent}] in the alarm rule do not exist"
        )
    suppressor = new.settings.get("ActionsSuppressor")
    if suppressor is not None and (absent := _absent([suppressor], alarms, account)):
        raise ValidationError(
            f"Could not save the composite alarm as the actions suppressor {absent} does not exist"
        )
    before = () if known is None else needed_by(known)
    names = [name for name in needed_by(new) if name not in before and name != new.name]
    parents = Counter(child for each in alarms.values() for child in children_of(each))
    for name in names:
        if parents[name] >= PARENTS_MAX:
            raise LimitExceeded(
                f"The alarm {name} is in the rules of {PARENTS_MAX} alarms already."
            )
    return Change(updated=tuple(replace(alarms[n], version=alarms[n].version + 1) for n in names))


def _absent(references: Iterable[str], alarms: Alarms, account: Account) -> str:
    arns = {account.arn(each) if name_in(each) == each else each: None for each in references}
    return ", ".join(
        arn for arn in arns if name_in(arn) not in alarms or arn != account.arn(name_in(arn))
    )


def delete_alarms(names: Sequence[str], alarms: Alarms, account: Account, now_ms: int) -> Change:
    """Remove those of the alarms that exist, all or none."""
    going = {name: alarms[name] for name in names if name in alarms}
    if (count := sum(each.is_composite for each in going.values())) > 1:
        raise ValidationError(
            f"Cannot delete [{count}] Composite Alarms as only one composite alarm delete is "
            "allowed in single request"
        )
    needed = {
        name for each in alarms.values() if each.name not in going for name in needed_by(each)
    }
    if blocked := [name for name in going if name in needed]:
        raise ValidationError(
            f"Cannot delete {', '.join(blocked)} as there are composite alarm(s) depending on "
            f"{'it' if len(blocked) == 1 else 'them'}."
        )
    return sum((changes.delete(each, account, now_ms) for each in going.values()), Change())


def enable_actions(
    names: Sequence[str], alarms: Alarms, account: Account, now_ms: int, *, is_enabled: bool
) -> Change:
    """Switch the actions of those alarms that exist on or off, for later changes of state."""
    change = Change()
    for alarm in (alarms[name] for name in dict.fromkeys(names) if name in alarms):
        if alarm.settings["ActionsEnabled"] != is_enabled:
            settings = alarm.settings | {"ActionsEnabled": is_enabled}
            change += changes.configure(alarm, settings, account, now_ms)
    return change


def set_state(request: Request, alarms: Alarms, account: Account, now_ms: int) -> Change:
    """Give an alarm a state for a test."""
    data = request.get("StateReasonData", "")
    if data and not _is_json(data):
        raise InvalidFormat("StateReasonData is not valid JSON")
    if (alarm := alarms.get(request["AlarmName"])) is None:
        raise ResourceNotFound("")
    verdict = Verdict(request["StateValue"], request["StateReason"], data)
    return composites.set_state(alarm, verdict, alarms, account, now_ms)


def _is_json(text: str) -> bool:
    if text.count("[") + text.count("{") > NESTING_MAX:
        return False
    try:
        msgspec.json.decode(text)
    except msgspec.DecodeError:
        return False
    return True


# --- tags ---


def with_tags(tags: Mapping[str, str], more: Iterable[Mapping[str, str]]) -> dict[str, str]:
    """Return `tags` with those of a request added or replaced."""
    added = {each["Key"]: each["Value"] for each in more}
    _check_keys(added)
    if len(merged := {**tags, **added}) > TAGS_MAX:
        raise InvalidParameterValue(f"A resource can have {TAGS_MAX} tags at most.")
    return merged


def without_tags(tags: Mapping[str, str], keys: Sequence[str]) -> dict[str, str]:
    """Return `tags` without the given keys."""
    _check_keys(keys)
    gone = set(keys)
    return {key: value for key, value in tags.items() if key not in gone}


def _check_keys(keys: Iterable[str]) -> None:
    if any(key.lower().startswith("aws:") for key in keys):
        raise InvalidParameterValue("Tag keys that begin with aws: are reserved.")
