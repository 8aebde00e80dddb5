"""When a metric alarm is evaluated, and which state follows from its datapoints.

Periods are counted back from the end of the window, which slides with every evaluation. So a period of five minutes
can begin at any minute.

Source: user guide, "Evaluating an alarm", "Configuring how CloudWatch alarms treat missing data" and
"Percentile-based alarms and low data samples".
"""

import operator
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from catalog.alarms.rows import ALARM, INSUFFICIENT_DATA, OK, AlarmRow, Settings
from services.alarms.wording import (
    REASON_DATA_LENGTH_MAX,
    json_text,
    moment,
    number_text,
    time_text,
)
from services.cloudwatch.queries.metrics_insights import is_select, parse_select
from services.cloudwatch.queries.syntax import ExpressionError
from services.metrics.series import DYNAMODB, Dimensions

WRITTEN_S: Final = 10
"""The delay after a period's end until its data counts as written. Processes write every five seconds."""
EXTRA_PERIODS: Final = 2
"""The number of older periods whose datapoints can stand in for missing ones."""
SKEW_S_MAX: Final = 300
"""Maximum clock skew. A stored time further ahead comes from a wrong clock, and delays no evaluation."""
LISTED_MAX: Final = 5
"""Maximum datapoints that a reason names."""
RECENT_MAX: Final = 45
"""Maximum datapoints in a reason's data."""
HOUR_S: Final = 3600
DAY_S: Final = 86_400

COMPARISONS: Final[dict[str, tuple[Callable[[float, float], bool], str]]] = {
    "GreaterThanOrEqualToThreshold": (operator.ge, "greater than or equal to"),
    "GreaterThanThreshold": (operator.gt, "greater than"),
    "LessThanThreshold": (operator.lt, "less than"),
    "LessThanOrEqualToThreshold": (operator.le, "less than or equal to"),
}
_FILLED_AS: Final = {"breaching": "Breaching", "notBreaching": "NonBreaching"}


class Datapoint(NamedTuple):
    """One period's value, and its sample count if that is known."""

    time_s: int
    value: float
    samples: float | None = None


class Reading(NamedTuple):
    """The results of an alarm's queries. Datapoints are keyed by the first second of their period.

    Attributes:
        points: The datapoints of its one time series.
        groups: Instead, those of each group of a GROUP BY, in the query's order.
        evaluation_state: See `AlarmRow`.
    """

    points: Mapping[int, Datapoint]
    groups: Mapping[Dimensions, Mapping[int, Datapoint]] | None = None
    evaluation_state: str = ""


class Verdict(NamedTuple):
    """A state, with its reason for people and as JSON."""

    value: str
    reason: str
    data: str


def period_of(settings: Settings) -> int:
    """Seconds of one datapoint. 0 if the queries of a math alarm name none."""
    if "Metrics" not in settings:
        return int(settings["Period"])
    periods = [
        (query.get("ReturnData", True), int(period))
        for query in settings["Metrics"]
        if (period := query.get("MetricStat", query).get("Period"))
    ]
    return max(periods, default=(False, 0))[1]


def select_in(settings: Settings) -> Mapping[str, Any] | None:
    """The MetricDataQuery of an alarm that is a query of Metrics Insights; None if it has none."""
    queries = settings.get("Metrics", ())
    return next((each for each in queries if is_select(each.get("Expression", ""))), None)


def treatment_of(settings: Settings) -> str:
    """What missing datapoints count as. The default is `ignore` if a metric is one of DynamoDB's."""
    if "TreatMissingData" in settings:
        return str(settings["TreatMissingData"])
    stats = (each["MetricStat"] for each in settings.get("Metrics", ()) if "MetricStat" in each)
    namespaces = {settings.get("Namespace"), *(stat["Metric"]["Namespace"] for stat in stats)}
    if (select := select_in(settings)) is not None:
        with suppress(ExpressionError):  # a newer release may have stored it
            namespaces.add(parse_select(select["Expression"]).namespace)
    return "ignore" if DYNAMODB in namespaces else "missing"


def step_of(alarm: AlarmRow) -> int:
    """Return the seconds between two evaluations of an alarm."""
    period_s = period_of(alarm.settings)
    if alarm.target:
        return period_s
    if period_s * alarm.settings["EvaluationPeriods"] > DAY_S:
        return HOUR_S
    return 60 if period_s >= 60 else 10


def window_end(step_s: int, now_s: float) -> int:
    """The end of the newest window that is over and written."""
    return int((now_s - WRITTEN_S) // step_s) * step_s


def window_start(settings: Settings, end_s: int) -> int:
    """The beginning of the oldest period that can count."""
    return end_s - (int(settings["EvaluationPeriods"]) + EXTRA_PERIODS) * period_of(settings)


def is_new_evidence(alarm: AlarmRow, end_s: int, now_ms: int) -> bool:
    """Whether the evaluation of this window is newer than the state in the alarm's row.

    So an admin that is behind cannot undo what another one has found in a later window.
    """
    written_ms = max(alarm.configured_ms, alarm.state.updated_ms)
    if written_ms > now_ms + SKEW_S_MAX * 1000:
        return end_s == window_end(step_of(alarm), now_ms / 1000)
    return written_ms < (end_s + WRITTEN_S) * 1000


def metric_evaluator(
    settings: Settings, points: Mapping[int, Datapoint], end_s: int, now_ms: int
) -> Verdict | None:
    """The state that the datapoints ask for; None if the alarm keeps the one it has.

    Args:
        settings: The settings of a metric alarm.
        points: By the first second of their period. Those outside the window do not count.
        end_s: The end of the window.
        now_ms: Wall clock.
    """
    if (value := state_of(settings, points, end_s)) is None:
        return None
    real, missing = _counted(settings, points, end_s)
    periods: int = settings["EvaluationPeriods"]
    needed: int = settings.get("DatapointsToAlarm") or periods
    crossing = [each for each in real if _breaches(settings, each) == (value == ALARM)]
    minimum = {ALARM: needed, OK: periods - needed + 1}.get(value, periods)
    reason = _reason(settings, value, crossing, len(real), minimum)
    counted = missing[: max(minimum - len(crossing), 0)]
    return Verdict(value, reason, _data(settings, real, crossing[:minimum], counted, now_ms))


def state_of(settings: Settings, points: Mapping[int, Datapoint], end_s: int) -> str | None:
    """The value of the state that `metric_evaluator` gives, without the cost of its reason."""
    needed: int = settings.get("DatapointsToAlarm") or settings["EvaluationPeriods"]
    treatment, (real, missing) = treatment_of(settings), _counted(settings, points, end_s)
    if _has_few_samples(settings, real):
        return None
    bad = [each for each in real if _breaches(settings, each)]
    if len(bad) + len(missing) * (treatment == "breaching") >= needed:
        return ALARM
    if len(bad) < len(real) or treatment in _FILLED_AS:
        return OK
    if treatment == "ignore":
        return None
    if not real:
        return INSUFFICIENT_DATA
    # ALARM if no datapoint has contradicted it for the required number of periods.
    return ALARM if end_s - bad[-1].time_s >= needed * period_of(settings) else None


def _counted(
    settings: Settings, points: Mapping[int, Datapoint], end_s: int
) -> tuple[list[Datapoint], list[int]]:
    """The datapoints that count, and the times of the missing ones that fill up; the newest first."""
    period_s, periods = period_of(settings), settings["EvaluationPeriods"]
    times = range(end_s - period_s, window_start(settings, end_s) - 1, -period_s)
    real = [points[each] for each in times if each in points][:periods]
    return real, [each for each in times if each not in points][: periods - len(real)]


def _breaches(settings: Settings, point: Datapoint) -> bool:
    return COMPARISONS[settings["ComparisonOperator"]][0](point.value, settings["Threshold"])


def _has_few_samples(settings: Settings, real: Sequence[Datapoint]) -> bool:
    found = re.fullmatch(r"[pP]([0-9.]+)", settings.get("ExtendedStatistic", ""))
    if found is None or settings.get("EvaluateLowSampleCountPercentile") != "ignore":
        return False
    tail = min(float(found[1]), 100 - float(found[1]))
    return tail > 0 and any(round((each.samples or 0) * tail, 6) < 1000 for each in real)


def _some(count: int, noun: str = "datapoint") -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _were(count: int) -> str:
    return "was" if count == 1 else "were"


def _reason(
    settings: Settings, value: str, crossing: Sequence[Datapoint], received: int, minimum: int
) -> str:
    periods, count = settings["EvaluationPeriods"], len(crossing)
    if value == INSUFFICIENT_DATA:
        return f"Insufficient Data: {_some(periods)} {_were(periods)} unknown."
    filled, missing = "", periods - received
    if missing and (label := _FILLED_AS.get(settings.get("TreatMissingData", ""))):
        filled = f" and {_some(missing, 'missing datapoint')} {_were(missing)} treated as [{label}]"
    if not crossing:
        what = f"{_some(received) if received else 'no datapoints'} {_were(received)} received"
        return f"Threshold Crossed: {what} for {_some(periods, 'period')}{filled}."
    listed = ", ".join(
        f"{number_text(each.value)} ({moment(each.time_s * 1000):%d/%m/%y %H:%M:%S})"
        for each in crossing[:LISTED_MAX]
    )
    head, tail = _some(count), ""
    if "DatapointsToAlarm" in settings:
        head = f"{count} out of the last {periods} datapoints"
        way = "OK -> ALARM" if value == ALARM else "ALARM -> OK"
        tail = f" (minimum {_some(minimum)} for {way} transition)"
    compared = (
        f"{_were(count)} {'not ' * (value == OK)}{COMPARISONS[settings['ComparisonOperator']][1]} "
        f"the threshold ({number_text(settings['Threshold'])}){filled}"
    )
    if count <= LISTED_MAX:
        return f"Threshold Crossed: {head} [{listed}] {compared}{tail}."
    return (
        f"Threshold Crossed: {head} {compared}. The most recent datapoints which crossed the "
        f"threshold: [{listed}]{tail}."
    )


def _data(
    settings: Settings,
    real: Sequence[Datapoint],
    crossing: Sequence[Datapoint],
    missing: Sequence[int],
    now_ms: int,
) -> str:
    """Lists the newest datapoints, as many as fit."""
    period_s = period_of(settings)
    values = {each.time_s: each.value for each in real}
    times = range(real[-1].time_s, real[0].time_s + 1, period_s) if real else range(0)
    evaluated: dict[int, dict[str, float | None]] = {time_s: {} for time_s in missing}
    for each in crossing:
        evaluated[each.time_s] = {"sampleCount": each.samples, "value": each.value}
    newest, text = sorted(evaluated, reverse=True), ""
    for count in range(RECENT_MAX, 0, -5):
        recent = times[-count:]
        data = {
            "version": "1.0",
            "queryDate": time_text(now_ms),
            "startDate": time_text(recent[0] * 1000) if recent else None,
            "unit": settings.get("Unit"),
            "statistic": settings.get("Statistic", settings.get("ExtendedStatistic")),
            "period": period_s,
            "recentDatapoints": [values.get(time_s) for time_s in recent],
            "threshold": settings["Threshold"],
            "evaluatedDatapoints": [
                _known({"timestamp": time_text(time_s * 1000), **evaluated[time_s]})
                for time_s in newest[:count]
            ],
        }
        text = json_text(_known(data))
        if len(text) <= REASON_DATA_LENGTH_MAX:
            break
    return text


def _known(members: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}
