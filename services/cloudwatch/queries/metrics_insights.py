r"""Reads a query of Metrics Insights, and says which metrics it selects and in which order its groups come.

    SELECT FUNCTION(metric) FROM namespace | SCHEMA(namespace, key, ...)
    [WHERE key = | != 'value' [AND ...]] [GROUP BY key, ...] [ORDER BY FUNCTION() [ASC | DESC]] [LIMIT number]

Keywords ignore case, and names do not. A name can stand in double quotes. Between quotes, `\` escapes a quote.

Source: "Query components and syntax in CloudWatch Metrics Insights" and "Metrics Insights quotas" in the
user guide.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from math import fsum
from typing import Final, NamedTuple

from services.cloudwatch.queries.lines import Line, Message
from services.cloudwatch.queries.syntax import ExpressionError
from services.metrics.series import DAY_S, Dimensions, Series

MATCHED_MAX: Final = 10_000
"""Maximum metrics that a query reads. A message reports the cut."""
GROUPS_MAX: Final = 500
"""Maximum time series that a query returns, whatever its LIMIT. A message reports the cut."""
AGE_S_MAX: Final = 14 * DAY_S
"""Maximum age of the values that a query reads. A message reports the cut."""

MATCHES_CUT: Final = Message(
    "MaxMatchingResultsExceeded", f"The query was limited to the first {MATCHED_MAX} metrics."
)
GROUPS_CUT: Final = Message(
    "MaxQueryResultsExceeded", f"The query was limited to the first {GROUPS_MAX} time series."
)
TIME_CUT: Final = Message("MaxQueryTimeRangeExceeded", "Max time window exceeded for query")

OTHER: Final = "Other"
"""GROUP BY gives this value to a metric that lacks the dimension."""
ACCOUNT_KEY: Final = "AWS.AccountId"

_STATISTICS: Final = {
    "AVG": "Average",
    "COUNT": "SampleCount",
    "MAX": "Maximum",
    "MIN": "Minimum",
    "SUM": "Sum",
}
_RANKINGS: Final[Mapping[str, Callable[[Collection[float]], float]]] = {
    "AVG": lambda values: fsum(values) / len(values),
    "COUNT": len,
    "MAX": max,
    "MIN": min,
    "SUM": fsum,
}
_KEYWORDS: Final = frozenset(
    ("SELECT", "FROM", "SCHEMA", "WHERE", "AND", "GROUP", "ORDER", "BY", "ASC", "DESC", "LIMIT")
).union(_STATISTICS)
_WORD: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_TOKEN: Final = re.compile(rf"""{_WORD.pattern}|[0-9]+|'(?:\\'|[^'])*+'|"(?:\\"|[^"])*+"|!=|\S""")
_ESCAPED_QUOTE: Final = re.compile(r"""\\(['"])""")
_NEAR_LENGTH_MAX: Final = 30


class Filter(NamedTuple):
    """One comparison of WHERE. A `value` of None stands for `CURRENT_ACCOUNT_ID()`."""

    key: str
    value: str | None
    is_negated: bool


class Select(NamedTuple):
    """A query.

    Attributes:
        statistic: What its function takes of all values of a group in a period, such as `Average`.
        namespace: The namespace of its metrics.
        metric_name: Their name.
        schema: The names of their dimensions; None if they can have any.
        filters: All must hold.
        group_by: Without keys, the query gives one time series instead of a list.
        order_by: A function such as `MAX`; empty if the groups come in the order of their values.
        is_descending: The direction of `order_by`.
        limit: None if there is no LIMIT.
    """

    statistic: str
    namespace: str
    metric_name: str
    schema: frozenset[str] | None
    filters: tuple[Filter, ...]
    group_by: tuple[str, ...]
    order_by: str
    is_descending: bool
    limit: int | None

    def group_of(self, series: Series, account_id: str) -> Dimensions | None:
        """Return the keys of GROUP BY with a metric's values; None if the query does not select the metric."""
        if (series.namespace, series.name) != (self.namespace, self.metric_name):
            return None
        values = dict(series.dimensions)
        if self.schema is not None and values.keys() != self.schema:
            return None
        values[ACCOUNT_KEY] = account_id
        for key, value, is_negated in self.filters:
            if (values.get(key) == (account_id if value is None else value)) == is_negated:
                return None
        return tuple((key, values.get(key, OTHER)) for key in self.group_by)

    def rank_of(self, line: Line) -> float:
        """Return what ORDER BY sorts a group's time series by, the least first. The series has a point."""
        if not self.order_by:
            return 0
        value = _RANKINGS[self.order_by](line.points.values())
        return -value if self.is_descending else value

    def labelled(self, lines: Iterable[Line]) -> list[Line]:
        """Return the sorted time series that LIMIT leaves. With ORDER BY, each label begins with its place."""
        most = min(self.limit or GROUPS_MAX, GROUPS_MAX)
        return [
            line._replace(label=f"{place} - {line.label}") if self.order_by else line
            for place, line in zip(range(1, most + 1), lines, strict=False)
        ]


def is_select(expression: str) -> bool:
    """Return whether an Expression is a query of Metrics Insights rather than metric math."""
    # `select` alone, or before an operator, is the Id of another query.
    return re.match(r"\s*(?:SELECT\b|(?i:select)\s+(?!AND\b|OR\b)\w)", expression) is not None


def parse_select(text: str) -> Select:
    """Return the query of a text. Raises `ExpressionError`."""
    return _Parser(text).select()


class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        found = [(match[0], match.start()) for match in _TOKEN.finditer(text)]
        self._tokens = [("", len(text)), *reversed(found)]

    def select(self) -> Select:
        self._expect("SELECT")
        statistic = _STATISTICS[self._function()]
        metric_name = self._name()
        self._expect(")", "FROM")
        namespace, schema = self._source()
        filters = [self._filter()] if self._takes("WHERE") else []
        while filters and self._takes("AND"):
            filters.append(self._filter())
        group_by = []
        if self._takes("GROUP"):
            self._expect("BY")
            group_by = [self._key(), *self._more_keys()]
        order_by, is_descending = self._order() if self._takes("ORDER") else ("", False)
        limit = self._limit() if self._takes("LIMIT") else None
        self._takes(";")
        self._expect("")
        return Select(
            statistic,
            namespace,
            metric_name,
            schema,
            tuple(filters),
            tuple(dict.fromkeys(group_by)),
            order_by,
            is_descending,
            limit,
        )

    def _function(self) -> str:
        """Read a function's name and its opening bracket."""
        if not _WORD.fullmatch(word := self._next):
            raise self._unexpected()
        if word.upper() not in _STATISTICS:
            raise ExpressionError(f"Invalid syntax. '{word}' is not a valid aggregate function")
        self._expect(word.upper(), "(")
        return word.upper()

    def _source(self) -> tuple[str, frozenset[str] | None]:
        if not self._takes("SCHEMA"):
            return self._name(), None
        self._expect("(")
        namespace, keys = self._name(), self._more_keys()
        self._expect(")")
        return namespace, frozenset(keys)

    def _filter(self) -> Filter:
        key = self._key()
        if not (is_negated := self._takes("!=")):
            self._expect("=")
        if self._takes("CURRENT_ACCOUNT_ID"):
            self._expect("(", ")")
            return Filter(key, None, is_negated)
        if self._is_quoted("'"):
            return Filter(key, self._unquoted(), is_negated)
        if self._is_quoted('"') or _WORD.fullmatch(self._next):
            raise ExpressionError(
                "Invalid syntax. Comparing identifiers is not supported. "
                "Values must be surrounded by single quotes"
            )
        raise self._unexpected()

    def _order(self) -> tuple[str, bool]:
        self._expect("BY")
        function = self._function()
        self._expect(")")
        return function, not self._takes("ASC") and self._takes("DESC")

    def _limit(self) -> int:
        if not re.fullmatch(r"0*[1-9][0-9]*", self._next):
            raise self._unexpected()
        return int(self._tokens.pop()[0])

    def _more_keys(self) -> list[str]:
        keys = []
        while self._takes(","):
            keys.append(self._key())
        return keys

    def _key(self) -> str:
        name = self._name()
        if name.lower() == "tag" and self._next == ".":
            raise ExpressionError("Quorate does not support resource tags in Metrics Insights")
        if name == "AWS" and self._takes("."):
            self._expect("ACCOUNTID")
            return ACCOUNT_KEY
        return name

    def _name(self) -> str:
        if self._is_quoted('"') and self._next != '""':
            return self._unquoted()
        if not _WORD.fullmatch(word := self._next):
            raise self._unexpected()
        if word.upper() in _KEYWORDS:
            raise ExpressionError(
                f"Invalid syntax. Reserved keyword '{word}' must be surrounded by double quotes"
            )
        return self._tokens.pop()[0]

    @property
    def _next(self) -> str:
        return self._tokens[-1][0]

    def _is_quoted(self, quote: str) -> bool:
        return len(self._next) > 1 and self._next[0] == quote

    def _unquoted(self) -> str:
        return _ESCAPED_QUOTE.sub(r"\1", self._tokens.pop()[0][1:-1])

    def _takes(self, token: str) -> bool:
        is_next = self._next.upper() == token
        if is_next:
            self._tokens.pop()
        return is_next

    def _expect(self, *tokens: str) -> None:
        for token in tokens:
            if not self._takes(token):
                raise self._unexpected()

    def _unexpected(self) -> ExpressionError:
        if not self._next:
            return ExpressionError("Invalid syntax: it ends too early")
        near = self._text[self._tokens[-1][1] :][:_NEAR_LENGTH_MAX]
        return ExpressionError(f"Invalid syntax near '{near}'")
