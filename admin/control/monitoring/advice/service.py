"""The call `Advise`. It answers in pages of bounded time and size: nodes first, then tables, each by name."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import asdict
from itertools import compress
from typing import Any, Final

import grpc

from admin.control.monitoring.advice.key_loads import KeyLoadReader
from admin.control.monitoring.advice.messages import node_message, table_message
from admin.control.monitoring.advice.nodes import read_headroom
from admin.control.monitoring.advice.tables import TableReader
from admin.control.nodes import StorageNodes, fetch_statuses
from catalog.rows import NodeRow
from catalog.strong_tables.regions import stretch_regions
from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import TableDescription
from datamodel.listings import page_of
from datamodel.plurals import counted
from proto import admin_pb2, control_pb2
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.key_names import KeyReader
from runtime.cluster.stretch import StretchConnection
from runtime.history.history import History
from runtime.history.table import HistoryUnavailable
from services.advice.commands import Commands
from services.advice.costs import LEFT_OUT, table_costs
from services.advice.coverage import Coverage, coverage, searched
from services.advice.findings import Finding
from services.advice.hot_keys import KeyLoad, hot_partition_keys
from services.advice.nodes import node_findings
from services.advice.prices import BadPrices, PriceList, read_prices, shipped_text
from services.advice.usage import Span, TableUsage
from services.metrics.series import CLUSTER, DAY_S, DYNAMODB, MINUTE_S, Series, minute_of

DAYS: Final = 7
DAYS_MAX: Final = 35
"""Maximum days that advice covers. A series of this length is processed without yielding to the loop."""
PAGE_S: Final = 2.0
PAGE_SUBJECTS_MAX: Final = 200
PAGE_BYTES: Final = 1 << 20
"""Size limit of a page. A page ends with the node or table that reaches its size, count or time limit."""
CALLS_MAX: Final = 4
"""Maximum number of concurrent calls. One more is refused."""
COMMAND_TEXT_MAX: Final = 2048
"""Maximum characters of the endpoint and the flags together, which every advised command repeats."""

_NODE, _TABLE = "node/", "table/"


class Advisor:
    """Implements `Advise` for `AdminApi`."""

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        keys: KeyReader,
        history: History,
        may_read_rule: Callable[[str], bool],
        may_read_hot_keys: Callable[[str], bool],
        *,
        stretch: StretchConnection | None,
        region: str,
        audit_table: str,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
    ) -> None:
        """Create the advisor.

        Args:
            catalog: Tables and nodes.
            nodes: Tell their present sizes.
            keys: Names hot keys.
            history: What happened.
            may_read_rule: Whether the running call may see the keys of the insight rule with this name.
            may_read_hot_keys: Whether the running call may see the keys that `quorate top` shows of this table.
            stretch: Tells the sizes of strong tables.
            region: Named in commands.
            audit_table: The table of the audit trail, whose writes nobody counts; empty if there is none.
            now: Monotonic seconds.
            wall_clock: Unix seconds.
        """
        self._catalog = catalog
        self._nodes = nodes
        self._keys = keys
        self._history = history
        self._may_read_rule = may_read_rule
        self._may_read_hot_keys = may_read_hot_keys
        self._stretch = stretch
        self._region = region
        self._audit_table = audit_table
        self._now = now
        self._wall_clock = wall_clock
        self._calls = 0

    async def advise(
        self, request: admin_pb2.AdviseRequest, context: Any
    ) -> admin_pb2.AdviseResponse:
        """Return one page of advice. A failure aborts the gRPC call."""
        if (refusal := self._refusal(request)) is not None:
            await context.abort(*refusal)
        self._calls += 1
        try:
            return await self._page(request, read_prices(request.prices or shipped_text()))
        except BadPrices as error:
            reason = f"the price list cannot be used: {error}"
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, reason)
        except HistoryUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the history: {error}")
        finally:
            self._calls -= 1
        raise AssertionError("abort raises")

    def _refusal(self, request: admin_pb2.AdviseRequest) -> tuple[grpc.StatusCode, str] | None:
        invalid = grpc.StatusCode.INVALID_ARGUMENT
        texts = (request.endpoint_url, *request.admin_flags)
        if request.days > DAYS_MAX:
            return invalid, f"advice covers at most {DAYS_MAX} days"
        if request.after and not request.after.startswith((_NODE, _TABLE)):
            return invalid, f"a page begins after {_NODE}NAME or {_TABLE}NAME"
        if sum(len(text) + 1 for text in texts) > COMMAND_TEXT_MAX:
            return invalid, f"endpoint and flags have more than {COMMAND_TEXT_MAX} characters"
        if not self._catalog.is_ready:
            return grpc.StatusCode.UNAVAILABLE, "the catalog is not loaded yet"
        if request.table_name and not self._subjects(request.table_name):
            return grpc.StatusCode.NOT_FOUND, f"there is no table {request.table_name[:255]}"
        if not self._history.retention_s:
            reason = "advice needs the history, which is switched off (--history-days 0)"
            return grpc.StatusCode.FAILED_PRECONDITION, reason
        if self._calls >= CALLS_MAX:
            reason = f"{CALLS_MAX} others are being advised: try again"
            return grpc.StatusCode.RESOURCE_EXHAUSTED, reason
        return None

    def _subjects(self, table_name: str) -> dict[str, NodeRow | TableDescription]:
        """Return the nodes and tables to advise on, keyed by the text that `after` is compared with."""
        view = self._catalog.view
        nodes = () if table_name else view.current_nodes()
        subjects: dict[str, NodeRow | TableDescription] = {_NODE + row.name: row for row in nodes}
        for table in users_tables(view.tables.values()):
            if table.serves_items and table_name in ("", table.name):
                subjects[_TABLE + table.name] = table
        return subjects

    async def _page(
        self, request: admin_pb2.AdviseRequest, prices: PriceList
    ) -> admin_pb2.AdviseResponse:
        view = self._catalog.view
        end_s = minute_of(self._wall_clock()) + MINUTE_S
        asked = Span(end_s - (request.days or DAYS) * DAY_S, end_s)
        covered = await self._coverage(asked)
        reports = await fetch_statuses(self._nodes, view.current_nodes())
        commands = Commands(self._region, request.endpoint_url, tuple(request.admin_flags))
        reader = TableReader(
            view, self._history, reports, commands, self._may_read_rule, self._stretch
        )
        keys = KeyLoadReader(
            view, self._history.table, self._nodes, self._keys, reports, self._wall_clock()
        )
        answer = _head(prices, covered, reports)
        if is_stretch := bool(stretch_regions(view.settings)):
            answer.notes.append("Each region counts and prices its own requests to strong tables.")
        subjects = self._subjects(request.table_name)
        names, last = page_of({name: name for name in subjects}, request.after, PAGE_SUBJECTS_MAX)
        deadline = self._now() + PAGE_S
        for name in names:
            subject = subjects[name]
            if isinstance(subject, NodeRow):
                report = reports.get(subject.node_id, "")
                headroom = await read_headroom(self._history.metrics, subject.name, report, asked)
                answer.nodes.append(node_message(headroom))
                findings = list(node_findings(headroom, commands))
            else:
                usage = await reader.usage(subject, covered.span)
                # The keys and the writes of the audit trail are the cluster's own.
                is_clients = subject.name != self._audit_table
                findings, loads = [], await _key_loads(keys, usage) if is_clients else {}
                if not is_stretch:
                    costs = table_costs(usage, prices)
                    answer.tables.append(table_message(usage, costs))
                    findings += await reader.findings(usage, costs, prices, loads)
                if is_clients:
                    findings += self._hot_keys(subject, loads, commands)
                    if not covered.reason:
                        findings += await reader.unused(usage, asked)
            answer.findings.extend(admin_pb2.Finding(**asdict(each)) for each in findings)
            if name != names[-1] and (answer.ByteSize() >= PAGE_BYTES or self._now() >= deadline):
                last = name
                break
            await asyncio.sleep(0)
        if last is not None:
            answer.next_after = last
            answer.tables_left = sum(each.startswith(_TABLE) for each in subjects if each > last)
        return answer

    def _hot_keys(
        self, table: TableDescription, loads: Mapping[str, list[KeyLoad]], commands: Commands
    ) -> list[Finding]:
        now_s, shows_keys = (
            self._wall_clock(),
            self._may_read_hot_keys(table.name) and not table.key_refusal,
        )
        return [
            finding
            for index_name, of_part in loads.items()
            for finding in hot_partition_keys(
                table.name, index_name, of_part, now_s, commands, shows_keys=shows_keys
            )
        ]

    async def _coverage(self, asked: Span) -> Coverage:
        span = searched(asked)

        async def recorded_s(series: Series) -> list[int]:
            sums = await self._history.metrics.sums(series, *span)
            return list(compress(range(span.start_s, span.end_s, MINUTE_S), sums))

        by_admins_s = await recorded_s(Series(DYNAMODB, "AccountMaxReads"))
        return coverage(asked, by_admins_s, await recorded_s(Series(CLUSTER, "Requests")))


async def _key_loads(reader: KeyLoadReader, usage: TableUsage) -> dict[str, list[KeyLoad]]:
    """Return the samples of keys of a table, under the empty name, and of each of its global indexes."""
    table, loads = usage.table, {}
    for part in usage.parts:
        index = table.global_index(part.index_name)
        number = 0 if index is None else index.number
        loads[part.index_name] = await reader.present(table, number)
        if part.reads.consumed or part.writes.consumed:
            loads[part.index_name] += await reader.stored(table, number, usage.span.start_s)
    return loads


def _head(
    prices: PriceList,
    covered: Coverage,
    reports: Mapping[str, control_pb2.NodeStatusResponse | str],
) -> admin_pb2.AdviseResponse:
    """Return a response with the fields that every page has."""
    answer = admin_pb2.AdviseResponse(
        start_ms=covered.span.start_s * 1000,
        end_ms=covered.span.end_s * 1000,
        prices_date=prices.date.isoformat(),
        prices_region=prices.region,
        currency=prices.currency,
        left_out=LEFT_OUT,
    )
    if covered.reason:
        answer.notes.append(f"{covered.reason} So nothing is called unused.")
    if silent := sum(isinstance(report, str) for report in reports.values()):
        answer.notes.append(f"{counted(silent, 'node')} did not answer, so sizes may be too small.")
    return answer
