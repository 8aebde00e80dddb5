"""Checks the MetricDataQueries of one request, and reads their expressions."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, TypeAlias

from datamodel.protocols.steps import Steps
from services.cloudwatch.errors import ValidationError
from services.cloudwatch.metric_data import series_named
from services.cloudwatch.queries.functions import FUNCTIONS
from services.cloudwatch.queries.metrics_insights import Select, is_select, parse_select
from services.cloudwatch.queries.search import parse_search
from services.cloudwatch.queries.syntax import (
    Call,
    ExpressionError,
    Node,
    Reference,
    Text,
    parse_expression,
    walk,
)
from services.cloudwatch.statistics import parse_statistic, period_fault
from services.metrics.series import MINUTE_S, Series

REFERENCES_DEEP_MAX: Final = 20
"""Maximum length of a chain of expressions that build on one another."""
SELECTS_MAX: Final = 1
"""Maximum queries of Metrics Insights in one request."""

RULE_METRICS: Final = (
    "UniqueContributors",
    "MaxContributorValue",
    "Maximum",
    "Sum",
    "SampleCount",
    "Minimum",
    "Average",
)
"""The metrics that each period of a rule of Contributor Insights has."""

_ID_PATTERN: Final = "^[a-z][a-zA-Z0-9_]*$"
_UNSUPPORTED: Final = ("ANOMALY_DETECTION_BAND", "DB_PERF_INSIGHTS", "LAMBDA")


class Metric(NamedTuple):
    """A statistic of a series. Without a unit, the alphabetically first one that has values is taken."""

    series: Series
    statistic: str
    unit: str | None = None


class Query(NamedTuple):
    """One of the MetricDataQueries.

    Attributes:
        id: Its Id.
        what: Its metric, its query of Metrics Insights, or its math.
        period_s: The period of its results. An expression reads all its metrics at its own period.
        label: As given.
        is_returned: ReturnData.
    """

    id: str
    what: Metric | Select | Node
    period_s: int
    label: str | None
    is_returned: bool

    def calls(self) -> Iterator[Call]:
        """Yield the calls of functions in its math."""
        if not isinstance(self.what, Metric | Select):
            yield from (node for node in walk(self.what) if isinstance(node, Call))


Plan: TypeAlias = Mapping[str, Query]
"""The queries by Id, in the order of the request."""


def plan_queries(
    queries: Sequence[Mapping[str, Any]], account_id: str, parameter: str = "MetricDataQueries"
) -> Steps[Plan]:
    """Check all that can be checked without computing; `evaluation.check_alarm` checks the rest for an alarm.

    Args:
        queries: MetricDataQuery structures of the right shape.
        account_id: The cluster's account.
        parameter: What messages call the list.

    Raises:
        ValidationError: A query is wrong.
    """
    if not queries:
        raise ValidationError(f"The parameter {parameter} is required.\n")
    faults = [
        f"{fault}\n"
        for number, members in enumerate(queries, 1)
        for fault in _faults(f"{parameter}.member.{number}", members, account_id)
        if fault
    ]
    if len({members["Id"] for members in queries}) < len(queries):
        faults.append(f"The values for parameter id in {parameter} are not unique.\n")
    if faults:
        raise ValidationError("".join(faults))
    if sum(is_select(members.get("Expression", "")) for members in queries) > SELECTS_MAX:
        raise ValidationError(f"Maximum number of queries ({SELECTS_MAX}) exceeded")
    plan = {members["Id"]: _of_metric(members) for members in queries if "MetricStat" in members}
    metrics = dict(plan)
    uses: dict[str, set[str]] = {}
    for members in queries:
        if "Expression" in members:
            with blamed_on(members["Id"]):
                plan[members["Id"]], uses[members["Id"]] = _of_expression(members, metrics)
            yield
    depths = dict.fromkeys(metrics, 0)
    for name in uses:
        _resolve(name, plan, uses, depths, ())
        yield
    return {members["Id"]: plan[members["Id"]] for members in queries}


@contextmanager
def blamed_on(query_id: str) -> Iterator[None]:
    """Turn an `ExpressionError` into the `ValidationError` that names the query."""
    try:
        yield
    except ExpressionError as error:
        raise ValidationError(f"Error in expression '{query_id}': {error}") from None


def metrics_named(call: Call, plan: Plan) -> list[str]:
    """Return the Ids that a call of METRICS stands for. Raises `ExpressionError`."""
    match call.arguments:
        case ():
            part = ""
        case (Text(part),):
            pass
        case _:
            raise ExpressionError("METRICS takes one string or nothing")
    return [name for name, each in plan.items() if isinstance(each.what, Metric) and part in name]


def search_arguments(call: Call) -> tuple[str, str, int]:
    """Return text, statistic and period (0: none) of a call of SEARCH. Raises `ExpressionError`."""
    match call.arguments:
        case (Text(text), Text(statistic)):
            period_s = 0
        case (Text(text), Text(statistic), float(seconds)) if 1 <= seconds < 2**31:
            period_s = int(seconds)
            if fault := period_fault("Period of SEARCH", period_s):
                raise ExpressionError(fault)
        case _:
            raise ExpressionError("SEARCH takes a search, a statistic and perhaps a period")
    if parse_statistic(statistic) is None:
        raise ExpressionError(f"Invalid statistic '{statistic}'")
    return text, statistic, period_s


def rule_arguments(call: Call) -> tuple[str, str]:
    """Return rule and metric of a call of INSIGHT_RULE_METRIC. Raises `ExpressionError`."""
    match call.arguments:
        case (Text(rule), Text(metric)) if metric in RULE_METRICS:
            return rule, metric
    raise ExpressionError(
        f"INSIGHT_RULE_METRIC takes the name of a rule and one of {', '.join(RULE_METRICS)}"
    )


def rules_named(plan: Plan) -> Steps[set[str]]:
    """Return the rules of Contributor Insights that a plan reads. Each needs a permission of its own."""
    rules: set[str] = set()
    for query in plan.values():
        if not isinstance(query.what, Metric):
            calls = (call for call in query.calls() if call.name == "INSIGHT_RULE_METRIC")
            rules.update(rule_arguments(call)[0] for call in calls)
            yield
    return rules


def _faults(path: str, members: Mapping[str, Any], account_id: str) -> Iterator[str]:
    if not re.fullmatch(_ID_PATTERN, members["Id"]):
        yield f"The value for parameter {path}.Id is not matching the expected pattern {_ID_PATTERN}."
    if members.get("AccountId", account_id) != account_id:
        yield f"The parameter {path}.AccountId must be {account_id}: Quorate has one account."
    if "Period" in members:
        yield period_fault(f"{path}.Period", members["Period"])
    stat = members.get("MetricStat")
    if stat is None:
        if "Expression" not in members:
            yield f"The parameter {path}.MetricStat is required."
        return
    if "Expression" in members:
        yield (
            f"The parameters {path}.Expression and {path}.MetricStat "
            "are mutually exclusive and you have specified both."
        )
    for member in ("Namespace", "MetricName"):
        if member not in stat["Metric"]:
            yield f"The parameter {path}.MetricStat.Metric.{member} is required."
    yield period_fault(f"{path}.MetricStat.Period", stat["Period"])
    if parse_statistic(stat["Stat"]) is None:
        yield f"The value for parameter {path}.MetricStat.Stat is not a valid statistic."


def _query(members: Mapping[str, Any], what: Metric | Select | Node, period_s: int) -> Query:
    return Query(
        members["Id"], what, period_s, members.get("Label"), members.get("ReturnData", True)
    )


def _of_metric(members: Mapping[str, Any]) -> Query:
    stat = members["MetricStat"]
    metric = Metric(series_named(stat["Metric"]), stat["Stat"], stat.get("Unit"))
    return _query(members, metric, stat["Period"])


def _of_expression(members: Mapping[str, Any], metrics: Plan) -> tuple[Query, set[str]]:
    """The query, whose period is 0 if it names none, and the Ids that it uses."""
    if is_select(members["Expression"]):
        period_s = max(members.get("Period", 0), MINUTE_S)
        return _query(members, parse_select(members["Expression"]), period_s), set()
    tree = parse_expression(members["Expression"])
    used, searched_s = set(), 0
    for node in dict.fromkeys(each for each in walk(tree) if isinstance(each, Reference | Call)):
        if isinstance(node, Reference):
            used.add(node.id)
        elif node.name == "METRICS":
            used.update(metrics_named(node, metrics))
        elif node.name == "SEARCH":
            text, _, period_s = search_arguments(node)
            parse_search(text, "")
            searched_s = max(searched_s, period_s)
        elif node.name == "INSIGHT_RULE_METRIC":
            rule_arguments(node)
        elif node.name in _UNSUPPORTED:
            raise ExpressionError(f"Quorate does not support the function {node.name}")
        elif node.name not in FUNCTIONS:
            raise ExpressionError(f"Function '{node.name}' not found")
    return _query(members, tree, searched_s or members.get("Period", 0)), used


def _resolve(
    name: str,
    plan: dict[str, Query],
    uses: Mapping[str, set[str]],
    depths: dict[str, int],
    users: tuple[str, ...],
) -> None:
    """Check what an expression uses. Unless it names a period, it gets the longest one of those."""
    if name in depths:
        return
    with blamed_on(name):
        if name in users:
            raise ExpressionError("It refers to itself")
        if unknown := uses[name] - plan.keys():
            raise ExpressionError(f"Unrecognized metric id '{min(unknown)}'")
        depth = len(users)
        if depth <= REFERENCES_DEEP_MAX:
            for used in sorted(uses[name]):
                _resolve(used, plan, uses, depths, (*users, name))
            depth = depths[name] = 1 + max(map(depths.__getitem__, uses[name]), default=0)
        if depth > REFERENCES_DEEP_MAX:
            raise ExpressionError(f"More than {REFERENCES_DEEP_MAX} expressions build on another")
    if not plan[name].period_s:
        period_s = max((plan[used].period_s for used in uses[name]), default=MINUTE_S)
        plan[name] = plan[name]._replace(period_s=period_s)
