"""The datapoints of a metric alarm, computed as GetMetricData computes them."""

import logging
from typing import Any

from catalog.alarms.rows import Settings
from datamodel.protocols.steps import at_once
from runtime.history.history import History
from runtime.history.queries import Reader
from services.alarms.verdicts import Datapoint, Reading
from services.cloudwatch.errors import ValidationError
from services.cloudwatch.queries.evaluation import Span, evaluate
from services.cloudwatch.queries.lines import Points
from services.cloudwatch.queries.metrics_insights import GROUPS_CUT, MATCHES_CUT
from services.cloudwatch.queries.plans import plan_queries

log = logging.getLogger(__name__)


async def read(
    history: History, account_id: str, settings: Settings, start_s: int, end_s: int
) -> Reading:
    """Return the datapoints from one Unix second to another.

    Queries that cannot be computed, such as those that need too much data, give none, and `EVALUATION_ERROR`.

    Raises:
        HistoryUnavailable: The history does not answer.
    """
    try:
        plan = at_once(plan_queries(_queries(settings), account_id, "Metrics"))
        outcome = await evaluate(plan, Span(start_s, end_s), Reader(history, end_s), account_id)
    except ValidationError as error:
        log.warning("an alarm's metrics cannot be computed", extra={"reason": error.message})
        return Reading({}, evaluation_state="EVALUATION_ERROR")
    state = "PARTIAL_DATA" if outcome.messages & {GROUPS_CUT, MATCHES_CUT} else ""
    lines = [result.line for result in outcome.results]
    if outcome.lists:
        groups = {
            line.series.dimensions if line.series else (): _datapoints(line.points, {})
            for line in lines
        }
        return Reading({}, groups, state)
    values, *samples = (line.points for line in lines)
    return Reading(_datapoints(values, samples[0] if samples else {}), evaluation_state=state)


def _datapoints(values: Points, counts: Points) -> dict[int, Datapoint]:
    return {at_s: Datapoint(at_s, value, counts.get(at_s)) for at_s, value in values.items()}


def _queries(settings: Settings) -> list[dict[str, Any]]:
    if "Metrics" in settings:
        return list(settings["Metrics"])
    stat = {
        "Metric": {name: settings[name] for name in ("Namespace", "MetricName", "Dimensions")},
        "Period": settings["Period"],
        "Unit": settings.get("Unit"),
    }
    statistic = settings.get("Statistic") or settings["ExtendedStatistic"]
    return [
        {"Id": "value", "MetricStat": stat | {"Stat": statistic}},
        {"Id": "samples", "MetricStat": stat | {"Stat": "SampleCount"}},
    ]
