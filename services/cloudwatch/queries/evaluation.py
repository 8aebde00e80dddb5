"""Computes the queries of a plan. All waiting, reading and yielding is left to the `Source`."""

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final, NamedTuple, Protocol

from catalog.quotas.rows import DEFAULTS
from services.cloudwatch.errors import ValidationError
from services.cloudwatch.queries.functions import (
    FUNCTIONS,
    Argument,
    Scope,
    WrongArguments,
    for_each,
)
from services.cloudwatch.queries.labels import labels_of_found, labels_of_metrics
from services.cloudwatch.queries.lines import (
    OPERATORS,
    Line,
    Message,
    Points,
    Value,
    combined,
    or_nan,
)
from services.cloudwatch.queries.metrics_insights import (
    AGE_S_MAX,
    GROUPS_CUT,
    GROUPS_MAX,
    MATCHED_MAX,
    MATCHES_CUT,
    TIME_CUT,
    Select,
)
from services.cloudwatch.queries.plans import (
    Metric,
    Plan,
    Query,
    blamed_on,
    metrics_named,
    rule_arguments,
    search_arguments,
)
from services.cloudwatch.queries.search import parse_search
from services.cloudwatch.queries.syntax import Call, Chain, ExpressionError, Node, Reference
from services.cloudwatch.statistics import PLAIN, parse_statistic, periods_of
from services.metrics.series import MINUTE_S, Dimensions, Series
from services.metrics.summaries import Summary, merged

FOUND_MAX: Final = 500
"""Maximum series that a search returns. A message reports the cut."""
RESULTS_MAX: Final = 2500
"""Maximum results of a request. One with more is refused."""
DEPTH_MAX: Final = 120
"""Maximum nesting of operations, counted through all expressions that build on one another."""

SEARCH_CUT: Final = Message(
    "MaxMetricsExceeded", f"The search was limited to the first {FOUND_MAX} metrics."
)


class Span(NamedTuple):
    """The time that is asked for, in Unix seconds; the end is not part of it.

    Attributes:
        start_s: Periods are counted from here (`periods_of`).
        end_s: The last period may be cut short by it.
        first_s: Only the periods that begin here or later are wanted.
        before_s: And only those that begin before this.
    """

    start_s: float
    end_s: float
    first_s: float = -inf
    before_s: float = inf

    def periods(self, period_s: int) -> range:
        """Return the first second of each wanted period."""
        periods = periods_of(self.start_s, min(self.end_s, self.before_s), period_s)
        return periods[-int(-max(self.first_s - periods.start, 0) // period_s) :]


class Source(Protocol):
    """Stored metrics, for one request. Each method may raise to end it."""

    now_s: float
    """The Unix second of the request."""

    async def summaries(
        self, series: Series, periods: range, end_s: float, *, with_buckets: bool
    ) -> Mapping[str, Mapping[int, Summary]]:
        """Return the values before `end_s` by unit and period, the oldest first; `with_buckets` for percentiles."""

    async def listed(self, namespace: str | None) -> Sequence[Series]:
        """Return the series that a search can find."""

    async def of_rule(self, rule: str, metric: str, periods: range, end_s: float) -> Points | None:
        """Return one of `plans.RULE_METRICS` of a rule of Contributor Insights; None if there is no such rule."""

    async def spend(self, points: int) -> None:
        """Charge work on `points` points to the request."""

    def quotas(self) -> Mapping[str, int]:
        """Return the cluster's quotas by name."""


class Result(NamedTuple):
    """One time series that a query gave. `is_listed`: its expression gives a list, of however many."""

    query: Query
    line: Line
    is_listed: bool = False


class Outcome(NamedTuple):
    """The result of evaluating a plan.

    Attributes:
        results: The results of the queries that return data, in their order.
        messages: Messages about the whole request.
        lists: The Ids of those queries that give a list, be it an empty one.
    """

    results: list[Result]
    messages: set[Message]
    lists: set[str]


async def evaluate(plan: Plan, span: Span, source: Source, account_id: str) -> Outcome:
    """Compute the queries that return data.

    Raises:
        ValidationError: An expression has arguments of the wrong kind, gives a scalar, or is too large.
    """
    evaluation = _Evaluation(plan, span, source, account_id)
    results: list[Result] = []
    given: set[int] = set()
    lists: set[str] = set()
    for query in plan.values():
        if not query.is_returned:
            continue
        value = await evaluation.value_of(query.id, query.period_s)
        with blamed_on(query.id):
            if isinstance(value, float):
                raise ExpressionError("The result must be a time series, not a scalar")
        if isinstance(value, list):
            lists.add(query.id)
        lines = [value] if isinstance(value, Line) else value
        if len(results) + len(lines) > RESULTS_MAX:
            raise ValidationError(f"The queries must not give more than {RESULTS_MAX} time series.")
        for line in lines:
            if id(line.points) in given:  # one line can be given any number of times
                await source.spend(len(line.points))
            given.add(id(line.points))
            results.append(Result(query, line, is_listed=isinstance(value, list)))
    return Outcome(results, evaluation.messages, lists)


def check_alarm(plan: Plan) -> None:
    """Raise `ValidationError` unless an alarm can watch what the plan returns.

    That is one time series, or one for each group of a SELECT. It is never a search.
    """
    called = {call.name for query in plan.values() for call in query.calls()}
    if "SEARCH" in called:
        raise ValidationError("SEARCH is not supported on Metric Alarms.")
    # The kind of a value never depends on data, so a run without any shows every mistake. It never waits.
    try:
        evaluate(plan, Span(0, 0), _Nothing(), "").send(None)
    except StopIteration as end:
        results, _, lists = end.value
        is_grouped = any(isinstance(q.what, Select) and q.what.group_by for q in plan.values())
        # Without data there are no groups, so any result has another origin.
        if lists and (results or "[]" in called or not is_grouped):
            raise ValidationError(
                f"Error in expression '{min(lists)}': An alarm needs a single time series, "
                "or the groups of a Metrics Insights query"
            ) from None


class _Nothing:
    now_s = 0.0

    async def summaries(
        self, series: Series, periods: range, end_s: float, *, with_buckets: bool
    ) -> Mapping[str, Mapping[int, Summary]]:
        return {}

    async def listed(self, namespace: str | None) -> Sequence[Series]:
        return ()

    async def of_rule(self, rule: str, metric: str, periods: range, end_s: float) -> Points | None:
        return {}

    async def spend(self, points: int) -> None:
        pass

    def quotas(self) -> Mapping[str, int]:
        return DEFAULTS


class _Evaluation:
    def __init__(self, plan: Plan, span: Span, source: Source, account_id: str) -> None:
        self.messages: set[Message] = set()
        self._plan = plan
        self._span = span
        self._source = source
        self._account_id = account_id
        self._labels = labels_of_metrics(plan)
        self._values: dict[tuple[str, int], Value] = {}
        self._depth = 0

    async def value_of(self, name: str, period_s: int) -> Value:
        if (name, period_s) not in self._values:
            query, periods = self._plan[name], self._span.periods(period_s)
            value: Value
            if isinstance(query.what, Metric):
                value = await self._read(query.what, self._labels[name], periods)
            elif isinstance(query.what, Select):
                value = await self._select(query.what, name, max(period_s, MINUTE_S))
            else:
                with blamed_on(name):
                    value = await self._operand(
                        query.what, Scope(periods, self._source.spend, self._source.quotas)
                    )
                if isinstance(value, Line):
                    value = value._replace(label=name)
            self._values[name, period_s] = value
        return self._values[name, period_s]

    async def _read(self, metric: Metric, label: str, periods: range) -> Line:
        statistic, is_plain = parse_statistic(metric.statistic), metric.statistic in PLAIN
        assert statistic is not None, "the plan has checked it"
        by_unit = await self._source.summaries(
            metric.series, periods, self._span.end_s, with_buckets=not is_plain
        )
        line, units = Line({}, label, metric.series, metric.statistic), sorted(by_unit)
        if metric.unit is None and len(units) > 1:
            told = Message("MultipleUnits", f"Multiple units returned: '[{', '.join(units)}]'")
            line = line._replace(messages=frozenset([told]))
        pairs = []
        for time_s, summary in by_unit.get(metric.unit or min(units, default=""), {}).items():
            await self._source.spend(1 if is_plain else 1 + len(summary.buckets or ()) // 16)
            if (value := statistic(summary)) is not None:
                pairs.append((time_s, float(value)))
        return line.with_points(pairs)

    async def _select(self, select: Select, name: str, period_s: int) -> Line | list[Line]:
        span, oldest_s = self._span, self._source.now_s - AGE_S_MAX
        if span.start_s < oldest_s:
            self.messages.add(TIME_CUT)
            span = span._replace(first_s=max(span.first_s, oldest_s))
        periods, groups = span.periods(period_s), await self._groups(select)
        if not select.group_by:
            line = await self._aggregate(select, (), groups.get((), ()), periods)
            return line._replace(label=name)
        ranked = []
        for group, members in sorted(groups.items()):
            line = await self._aggregate(select, group, members, periods)
            if line.points:
                ranked.append((select.rank_of(line), line))
        if min(len(ranked), select.limit or inf) > GROUPS_MAX:
            self.messages.add(GROUPS_CUT)
        ranked.sort(key=lambda each: each[0])
        return select.labelled(line for _, line in ranked)

    async def _groups(self, select: Select) -> dict[Dimensions, list[Series]]:
        groups: dict[Dimensions, list[Series]] = {}
        matched = 0
        for series in await self._source.listed(select.namespace):
            is_named = series.name == select.metric_name
            await self._source.spend(1 + is_named * len(select.filters) // 10)
            if (group := select.group_of(series, self._account_id)) is None:
                continue
            if (matched := matched + 1) > MATCHED_MAX:
                self.messages.add(MATCHES_CUT)
                break
            groups.setdefault(group, []).append(series)
        return groups

    async def _aggregate(
        self, select: Select, group: Dimensions, members: Sequence[Series], periods: range
    ) -> Line:
        """The statistic over all values of the members, whatever their units."""
        totals: dict[int, Summary] = {}
        for series in members:
            by_unit = await self._source.summaries(
                series, periods, self._span.end_s, with_buckets=False
            )
            for summaries in by_unit.values():
                for time_s, summary in summaries.items():
                    await self._source.spend(1)
                    parts = (totals[time_s], summary) if time_s in totals else (summary,)
                    totals[time_s] = merged(parts, with_buckets=False)
        label = " ".join(value for _, value in group)
        series = Series(select.namespace, select.metric_name, tuple(sorted(group)))
        values = ((time_s, PLAIN[select.statistic](totals[time_s])) for time_s in sorted(totals))
        return Line({}, label, series, select.statistic).with_points(
            (time_s, float(value)) for time_s, value in values if value is not None
        )

    async def _operand(self, node: Node, scope: Scope) -> Value:
        value = await self._argument(node, scope)
        if not isinstance(value, float | Line | list):
            raise ExpressionError("Strings and keywords can only be arguments of functions")
        return value

    async def _argument(self, node: Node, scope: Scope) -> Argument:
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise ExpressionError("It is nested too deeply, with the expressions that use it")
        await scope.spend(1)
        value: Argument
        if isinstance(node, Reference):
            value = await self.value_of(node.id, scope.periods.step)
        elif isinstance(node, Call):
            value = await self._call(node, scope)
        elif isinstance(node, Chain):
            value = await self._operand(node.operands[0], scope)
            for symbol, operand in zip(node.operators, node.operands[1:], strict=True):
                value = await _apply(symbol, value, await self._operand(operand, scope), scope)
        else:
            value = node
        self._depth -= 1
        return value

    async def _call(self, call: Call, scope: Scope) -> Value:
        if call.name == "SEARCH":
            return await self._search(call, scope)
        if call.name == "INSIGHT_RULE_METRIC":
            return await self._of_rule(*rule_arguments(call), scope)
        if call.name == "METRICS":
            await scope.spend(len(self._plan) // 10)
            call = Call("[]", tuple(map(Reference, metrics_named(call, self._plan))))
        arguments = [await self._argument(each, scope) for each in call.arguments]
        await scope.spend(sum(len(each) for each in arguments if isinstance(each, list)))
        try:
            return await FUNCTIONS[call.name](scope, arguments)
        except WrongArguments:
            kinds = ", ".join(_KINDS.get(type(each), "String") for each in arguments)
            raise ExpressionError(
                f"Unsupported operand type(s) for {call.name}: '[{kinds}]'"
            ) from None

    async def _of_rule(self, rule: str, metric: str, scope: Scope) -> Line:
        if scope.periods.step % MINUTE_S:
            raise ExpressionError("INSIGHT_RULE_METRIC needs a period that is a multiple of 60")
        points = await self._source.of_rule(rule, metric, scope.periods, self._span.end_s)
        if points is None:
            return Line({}, messages=frozenset([Message("NoSuchRule", f"There is no rule {rule}")]))
        return Line(points, f"{rule} {metric}")

    async def _search(self, call: Call, scope: Scope) -> list[Line]:
        text, statistic, _ = search_arguments(call)
        search = parse_search(text, self._account_id)
        found: list[Series] = []
        await scope.spend(search.size)
        for series in await self._source.listed(search.namespace):
            fits = search.fits(series)
            await scope.spend(1 + fits * search.size // 3)
            if fits and search.matches(series):
                if len(found) == FOUND_MAX:
                    self.messages.add(SEARCH_CUT)
                    break
                found.append(series)
        return [
            await self._read(Metric(series, statistic), label, scope.periods)
            for series, label in zip(found, labels_of_found(found), strict=True)
        ]


_KINDS: Final[Mapping[type, str]] = {float: "Scalar", Line: "TimeSeries", list: "Array[TimeSeries]"}


async def _apply(symbol: str, left: Value, right: Value, scope: Scope) -> Value:
    if isinstance(left, float) and isinstance(right, float):
        return or_nan(OPERATORS[symbol], left, right)
    is_swapped = isinstance(left, float) or isinstance(right, list)
    lines, other = (right, left) if is_swapped else (left, right)
    if isinstance(other, list):
        raise ExpressionError(
            f"Unsupported operand type(s) for {symbol}: '[Array[TimeSeries], Array[TimeSeries]]'"
        )
    fixed = other

    def change(line: Line) -> Line:
        if is_swapped:
            return combined(symbol, fixed, line, like=line)
        return combined(symbol, line, fixed, like=line)

    # Each result may have the other operand's points as well.
    more = len(fixed.points) if isinstance(fixed, Line) else 0
    return await for_each(scope._replace(spend=lambda own: scope.spend(own + more)), lines, change)
