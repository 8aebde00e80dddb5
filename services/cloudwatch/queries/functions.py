"""The functions of metric math that compute from their arguments alone. `evaluation.py` has the others."""

import math
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import accumulate, pairwise
from typing import Final, NamedTuple, TypeAlias

from catalog.quotas.rows import TABLES, UNITS
from services.cloudwatch.queries.lines import Line, Points, Value, or_nan
from services.cloudwatch.queries.syntax import ExpressionError, Text, Word
from services.metrics.series import USAGE

LINE_POINTS_MAX: Final = 100_800
"""Maximum points of a series that takes part in math. That bounds one step of the work."""

Argument: TypeAlias = Value | Text | Word
_Pairs: TypeAlias = Iterator[tuple[int, float]]

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_QUOTAS: Final = {
    "TableCount": TABLES,
    "AccountProvisionedReadCapacityUnits": UNITS["read"],
    "AccountProvisionedWriteCapacityUnits": UNITS["write"],
}


class Scope(NamedTuple):
    """The context in which a function is evaluated.

    Attributes:
        periods: The first second of each period that is asked for. All lines of an expression share them.
        spend: Awaited with the number of points before work on them. It lets other work run, and raises past a
            limit.
        quotas: Returns the cluster's quotas by name.
    """

    periods: range
    spend: Callable[[int], Awaitable[None]]
    quotas: Callable[[], Mapping[str, int]]

    async def all_periods(self) -> range:
        """Return the periods for a line that has a point in each."""
        check_length(len(self.periods))
        await self.spend(len(self.periods))
        return self.periods


class WrongArguments(Exception):
    """A function does not take these arguments."""


Function: TypeAlias = Callable[[Scope, Sequence[Argument]], Awaitable[Value]]


def check_length(points: int) -> None:
    """Raise `ExpressionError` if a line is too long for math."""
    if points > LINE_POINTS_MAX:
        raise ExpressionError(
            f"A time series must not have more than {LINE_POINTS_MAX} datapoints. "
            "Increase the period, or decrease the time range"
        )


async def for_each(scope: Scope, lines: Argument, change: Callable[[Line], Line]) -> Value:
    """Change a line, or each line of a list."""
    if isinstance(lines, Line):
        check_length(len(lines.points))
        await scope.spend(len(lines.points))
        return change(lines)
    changed = []
    for line in _listed(lines):
        check_length(len(line.points))
        await scope.spend(len(line.points))
        changed.append(change(line))
    return changed


def _listed(argument: Argument) -> list[Line]:
    if isinstance(argument, Line):
        return [argument]
    if isinstance(argument, list):
        return argument
    raise WrongArguments


def _only(arguments: Sequence[Argument]) -> Argument:
    if len(arguments) != 1:
        raise WrongArguments
    return arguments[0]


def _position(argument: Argument) -> int:
    if not isinstance(argument, float) or not 0 <= argument < 2**31:
        raise WrongArguments
    return int(argument)


# --- point by point ----------------------------------------------------------------------------------------


async def _of_each_value(
    function: Callable[[float], float], scope: Scope, arguments: Sequence[Argument]
) -> Value:
    if isinstance(argument := _only(arguments), float):
        return or_nan(function, argument)

    def change(line: Line) -> Line:
        return line.with_points((t, or_nan(function, value)) for t, value in line.points.items())

    return await for_each(scope, argument, change)


async def _along_time(
    function: Callable[[Points], _Pairs], scope: Scope, arguments: Sequence[Argument]
) -> Value:
    return await for_each(
        scope, _only(arguments), lambda line: line.with_points(function(line.points))
    )


def _differences(points: Points) -> _Pairs:
    return ((t, points[t] - points[before]) for before, t in pairwise(points))


def _time_differences(points: Points) -> _Pairs:
    return ((t, float(t - before)) for before, t in pairwise(points))


def _rates(points: Points) -> _Pairs:
    return ((t, (points[t] - points[before]) / (t - before)) for before, t in pairwise(points))


def _running_sums(points: Points) -> _Pairs:
    return zip(points, accumulate(points.values()), strict=True)


async def _if(scope: Scope, arguments: Sequence[Argument]) -> Value:
    choices = [each for each in arguments if isinstance(each, Line | float)]
    if len(choices) != len(arguments) or len(choices) not in (2, 3):
        raise WrongArguments
    condition, when_true, when_false = (*choices, Line({}))[:3]
    if isinstance(condition, float):
        if not isinstance(when_true, Line) or not isinstance(when_false, Line):
            raise WrongArguments
        return when_true if condition else when_false

    def chosen(points: Points) -> _Pairs:
        for t, is_true in points.items():
            choice = when_true if is_true else when_false
            if isinstance(choice, float):
                yield t, choice
            elif is_true or t in choice.points:
                yield t, choice.points.get(t, 0.0)

    return await for_each(
        scope, condition, lambda line: line.with_points(chosen(line.points), *choices)
    )


# --- a point in every period -------------------------------------------------------------------------------


async def _fill(scope: Scope, arguments: Sequence[Argument]) -> Value:
    if len(arguments) != 2:
        raise WrongArguments
    filler = arguments[1]
    if not isinstance(filler, Line | float) and filler not in (Word("REPEAT"), Word("LINEAR")):
        raise WrongArguments
    filled = []
    for line in _listed(arguments[0]):
        periods, points = await scope.all_periods(), line.points
        if isinstance(filler, float):
            filled.append(line.with_points((t, points.get(t, filler)) for t in periods))
        elif isinstance(filler, Line):
            filled.append(line.with_points(sorted({**filler.points, **points}.items()), filler))
        else:
            filled.append(line.with_points(_bridged(points, periods, filler == Word("LINEAR"))))
    return filled[0] if isinstance(arguments[0], Line) else filled


def _bridged(points: Points, periods: range, is_linear: bool) -> _Pairs:
    """Fill gaps with the value before them, or by linear interpolation. Nothing precedes the first point."""
    for before, after in pairwise((*points, periods.stop)):
        yield before, points[before]
        if is_linear and after not in points:
            return
        slope = (points[after] - points[before]) / (after - before) if is_linear else 0
        for t in range(before + periods.step, after, periods.step):
            yield t, points[before] + slope * (t - before)


async def _time_series(scope: Scope, arguments: Sequence[Argument]) -> Value:
    if not isinstance(value := _only(arguments), float):
        raise WrongArguments
    return Line({}).with_points(dict.fromkeys(await scope.all_periods(), value).items())


async def _of_time(
    part: Callable[[datetime], float], scope: Scope, arguments: Sequence[Argument]
) -> Value:
    if not isinstance(line := _only(arguments), Line):
        raise WrongArguments
    periods = await scope.all_periods()
    return line.with_points(
        (t, or_nan(lambda t: part(_EPOCH + timedelta(seconds=t)), t)) for t in periods
    )


async def _service_quota(scope: Scope, arguments: Sequence[Argument]) -> Value:
    line = _only(arguments)
    if not isinstance(line, Line) or line.series is None:
        raise WrongArguments
    quota = _QUOTAS.get(dict(line.series.dimensions).get("Resource", ""))
    if line.series.namespace != USAGE or quota is None:
        raise ExpressionError("There is no service quota associated to this metric")
    return await _time_series(scope, [float(scope.quotas()[quota])])


async def _period(scope: Scope, arguments: Sequence[Argument]) -> Value:
    if not isinstance(_only(arguments), Line):
        raise WrongArguments
    return float(scope.periods.step)


# --- many values to one ------------------------------------------------------------------------------------


def _average(values: Collection[float]) -> float:
    return math.fsum(values) / len(values)


def _deviation(values: Collection[float]) -> float:
    average = _average(values)
    return math.sqrt(_average([(value - average) ** 2 for value in values]))


_REDUCTIONS: Final[Mapping[str, Callable[[Collection[float]], float]]] = {
    "AVG": _average,
    "DATAPOINT_COUNT": len,
    "MAX": max,
    "MIN": min,
    "STDDEV": _deviation,
    "SUM": math.fsum,
}


async def _reduce(name: str, scope: Scope, arguments: Sequence[Argument]) -> Value:
    """Reduce one series to a number, or several to one series."""
    reduction, argument = _REDUCTIONS[name], _only(arguments)
    if isinstance(argument, Line):
        await scope.spend(len(argument.points))
        return or_nan(reduction, argument.points.values())
    lines = _listed(argument)
    columns: dict[int, list[float]] = {}
    for line in lines:
        await scope.spend(len(line.points))
        for t, value in line.points.items():
            columns.setdefault(t, []).append(value)
        check_length(len(columns))
    pairs = []
    for t in sorted(columns):
        await scope.spend(len(columns[t]))
        if name == "AVG":  # the guide has it count missing values as 0
            pairs.append((t, or_nan(math.fsum, columns[t]) / len(lines)))
        else:
            pairs.append((t, or_nan(reduction, columns[t])))
    return Line({}).with_points(pairs, *lines)


# --- lists of lines ----------------------------------------------------------------------------------------


async def _list(_scope: Scope, arguments: Sequence[Argument]) -> Value:
    return [line for argument in arguments for line in _listed(argument)]


async def _sort(scope: Scope, arguments: Sequence[Argument]) -> Value:
    words = [each.word for each in arguments[1:3] if isinstance(each, Word)]
    if len(arguments) > 4 or len(words) != 2:
        raise WrongArguments
    name, order = words
    if name not in ("AVG", "MIN", "MAX", "SUM") or order not in ("ASC", "DESC"):
        raise WrongArguments
    ranked = []
    for line in _listed(arguments[0]):
        await scope.spend(len(line.points))
        rank = or_nan(_REDUCTIONS[name], line.points.values()) if line.points else math.nan
        ranked.append(((math.isnan(rank), -rank if order == "DESC" else rank), line))
    ranked.sort(key=lambda each: each[0])  # lines without points come last
    limit = _position(arguments[3]) if len(arguments) == 4 else None
    return [line for _, line in ranked[:limit]]


async def _slice(_scope: Scope, arguments: Sequence[Argument]) -> Value:
    if len(arguments) not in (2, 3):
        raise WrongArguments
    end = _position(arguments[2]) if len(arguments) == 3 else None
    return _listed(arguments[0])[_position(arguments[1]) : end]


async def _pick(position: int, _scope: Scope, arguments: Sequence[Argument]) -> Value:
    lines = _listed(_only(arguments))
    return lines[position] if lines else Line({})


async def _remove_empty(_scope: Scope, arguments: Sequence[Argument]) -> Value:
    return [line for line in _listed(_only(arguments)) if line.points]


async def _metric_count(_scope: Scope, arguments: Sequence[Argument]) -> Value:
    return float(len(_listed(_only(arguments))))


FUNCTIONS: Final[Mapping[str, Function]] = {
    "[]": _list,
    "ABS": partial(_of_each_value, abs),
    "CEIL": partial(_of_each_value, math.ceil),
    "DATE": partial(_of_time, lambda moment: moment.day),
    "DAY": partial(_of_time, datetime.isoweekday),
    "DIFF": partial(_along_time, _differences),
    "DIFF_TIME": partial(_along_time, _time_differences),
    "EPOCH": partial(_of_time, datetime.timestamp),
    "FILL": _fill,
    "FIRST": partial(_pick, 0),
    "FLOOR": partial(_of_each_value, math.floor),
    "HOUR": partial(_of_time, lambda moment: moment.hour),
    "IF": _if,
    "LAST": partial(_pick, -1),
    "LOG": partial(_of_each_value, math.log),
    "LOG10": partial(_of_each_value, math.log10),
    "METRIC_COUNT": _metric_count,
    "MINUTE": partial(_of_time, lambda moment: moment.minute),
    "MONTH": partial(_of_time, lambda moment: moment.month),
    "PERIOD": _period,
    "RATE": partial(_along_time, _rates),
    "REMOVE_EMPTY": _remove_empty,
    "RUNNING_SUM": partial(_along_time, _running_sums),
    "SERVICE_QUOTA": _service_quota,
    "SLICE": _slice,
    "SORT": _sort,
    "TIME_SERIES": _time_series,
    "YEAR": partial(_of_time, lambda moment: moment.year),
    **{name: partial(_reduce, name) for name in _REDUCTIONS},
}
"""The functions by name. Each raises `WrongArguments` or `ExpressionError`."""
