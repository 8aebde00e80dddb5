"""What results are called: labels by default, and the dynamic parts of given ones, such as `${MAX}`.

Source: "Using dynamic labels" in the user guide. It does not say how numbers and times are written; those are ours.
"""

import re
from collections import defaultdict
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from math import fsum
from typing import Final, NamedTuple

from services.cloudwatch.errors import ValidationError
from services.cloudwatch.queries.lines import Line, Points, or_nan
from services.cloudwatch.queries.plans import Metric, Plan, Query
from services.metrics.series import Series

LABEL_LENGTH_MAX: Final = 4096
"""Maximum length of a label. A longer one is cut, before and after it is filled in."""

_PLACEHOLDER: Final = re.compile(r"""\$\{(?:([A-Z_]+)|PROP\(['"]([^'"]{1,300})['"]\))\}""")
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


class LabelContext(NamedTuple):
    """The values that labels can show beside those of their line. Times are shown `offset_s` ahead of UTC."""

    region: str
    account_id: str
    now_s: float
    offset_s: int = 0


def timezone_offset_s(text: str) -> int:
    """Return the seconds of a time zone such as `+0130`. Raises `ValidationError`."""
    found = re.fullmatch(r"([+-])([01][0-9]|2[0-3])([0-5][0-9])", text)
    if found is None:
        raise ValidationError("The parameter LabelOptions.Timezone must be like +0130 or -0700.\n")
    return int(f"{found[1]}1") * (int(found[2]) * 3600 + int(found[3]) * 60)


def labels_of_metrics(plan: Plan) -> dict[str, str]:
    """Return a label for the Id of each metric: its name, then statistic and period if namesakes differ in them."""
    namesakes: defaultdict[str, list[tuple[Query, Metric]]] = defaultdict(list)
    for query in plan.values():
        if isinstance(query.what, Metric):
            namesakes[query.what.series.name].append((query, query.what))
    labels = {}
    for name, alike in namesakes.items():
        has_statistics = len({metric.statistic for _, metric in alike}) > 1
        has_periods = len({query.period_s for query, _ in alike}) > 1
        for query, metric in alike:
            more = [metric.statistic] * has_statistics + [str(query.period_s)] * has_periods
            labels[query.id] = " ".join([name, *more])
    return labels


def labels_of_found(found: Sequence[Series]) -> list[str]:
    """Return labels for the series of a search, from the namespaces, dimensions and names in which they differ."""
    has_namespaces = len({series.namespace for series in found}) > 1
    has_names = len({series.name for series in found}) > 1
    shared = set.intersection(*(set(series.dimensions) for series in found)) if found else set()
    labels = []
    for series in found:
        parts = [series.namespace] * has_namespaces
        parts += (value for name, value in series.dimensions if (name, value) not in shared)
        labels.append(" ".join([*parts, series.name] if has_names or not parts else parts))
    return labels


def label_of(query: Query, line: Line, is_listed: bool, around: LabelContext) -> str:
    """Return the label of a result. In a list, a given label without dynamic parts precedes each line's own."""
    if not query.label:
        return line.label or query.id
    given = query.label[:LABEL_LENGTH_MAX]
    if not _PLACEHOLDER.search(given):
        return f"{given} {line.label}".rstrip() if is_listed else given
    series = line.series or Series("", "")
    properties = {
        "AccountId": around.account_id,
        "AccountLabel": around.account_id,
        "MetricName": series.name,
        "Namespace": series.namespace,
        "Period": str(query.period_s),
        "Region": around.region,
        "Stat": line.statistic,
        **{f"Dim.{name}": value for name, value in series.dimensions},
    }
    figures = {"LABEL": line.label}
    if any(found[1] not in (None, "LABEL") for found in _PLACEHOLDER.finditer(given)):
        figures |= _figures(line.points, around)

    def filled(found: re.Match[str]) -> str:
        return figures.get(found[1], found[0]) if found[1] else properties.get(found[2], "--")

    return _PLACEHOLDER.sub(filled, given)[:LABEL_LENGTH_MAX]


def _figures(points: Points, around: LabelContext) -> dict[str, str]:
    if not points:
        return dict.fromkeys(_figures({0: 0.0}, around), "--") | {"DATAPOINT_COUNT": "0"}
    first, last, total = min(points), max(points), or_nan(fsum, points.values())
    lowest, highest = min(points, key=points.__getitem__), max(points, key=points.__getitem__)
    numbers = {
        "AVG": total / len(points),
        "DATAPOINT_COUNT": len(points),
        "FIRST_LAST_RANGE": points[last] - points[first],
        "MIN_MAX_RANGE": points[highest] - points[lowest],
        "SUM": total,
    }
    figures = {
        "FIRST_LAST_TIME_RANGE": _duration(last - first),
        "MIN_MAX_TIME_RANGE": _duration(highest - lowest),
    }
    for name, time_s in (("FIRST", first), ("LAST", last), ("MIN", lowest), ("MAX", highest)):
        numbers[name] = points[time_s]
        figures[f"{name}_TIME"] = _moment(time_s + around.offset_s)
        figures[f"{name}_TIME_RELATIVE"] = _duration(around.now_s - time_s)
    return figures | {name: f"{value:.10g}" for name, value in numbers.items()}


def _moment(unix_s: int) -> str:
    try:
        return f"{_EPOCH + timedelta(seconds=unix_s):%Y-%m-%d %H:%M:%S}"
    except OverflowError:
        return "--"


def _duration(seconds: float) -> str:
    return str(timedelta(seconds=int(abs(seconds))))
