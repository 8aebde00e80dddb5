"""Takes what requests have left in tallies, and adds it to the cluster's history.

A request belongs to the minute in which it was answered. Nothing runs while no request comes.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from catalog.insight_rows import InsightRow, insight_row_name
from router.measuring.keys import Rules, TakenKeys
from router.routing.partition_map import PartitionMap, TableEntry
from runtime.cluster.catalog import CatalogClient
from runtime.history.history import History
from runtime.history.tallies import Figure, Tally, latency_of
from services.metrics.series import (
    CLUSTER,
    CONSUMED_READS,
    CONSUMED_WRITES,
    COUNT,
    INDEX_NAME,
    MILLISECONDS,
    MINUTE_S,
    TABLE_NAME,
    Series,
    minute_of,
    series_of,
)
from services.metrics.summaries import Summary
from services.usage.holdings import life_of

log = logging.getLogger(__name__)

TAKE_S: Final = 1.0
TAKE_S_MAX: Final = 5.0
TALLIES_PER_S: Final = 50
"""The target rate of taking tallies. With more tables in use, each is taken less often, up to `TAKE_S_MAX`."""
POLL_S: Final = 0.25
BUSY_POLL_S: Final = 0.05
LARGE_VALUES: Final = 1500
"""The number of latencies at which a tally is taken early, so that no single step takes long."""

_CONSUMED: Final = (Figure(CONSUMED_READS), Figure(CONSUMED_WRITES))


class _Taken(NamedTuple):
    tally: Tally
    minute_s: int
    latencies: dict[str, list[float]]
    values: dict[Figure, list[float]]
    rules: Rules | None
    keys: TakenKeys | None


class Measures:
    """Moves one router's tallies into the history. All methods run on the loop's thread."""

    def __init__(
        self,
        history: History,
        catalog: CatalogClient,
        tables: PartitionMap,
        wall_clock: Callable[[], float],
    ) -> None:
        """Give every table a tally from now on, unless no history is kept."""
        self._history = history
        self._catalog = catalog
        self._tables = tables
        self._wall_clock = wall_clock
        self._awake: dict[Tally, None] = {}
        self._taken: deque[_Taken] = deque()
        self._rules: dict[str, dict[Tally, Rules]] = {}  # by table
        self._minute_s = 0
        self._looker: asyncio.Task[None] | None = None
        self._is_stopped = False
        if history.retention_s:
            # This is built from the partition map, so the map cannot be given these callbacks earlier.
            tables.on_entry = self._attach
            tables.on_gone = self._detach
            catalog.watch(InsightRow, self._handle_insights)
            for entry in tables.entries():
                self._attach(entry)

    # --- tallies ---

    def _attach(self, entry: TableEntry) -> None:
        rows = self._catalog.view.rows(InsightRow)
        if (own := entry.usage.tally) is not None and own in self._awake:
            self._take(own)  # under the tags and indexes that the table has had so far
        before, watched, tallies = self._rules.pop(entry.name, {}), {}, []
        for number, usage in ((0, entry.usage), *entry.index_usages.items()):
            if usage.tally is None:
                index = entry.global_indexes[number].name if number else ""
                usage.tally = Tally(entry.name, index, (usage.reads, usage.writes), self._wake)
            tally, row = usage.tally, rows.get(insight_row_name(entry.description.table_id, number))
            tallies.append(tally)
            rules = before.get(tally)
            if rules is not None and rules.row != row:
                self._take_keys(tally, rules)
                tally.accessed = tally.throttled = rules = None
            if rules is None and row is not None and row.enabled_ms:
                rules = Rules(row, entry.description, self._history)
                rules.open(tally)
            if rules is not None:
                watched[tally] = rules
        tallies[0].indexes = tallies[1:]
        tallies[0].owner = life_of(entry.description), entry.description.tags
        entry.usage.is_watched = bool(watched)
        if watched:
            self._rules[entry.name] = watched

    def _detach(self, name: str) -> None:
        self._rules.pop(name, None)

    def _take_keys(self, tally: Tally, rules: Rules) -> None:
        if (keys := rules.take(tally)) is not None:
            rules.count(keys, self._minute_s or minute_of(self._wall_clock()))

    def _handle_insights(self, old: InsightRow | None, new: InsightRow | None) -> None:
        row = new or old
        if row is not None and (entry := self._tables.get(row.table_name)) is not None:
            self._attach(entry)

    def count(self, series: Series) -> None:
        """Count an event that belongs to no table."""
        self._history.recorder.count(series, 1)

    # --- taking ---

    def _wake(self, tally: Tally) -> None:
        if not self._awake:
            self._minute_s = minute_of(self._wall_clock())
        self._awake[tally] = None
        if self._looker is None and not self._is_stopped:
            self._looker = asyncio.get_running_loop().create_task(self._look_while_awake())

    async def _look_while_awake(self) -> None:
        pause_s, waited_s = POLL_S, 0.0
        try:
            while self._awake:
                left_s = self._minute_s + MINUTE_S - self._wall_clock()
                pause_s = min(pause_s, max(left_s, 0.0) + 0.001)
                await asyncio.sleep(pause_s)
                waited_s += pause_s
                due_s = min(max(len(self._awake) / TALLIES_PER_S, TAKE_S), TAKE_S_MAX)
                has_large = self._take_large()
                if waited_s >= due_s or minute_of(self._wall_clock()) != self._minute_s:
                    waited_s = 0.0
                    self._take_all()
                while self._taken:
                    self._record(self._taken.popleft())
                    await asyncio.sleep(0)
                is_busy = has_large or (pause_s <= BUSY_POLL_S and waited_s > 0)
                pause_s = BUSY_POLL_S if is_busy else POLL_S
        except Exception:
            log.exception("measuring failed")
        finally:
            self._looker = None

    def _take_large(self) -> bool:
        large = [
            tally
            for tally in self._awake
            if sum(map(len, tally.latencies.values())) >= LARGE_VALUES
        ]
        for tally in large:
            self._take(tally)
        return bool(large)

    def _take_all(self) -> None:
        awake, self._awake = self._awake, {}
        for tally in awake:
            self._take(tally)
        self._minute_s = minute_of(self._wall_clock())

    def _take(self, table: Tally) -> None:
        """Set aside what a tally and those of its indexes have; quickly."""
        watched = self._rules.get(table.table, {})
        for tally in (table, *table.indexes):
            latencies, values = tally.latencies, tally.values
            tally.latencies, tally.values = {}, {}
            before, tally.counted = tally.counted, (tally.meters[0].used, tally.meters[1].used)
            reads, writes = tally.counted[0] - before[0], tally.counted[1] - before[1]
            for figure, used in zip(_CONSUMED, (reads, writes), strict=True):
                if used > 0:
                    values[figure] = [used]
            if reads or writes:
                self._history.usage.consume(*table.owner, self._minute_s, reads, writes)
            rules = watched.get(tally)
            keys = None if rules is None else rules.take(tally)
            if latencies or values or keys:
                self._taken.append(_Taken(tally, self._minute_s, latencies, values, rules, keys))

    def _record(self, taken: _Taken) -> None:
        recorder, minute_s = self._history.recorder, taken.minute_s
        for series, summary, unit, has_percentiles in _summaries(taken):
            recorder.add(series, summary, unit, minute_s, with_buckets=has_percentiles)
        if taken.rules is not None and taken.keys is not None:
            taken.rules.count(taken.keys, minute_s)

    def record_all(self) -> None:
        """Add all that the tallies have to the history, now."""
        self._take_all()
        while self._taken:
            self._record(self._taken.popleft())

    def stop(self) -> None:
        """Record what is left, and take nothing more."""
        self._is_stopped = True
        if self._looker is not None:
            self._looker.cancel()
        self.record_all()


def _summaries(taken: _Taken) -> Iterator[tuple[Series, Summary, str, bool]]:
    """Yield each series with its summary, its unit, and whether it has percentiles."""
    named = {TABLE_NAME: taken.tally.table, INDEX_NAME: taken.tally.index}

    def series(figure: Figure) -> Series:
        return series_of(figure.namespace, figure.name, **named, **dict(figure.dimensions))

    for operation, latencies in taken.latencies.items():
        summary, count = Summary.of(latencies), len(latencies)
        yield series(latency_of(operation)), summary, MILLISECONDS, True
        yield series_of(CLUSTER, "RequestLatency", Operation=operation), summary, MILLISECONDS, True
        yield Series(CLUSTER, "RequestLatency"), summary, MILLISECONDS, True
        yield Series(CLUSTER, "Requests"), Summary(count, count, 1, 1), COUNT, False
    for figure, values in taken.values.items():
        if figure.has_percentiles:
            summary = Summary.of(values)
        else:
            summary = Summary(len(values), sum(values), min(values), max(values))
        yield series(figure), summary, figure.unit, figure.has_percentiles
