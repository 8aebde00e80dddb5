"""The operations that write, read and list metrics."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from hashlib import sha256
from typing import Final

import msgspec

from datamodel.listings import page_of
from datamodel.protocols.steps import StepCounter, Steps
from router.call import Call
from router.services.cloudwatch.calls import (
    Handler,
    Members,
    check_history_is_kept,
    in_turns,
    require_action,
)
from router.services.cloudwatch.insights import require_rules
from runtime.history.metrics import Listed, Point, TooManySeries
from runtime.history.queries import LISTED_S, Reader
from services.cloudwatch.errors import (
    InvalidParameterCombination,
    InvalidParameterValue,
    LimitExceeded,
    ValidationError,
)
from services.cloudwatch.metric_data import metric_members, read_data, series_named
from services.cloudwatch.queries.evaluation import Result, Span, evaluate
from services.cloudwatch.queries.labels import LabelContext, label_of, timezone_offset_s
from services.cloudwatch.queries.lines import Message
from services.cloudwatch.queries.pages import DATAPOINTS_MAX, Scan
from services.cloudwatch.queries.plans import plan_queries
from services.cloudwatch.statistics import (
    PLAIN,
    Statistic,
    parse_extended,
    period_fault,
    periods_of,
    rounded_by_age,
)
from services.metrics.series import HOUR_S, Series
from services.metrics.summaries import Summary

STATISTICS_DATAPOINTS_MAX: Final = 1440
LISTED_MAX: Final = 500
"""Maximum metrics on one page of ListMetrics."""
RECENT_S: Final = 3 * HOUR_S


async def put_metric_data(request: Members, call: Call) -> Members:
    """Add values. They are durable with the answer."""
    require_action(call, keys={"cloudwatch:namespace": request["Namespace"]})
    check_history_is_kept(call)
    data = await in_turns(read_data(request, call.services.wall_clock()))
    try:
        await call.services.history.metrics.put([Point(*each) for each in data], _name_of(call))
    except TooManySeries as error:
        raise LimitExceeded(str(error)) from None
    return {}


def _name_of(call: Call) -> str:
    """What all attempts of an SDK at one request share, and no other request has; empty if it does not say."""
    invocation = call.context.invocation_id()
    if not invocation:
        return ""
    return sha256(invocation + msgspec.msgpack.encode(call.request)).hexdigest()[:32]


async def get_metric_statistics(request: Members, call: Call) -> Members:
    """Statistics of one metric: a datapoint for each period and unit that has values, the oldest first."""
    require_action(call)
    extended = _extended_statistics(request)
    now_s = call.services.wall_clock()
    reader, periods = Reader(call.services.history, now_s), _periods(request, now_s)
    by_unit = await reader.summaries(
        series_named(request), periods, request["EndTime"], with_buckets=bool(extended)
    )
    datapoints = []
    for unit in sorted(by_unit.keys() & {request["Unit"]} if "Unit" in request else by_unit):
        for time_s, summary in by_unit[unit].items():
            await reader.spend(5 + 20 * len(extended))
            plain = {name: PLAIN[name](summary) for name in request.get("Statistics", ())}
            if (more := _values(extended, summary)) or plain:
                place = {"Timestamp": time_s, "Unit": unit}
                datapoints.append(place | plain | {"ExtendedStatistics": more or None})
    return {"Label": request["MetricName"], "Datapoints": datapoints}


def _values(statistics: Mapping[str, Statistic], summary: Summary) -> dict[str, float]:
    values = ((name, statistic(summary)) for name, statistic in statistics.items())
    return {name: value for name, value in values if value is not None}


def _extended_statistics(request: Members) -> dict[str, Statistic]:
    if "Statistics" not in request and "ExtendedStatistics" not in request:
        raise InvalidParameterCombination("Must specify either Statistics or ExtendedStatistics")
    if "Statistics" in request and "ExtendedStatistics" in request:
        raise InvalidParameterCombination(
            "The parameters Statistics and ExtendedStatistics "
            "are mutually exclusive and you have specified both."
        )
    statistics = {}
    for number, name in enumerate(request.get("ExtendedStatistics", ()), 1):
        if (statistic := parse_extended(name)) is None:
            raise InvalidParameterValue(
                f"The value {name[:128]} for parameter ExtendedStatistics.member.{number} is not supported."
            )
        statistics[name] = statistic
    return statistics


def _periods(request: Members, now_s: float) -> range:
    start_s, end_s, period_s = request["StartTime"], request["EndTime"], request["Period"]
    if fault := period_fault("Period", period_s):
        raise InvalidParameterValue(fault)
    if start_s >= end_s:
        raise InvalidParameterValue(
            "The parameter StartTime must be less than the parameter EndTime."
        )
    # Counted before the start is rounded: the last 24 hours by the minute are allowed at any second.
    count = int((end_s - start_s) // period_s)
    if count > STATISTICS_DATAPOINTS_MAX:
        raise InvalidParameterCombination(
            f"You have requested up to {count} datapoints, which exceeds the limit of {STATISTICS_DATAPOINTS_MAX}. "
            "You may reduce the datapoints requested by increasing Period, or decreasing the time range."
        )
    return periods_of(rounded_by_age(start_s, now_s), end_s, period_s)


async def get_metric_data(request: Members, call: Call) -> Members:
    """One page of the results of up to 500 queries."""
    require_action(call)
    services, now_s = call.services, call.services.wall_clock()
    size, whole = _page_size(request), _span(request, now_s)
    offset_s = timezone_offset_s(request.get("LabelOptions", {}).get("Timezone", "+0000"))
    scan = Scan.of(request.get("ScanBy"), request.get("NextToken"))
    plan = await in_turns(plan_queries(request["MetricDataQueries"], services.account_id))
    await require_rules(call, plan)
    reader = Reader(services.history, now_s)
    span, unread = scan.narrowed(plan, whole, reader.stored)
    results, messages, _ = await evaluate(plan, span, reader, services.account_id)
    times, rest = await in_turns(scan.page(results, size))
    rest = rest or unread
    around = LabelContext(services.region, services.account_id, now_s, offset_s)
    status = "Complete" if rest is None else "PartialData"
    return {
        "MetricDataResults": await in_turns(_described(results, times, status, around)),
        "NextToken": None if rest is None else scan.token(rest),
        "Messages": _messages(messages),
    }


def _page_size(request: Members) -> int:
    size: int = request.get("MaxDatapoints", DATAPOINTS_MAX)
    if size <= 0:
        rule = "must be greater than 0" if size else "must not equal 0"
        raise ValidationError(f"The parameter MaxDatapoints {rule}.\n")
    return min(size, DATAPOINTS_MAX)


def _span(request: Members, now_s: float) -> Span:
    start_s, end_s = request["StartTime"], request["EndTime"]
    if start_s == end_s:
        raise ValidationError("The parameter StartTime must not equal parameter EndTime.\n")
    if start_s > end_s:
        raise ValidationError("The parameter EndTime must be greater than StartTime.\n")
    return Span(rounded_by_age(start_s, now_s), end_s)


def _described(
    results: Sequence[Result], times: Sequence[Sequence[int]], status: str, around: LabelContext
) -> Steps[list[Members]]:
    described, step_counter = [], StepCounter()
    for (query, line, is_listed), own in zip(results, times, strict=True):
        described.append(
            {
                "Id": query.id,
                "Label": label_of(query, line, is_listed, around),
                "Timestamps": own,
                "Values": [line.points[time_s] for time_s in own],
                "StatusCode": status,
                "Messages": _messages(line.messages) or None,
            }
        )
        if step_counter.is_due(20 + len(line.points) + len(query.label or "")):
            yield
    return described


def _messages(messages: Iterable[Message]) -> list[Members]:
    return [{"Code": code, "Value": value} for code, value in sorted(messages)]


async def list_metrics(request: Members, call: Call) -> Members:
    """One page of the metrics that had values in the last two weeks."""
    require_action(call)
    services = call.services
    after = _series_in(request["NextToken"]) if request.get("NextToken") else None
    listed = await services.history.metrics.listed(request.get("Namespace"))
    if request.get("OwningAccount", services.account_id) != services.account_id:
        listed = []
    if after is not None:
        listed = listed[bisect_right(listed, after, key=lambda each: each.series) :]
    since_s = services.wall_clock() - (RECENT_S if "RecentlyActive" in request else LISTED_S)
    found = await in_turns(_matching(listed, request, since_s))
    page, last = page_of({each: each for each in found}, after, LISTED_MAX)
    token = urlsafe_b64encode(msgspec.json.encode(last)).decode() if last else None
    accounts = [services.account_id] * len(page) if request.get("IncludeLinkedAccounts") else None
    return {
        "Metrics": list(map(metric_members, page)),
        "NextToken": token,
        "OwningAccounts": accounts,
    }


def _series_in(token: str) -> Series:
    try:
        return msgspec.json.decode(urlsafe_b64decode(token), type=Series)
    except (ValueError, RecursionError):
        raise InvalidParameterValue("The value for parameter NextToken is invalid.") from None


def _matching(listed: Iterable[Listed], request: Members, since_s: float) -> Steps[list[Series]]:
    """Return the matching series of one page, and one more if there are more."""
    found, step_counter = [], StepCounter()
    for series, last_s in listed:
        if step_counter.is_due():
            yield
        if last_s < since_s or request.get("MetricName", series.name) != series.name:
            continue
        values = dict(series.dimensions)
        if all(
            each["Name"] in values and each.get("Value") in (None, values[each["Name"]])
            for each in request.get("Dimensions", ())
        ):
            found.append(series)
            if len(found) > LISTED_MAX:
                break
    return found


HANDLERS: Final[Mapping[str, Handler]] = {
    "GetMetricData": get_metric_data,
    "GetMetricStatistics": get_metric_statistics,
    "ListMetrics": list_metrics,
    "PutMetricData": put_metric_data,
}
