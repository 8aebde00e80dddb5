"""Statistics and metric math over the stored series, for GetMetricData and for alarms alike.

    plan = at_once(plan_queries(request["Metrics"], account_id, "Metrics"))
    outcome = await evaluate(plan, Span(start_s, end_s), Reader(history, now_s), account_id)
    outcome.results[0].line.points  # values by the first second of their period

`plan_queries` and `evaluate` are in `services.cloudwatch.queries`. A `Reader` gives them data. It lets the loop do
other work every few milliseconds, and ends a request that asks for too much.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from math import inf
from typing import Final

from catalog.quotas.rows import CLUSTER
from runtime.cluster.quotas import quotas_in
from runtime.history.history import History
from runtime.history.metrics import hour_of
from runtime.time_slice import TimeSlice
from services.cloudwatch.errors import ValidationError
from services.cloudwatch.metric_data import FUTURE_S_MAX, PAST_S_MAX
from services.metrics.series import DAY_S, HOUR_S, Series
from services.metrics.summaries import Summary, merged

READ_POINTS_MAX: Final = 1_000_000
"""Stored minutes, or seconds of high resolution, that one request may read."""
COMPUTED_POINTS_MAX: Final = 1_000_000
"""Points that one request may compute, those in between included."""
READ_POINTS_MIN: Final = 20
"""Minimum number of points that one read is charged."""
RULE_MINUTE_POINTS: Final = 20
"""Points charged for one router's minute of a Contributor Insights rule, which has up to a hundred keys."""
WINDOW_S: Final = DAY_S
"""A series is read in parts of this length, each of which is merged in one step."""
LISTED_S: Final = 14 * DAY_S
"""Time without values after which a series is neither listed nor found by a search. It can still be read."""


class TooMuchData(ValidationError):
    """The request is past one of the limits on points."""

    def __init__(self, verb: str, limit: int) -> None:
        super().__init__(
            f"The request would {verb} more than {limit} datapoints. "
            "Ask for fewer metrics or for a shorter time range."
        )


class Reader:
    """The `Source` of one request. Its methods raise `TooMuchData` and `HistoryUnavailable`."""

    def __init__(self, history: History, now_s: float) -> None:
        """Create it; `now_s` is in Unix seconds."""
        self._history = history
        self.now_s = now_s
        self._read = self._computed = 0
        self._slice = TimeSlice(asyncio.get_running_loop().time)
        self._listed: dict[str | None, list[Series]] = {}
        # Requests often ask for several statistics of a series, one after the other.
        self._last: tuple[object, dict[str, dict[int, Summary]]] = (None, {})

    @property
    def stored(self) -> tuple[float, float]:
        """The Unix seconds between which there can be values."""
        oldest_s = (self._history.table.created_s or self.now_s) - PAST_S_MAX
        # Other processes may keep what they write for longer than this one.
        kept_s = max(self._history.retention_s or inf, PAST_S_MAX + DAY_S)
        return max(oldest_s, self.now_s - kept_s) - HOUR_S, self.now_s + FUTURE_S_MAX + HOUR_S

    async def summaries(
        self, series: Series, periods: range, end_s: float, *, with_buckets: bool = True
    ) -> Mapping[str, Mapping[int, Summary]]:
        """Return the values before `end_s` by unit and period, the oldest first.

        Args:
            series: Any; an unknown one has no values.
            periods: The first Unix second of each period; its step is their length.
            end_s: It may cut the last period short.
            with_buckets: Whether the summaries must have percentiles.
        """
        asked = (series, periods.start, periods.stop, periods.step, end_s, with_buckets)
        if self._last[0] == asked:
            return self._last[1]
        found: dict[str, dict[int, Summary]] = {}
        oldest_s, newest_s = self.stored
        at_s = max(periods.start, oldest_s)
        end_s = min(end_s, newest_s, periods.start + len(periods) * periods.step)
        while at_s < end_s:
            behind_s = min(hour_of(at_s) + WINDOW_S, end_s)
            by_unit = await self._history.metrics.read(series, at_s, behind_s)
            self._count_read(max(sum(map(len, by_unit.values())), READ_POINTS_MIN))
            for unit, points in by_unit.items():
                await self._add(found.setdefault(unit, {}), points, periods, with_buckets)
            at_s = behind_s
        self._last = asked, found
        return found

    async def _add(
        self,
        found: dict[int, Summary],
        points: Mapping[int, Summary],
        periods: range,
        with_buckets: bool,
    ) -> None:
        parts: dict[int, list[Summary]] = {}
        for time_s, summary in points.items():
            parts.setdefault(time_s - (time_s - periods.start) % periods.step, []).append(summary)
        for time_s, each in parts.items():
            if time_s in found:
                each.append(found[time_s])
            found[time_s] = merged(each, with_buckets=with_buckets)
            await self._slice.give_way()

    def _count_read(self, points: int) -> None:
        self._read += points
        if self._read > READ_POINTS_MAX:
            raise TooMuchData("read", READ_POINTS_MAX)

    async def of_rule(
        self, rule: str, metric: str, periods: range, end_s: float
    ) -> Mapping[int, float] | None:
        """Return a metric of a rule of Contributor Insights by period; None if there is no such rule."""
        rules = self._history.contributors.rules()
        await self.spend(len(rules))
        if rule not in rules:
            return None
        self._count_read(READ_POINTS_MIN)
        oldest_s, newest_s = self.stored
        start_s = (
            periods.start + int(max(oldest_s - periods.start, 0) // periods.step) * periods.step
        )
        end_s = min(end_s, newest_s, periods.start + len(periods) * periods.step)
        points: dict[int, float] = {}
        if start_s < end_s:
            found = self._history.contributors.each_period(
                *rules[rule], start_s, end_s, periods.step
            )
            async with aclosing(found):
                async for first_s, period in found:
                    self._count_read(RULE_MINUTE_POINTS * period.records)
                    await self._slice.give_way()
                    if (value := period.metric(metric)) is not None:
                        points[first_s] = float(value)
        return points

    async def listed(self, namespace: str | None) -> Sequence[Series]:
        """Return the series that had values lately, of one namespace or of all, in their order."""
        if namespace not in self._listed:
            listed = await self._history.metrics.listed(namespace)
            since_s = self.now_s - LISTED_S
            self._listed[namespace] = [each.series for each in listed if each.last_s >= since_s]
            await self.spend(max(len(listed), READ_POINTS_MIN))
        return self._listed[namespace]

    def quotas(self) -> Mapping[str, int]:
        """Return the cluster's quotas by name."""
        return quotas_in(self._history.view).of(CLUSTER)

    async def spend(self, points: int) -> None:
        """Charge `points` against the request's limit, and yield to the event loop if that is due."""
        self._computed += max(points, 1)
        if self._computed > COMPUTED_POINTS_MAX:
            raise TooMuchData("compute", COMPUTED_POINTS_MAX)
        await self._slice.give_way()
