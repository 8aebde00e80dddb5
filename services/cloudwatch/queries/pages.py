"""Cuts the results of GetMetricData into pages, by time. A router keeps nothing between two pages.

Math is computed over the whole span for each page, since `AVG(m1)` or `RUNNING_SUM(m1)` depend on all of it. Plain
metrics are read only as far as one page goes, so that a request for many of them is long, but never too large.
"""

import re
from collections import Counter
from collections.abc import Sequence
from hashlib import sha256
from math import ceil, floor
from typing import Final, NamedTuple

from datamodel.listings import page_of
from datamodel.protocols.steps import Steps
from services.cloudwatch.errors import InvalidNextToken
from services.cloudwatch.queries.evaluation import Result, Span
from services.cloudwatch.queries.plans import Metric, Plan
from services.cloudwatch.statistics import PLAIN
from services.metrics.series import MINUTE_S

DATAPOINTS_MAX: Final = 100_800
"""Maximum datapoints of one page."""
PAGE_MINUTES_MAX: Final = 400_000
"""Approximate maximum minutes that a page of plain metrics reads, summed over all of them."""
EXTENDED_WEIGHT: Final = 8
"""The factor by which a minute counts if a percentile or another extended statistic is taken of it."""


class Cursor(NamedTuple):
    """The start of a page: a Unix second, and the key of the last result whose point at that second was given."""

    time_s: int
    after: str = "0"  # sorts before every key


class Page(NamedTuple):
    """One page: the times of each result's points, in the order of the scan, and where the next page begins."""

    times: list[list[int]]
    rest: Cursor | None


class Scan(NamedTuple):
    """The order in which a request wants its points, and how far it has come."""

    is_ascending: bool
    cursor: Cursor | None = None

    @staticmethod
    def of(scan_by: str | None, token: str | None) -> "Scan":
        """Return the scan of a request. Raises `InvalidNextToken`."""
        scan = Scan(scan_by == "TimestampAscending")
        if not token:
            return scan
        found = re.fullmatch(r"([ad])(-?[0-9]{1,12})_(0|k[0-9a-f]{16})", token)
        if found is None or (found[1] == "a") != scan.is_ascending:
            raise InvalidNextToken
        return scan._replace(cursor=Cursor(int(found[2]), found[3]))

    def token(self, cursor: Cursor) -> str:
        """Return the NextToken of the page that begins at a cursor."""
        return f"{'a' if self.is_ascending else 'd'}{cursor.time_s}_{cursor.after}"

    def narrowed(
        self, plan: Plan, span: Span, stored: tuple[float, float]
    ) -> tuple[Span, Cursor | None]:
        """Return the part of a span to compute for this page, and where the rest begins if there is one.

        Values lie only between the two Unix seconds of `stored`.
        """
        returned = [query for query in plan.values() if query.is_returned]
        metrics = [query.what for query in returned if isinstance(query.what, Metric)]
        if not metrics or len(metrics) < len(returned):
            return span, None
        weight = sum(1 if metric.statistic in PLAIN else EXTENDED_WEIGHT for metric in metrics)
        longest_s = max(query.period_s for query in returned)
        width_s = max(PAGE_MINUTES_MAX // weight * MINUTE_S, longest_s)
        first_s = floor(max(span.start_s - MINUTE_S, stored[0] - longest_s))
        before_s, rest = ceil(min(span.end_s, stored[1])), None
        if self.is_ascending:
            first_s = first_s if self.cursor is None else self.cursor.time_s
            if first_s + width_s < before_s:
                rest = Cursor(before_s := first_s + width_s)
        else:
            before_s = before_s if self.cursor is None else self.cursor.time_s + 1
            if first_s + width_s < before_s:
                rest = Cursor((first_s := before_s - width_s) - 1)
        return span._replace(first_s=first_s, before_s=before_s), rest

    def page(self, results: Sequence[Result], size: int) -> Steps[Page]:
        """Return the next `size` points. The points of one time stay together unless they are more than that."""
        sign = 1 if self.is_ascending else -1
        start = () if self.cursor is None else (sign * self.cursor.time_s, self.cursor.after)
        waiting: dict[str, set[int]] = {}
        counts, alike = Counter[int](), Counter[str]()
        for query, line, _ in results:
            # A search may find other metrics for the next page, so a result's place is no key.
            name = repr((query.id, line.series, line.label))
            alike[name] += 1
            key = "k" + sha256(f"{name}{alike[name]}".encode()).hexdigest()[:16]
            waiting[key] = {time_s for time_s in line.points if (sign * time_s, key) > start}
            counts.update(waiting[key])
            yield
        taken, left, rest = set[int](), size, None
        for time_s in sorted(counts, reverse=not self.is_ascending):
            if counts[time_s] > size and not taken:
                having = {key: key for key, own in waiting.items() if time_s in own}
                keys, last = page_of(having, None, size)
                assert last is not None, "more than a page have this time"
                given = set(keys)
                return Page(
                    [[time_s] if key in given else [] for key in waiting], Cursor(time_s, last)
                )
            if counts[time_s] > left:
                rest = Cursor(time_s)
                break
            taken.add(time_s)
            left -= counts[time_s]
        times = []
        for own in waiting.values():
            times.append(sorted(own & taken, reverse=not self.is_ascending))
            yield
        return Page(times, rest)
