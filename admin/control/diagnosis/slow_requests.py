"""Gathers the slow requests of all routers, and leaves out what the caller may not know.

The entries lie in the routers' memory, and come over an inspection. So reading them needs no majority.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from functools import cache
from itertools import chain
from typing import Any, Final, TypeAlias

import grpc
import msgspec
from google.protobuf.json_format import ParseDict

from admin.control.access.gate import Gate
from admin.control.features import AdminContext
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.tables.table_descriptions import table_arn
from datamodel.listings import page_of
from proto import admin_pb2
from runtime.inspection.asking import Inspection, NoAnswer, Process
from runtime.inspection.slow_requests import LIMIT_MAX, TOPIC, Question, Report, SlowRequest
from runtime.settings.setting import ROUTER

LIMIT: Final = 100
"""Entries in an answer, unless the request says otherwise."""
FINDING_TIMEOUT_S: Final = 2.0
"""How long a storage node may take to name its routers. It is short, because a stopped node delays every call by
it, and the other nodes name the same routers.
"""
ROUTER_TIMEOUT_S: Final = 5.0
"""How long a router may take. One that has slow requests may well be busy."""
TEXT_LENGTH_MAX: Final = 255
"""The longest name of a table. A request id is shorter."""

Reports: TypeAlias = list[tuple[str, Report | NoAnswer]]
"""The name of each router, with its report or the reason why it gave none."""


class SlowRequestReader:
    """Answers `AdminService.SlowRequests`.

    Attributes:
        ask_routers: Puts a question to all routers. `quorate local` replaces it, since its router is at hand.
    """

    def __init__(
        self, context: AdminContext, gate: Gate, inspect: Callable[[float], Inspection]
    ) -> None:
        self.ask_routers: Callable[[Question], Awaitable[Reports]] = self._ask_routers
        self._context = context
        self._gate = gate
        self._inspect = inspect

    async def read(
        self, request: admin_pb2.SlowRequestsRequest, context: Any
    ) -> admin_pb2.SlowRequestsResponse:
        """Return the newest entries that match. A wrong request, or one for a forbidden table, is aborted."""
        if fault := _fault_of(request):
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, fault)
        may_know = cache(self._may_describe)
        if request.table_name and not may_know(request.table_name):
            reason = "the slow requests of a table need the permission dynamodb:DescribeTable on it"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)
        question = Question(
            limit=request.limit or LIMIT,
            since_s=request.since_s,
            until_s=request.until_s,
            table_name=request.table_name,
            request_id=request.request_id,
            min_duration_ms=request.min_duration_ms,
        )
        # Who has called from where is what the audit trail tells.
        shows_callers = self._gate.allows("quorate:ReadAuditTable", self._gate.resource)
        reports = await self.ask_routers(question)
        answer = merged(reports, question.limit, may_know, shows_callers=shows_callers)
        # It is no refusal, because requests can have named a table that is gone.
        if request.table_name:
            answer.is_unknown_table = request.table_name not in self._context.catalog.view.tables
        return answer

    def _may_describe(self, name: str) -> bool:
        context = self._context
        view, arn = context.catalog.view, table_arn(context.region, context.account_id, name)
        table = view.tables.get(name)
        if table is None:
            return self._gate.allows("dynamodb:DescribeTable", arn)
        row = view.rows(ResourcePolicyRow).get(policy_row_name(table.table_id, ""))
        policy = None if row is None else row.policy
        return self._gate.allows("dynamodb:DescribeTable", arn, dict(table.tags), policy)

    async def _ask_routers(self, question: Question) -> Reports:
        async with self._inspect(FINDING_TIMEOUT_S) as inspection:
            return await ask_routers(inspection, question)


async def ask_routers(inspection: Inspection, question: Question) -> Reports:
    """Put a question to all routers that an inspection has found."""

    async def ask(router: Process) -> tuple[str, Report | NoAnswer]:
        try:
            answer = await inspection.ask(router, TOPIC, encoded, ROUTER_TIMEOUT_S)
            return router.name, msgspec.json.decode(answer, type=Report)
        except NoAnswer as reason:
            return router.name, reason
        except msgspec.DecodeError:
            return router.name, NoAnswer("its answer cannot be read")

    encoded = msgspec.json.encode(question)
    routers = (each for each in inspection.processes if each.role == ROUTER)
    return await asyncio.gather(*map(ask, routers))


def _fault_of(request: admin_pb2.SlowRequestsRequest) -> str:
    if request.limit > LIMIT_MAX:
        return f"limit may be {LIMIT_MAX} at most"
    if not all(0 <= time_s < math.inf for time_s in (request.since_s, request.until_s)):
        return "since_s and until_s must be Unix seconds"
    if max(len(request.table_name), len(request.request_id)) > TEXT_LENGTH_MAX:
        return f"a table's name or a request id has {TEXT_LENGTH_MAX} characters at most"
    return ""


def merged(
    reports: Reports, limit: int, may_know: Callable[[str], bool], *, shows_callers: bool
) -> admin_pb2.SlowRequestsResponse:
    """Return the newest `limit` entries of all reports. One that names a forbidden table is only counted.

    The next page begins before a time, so entries of several routers that have the same time count as one.
    """
    answer = admin_pb2.SlowRequestsResponse(shows_callers=shows_callers)
    by_time: dict[float, list[tuple[str, SlowRequest]]] = {}
    ends = []
    for name, report in reports:
        if isinstance(report, NoAnswer):
            answer.routers.add(name=name, problem=str(report))
            continue
        answer.routers.add(
            name=name,
            threshold_ms=report.threshold_ms,
            kept_since_s=report.kept_since_s,
            dropped=report.dropped,
        )
        for entry in report.requests:
            by_time.setdefault(entry.time_s, []).append((name, entry))
        if report.has_more:
            ends.append(report.requests[-1].time_s)
    page, last = page_of(by_time, None, limit, descending=True, read_to=max(ends, default=None))
    answer.next_until_s = last or 0
    for name, entry in chain.from_iterable(page):
        if not all(map(may_know, entry.tables)):
            answer.hidden += 1
            continue
        shown = ParseDict(msgspec.to_builtins(entry), answer.requests.add(router=name))
        if not shows_callers:
            shown.caller = shown.source_ip = ""
    return answer
