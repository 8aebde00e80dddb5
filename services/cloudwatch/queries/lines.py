"""Time series as metric math has them, and the arithmetic on their points."""

import math
import operator
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

from services.metrics.series import Series

Points: TypeAlias = Mapping[int, float]
"""Finite values by the first Unix second of their period, the oldest first."""


class Message(NamedTuple):
    """A message that a client receives with its data."""

    code: str
    value: str


DROPPED: Final = Message(
    "ArithmeticError",
    "One or more data-points have been dropped due to non-numeric values (NaN, -Infinite, +Infinite)",
)


class Line(NamedTuple):
    """A time series.

    Attributes:
        points: Its values.
        label: What it is called among the lines of a list.
        series: The metric that it was computed from; None if there are several or none.
        statistic: The name of that metric's statistic.
        messages: The messages of its own computation and of those before.
    """

    points: Points
    label: str = ""
    series: Series | None = None
    statistic: str = ""
    messages: frozenset[Message] = frozenset()

    def with_points(self, pairs: Iterable[tuple[int, float]], *others: "Line | float") -> "Line":
        """Return the line with other points, and with the messages of `others` too. Only finite values are kept."""
        given = dict(pairs)
        points = {time_s: value for time_s, value in given.items() if math.isfinite(value)}
        messages = self.messages.union(
            *(other.messages for other in others if isinstance(other, Line)),
            [DROPPED] if len(points) < len(given) else [],
        )
        return self._replace(points=points, messages=messages)


Value: TypeAlias = float | Line | list[Line]
"""The value of an expression. A scalar that does not exist, such as the average of nothing, is NaN."""

OPERATORS: Final[Mapping[str, Callable[[float, float], float]]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": operator.truediv,
    "^": math.pow,
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "AND": lambda left, right: bool(left and right),
    "OR": lambda left, right: bool(left or right),
}


def or_nan(function: Callable[..., float], *arguments: object) -> float:
    """Return the function's value as a float, or NaN where it has none."""
    try:
        return float(function(*arguments))
    except (ArithmeticError, ValueError):
        return math.nan


def combined(symbol: str, left: Line | float, right: Line | float, like: Line) -> Line:
    """Apply an operator wherever an operand has a point; the other counts as 0 there. `like` names the result."""
    function = OPERATORS[symbol]
    lefts, left_default = (left.points, 0.0) if isinstance(left, Line) else ({}, left)
    rights, right_default = (right.points, 0.0) if isinstance(right, Line) else ({}, right)
    pairs = (
        (t, or_nan(function, lefts.get(t, left_default), rights.get(t, right_default)))
        for t in sorted({*lefts, *rights})
    )
    return like.with_points(pairs, left, right)
