"""CloudWatch: how its requests are limited, decoded and answered, in any of its three protocols.

Large work is done in steps between the router's other work, and by few calls at a time. So gets and puts wait for a
few steps at most, and the memory of queries is bounded.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, nullcontext
from typing import Any, Final

from datamodel.errors import DynamoDBError, ServiceUnavailableError
from router.services.cloudwatch import dashboards, insights, metrics
from router.services.cloudwatch.alarms import operations as alarms
from router.services.cloudwatch.alarms import tags
from router.services.cloudwatch.calls import Handler, Members, in_turns
from router.services.serving import Implementation, ServiceCall
from runtime.history.table import HistoryUnavailable
from services.cloudwatch.api.requests import read_request
from services.cloudwatch.api.shapes import MODEL
from services.cloudwatch.errors import Throttling
from services.cloudwatch.names import QUERY

HANDLERS: Final[Mapping[str, Handler]] = {
    **alarms.HANDLERS,
    **tags.HANDLERS,
    **dashboards.HANDLERS,
    **insights.HANDLERS,
    **metrics.HANDLERS,
}
"""The handlers by operation, such as `GetMetricData`. `calls.py` says what a handler is."""

LARGE_AT_ONCE: Final = 4
"""The most large calls that run at the same time. A call is large if it reads metrics or has a large body."""
LARGE_WAITING_MAX: Final = 200
"""The most large calls that wait for their turn. Further ones are throttled."""
LARGE_BODY_BYTES: Final = 64 << 10
"""A body above this size makes its call large."""
LARGE_TIMEOUT_S: Final = 30.0
"""The longest that a large call may wait and run before it fails with `ServiceUnavailable`."""

_READING_METRICS: Final = frozenset(
    {"GetInsightRuleReport", "GetMetricData", "GetMetricStatistics", "ListMetrics"}
)


class CloudWatch(Implementation):
    """CloudWatch in one router."""

    handlers = HANDLERS

    def __init__(self) -> None:
        self._turn = asyncio.Semaphore(LARGE_AT_ONCE)
        self._large_calls = 0

    def unknown_operation(self, name: str) -> DynamoDBError:
        """See `Implementation`."""
        return QUERY.unknown_operation(MODEL, name)

    @asynccontextmanager
    async def running(self, call: ServiceCall) -> AsyncIterator[None]:
        """Have a large call wait for its turn, and report a history that does not answer."""
        is_large = call.name in _READING_METRICS or len(call.body) > LARGE_BODY_BYTES
        try:
            async with self._large_call() if is_large else nullcontext():
                yield
        except HistoryUnavailable as error:
            raise ServiceUnavailableError(f"The history is not available: {error}") from None

    @asynccontextmanager
    async def _large_call(self) -> AsyncIterator[None]:
        if self._large_calls >= LARGE_AT_ONCE + LARGE_WAITING_MAX:
            raise Throttling
        self._large_calls += 1
        try:
            async with asyncio.timeout(LARGE_TIMEOUT_S), self._turn:
                yield
        except TimeoutError:
            raise ServiceUnavailableError(
                f"The request took longer than {LARGE_TIMEOUT_S:.0f} seconds."
            ) from None
        finally:
            self._large_calls -= 1

    async def decode(self, call: ServiceCall) -> Members:
        """See `Implementation`."""
        return await in_turns(read_request(call.protocol, call.name, call.body))

    async def authorise(self, call: ServiceCall) -> None:
        """Leave authorisation to the handlers, which know the resources and their tags (`calls.require_action`)."""

    async def encode(self, call: ServiceCall, answer: Mapping[str, Any]) -> bytes:
        """See `Implementation`."""
        request_id = call.context.request_id
        return await in_turns(call.protocol.encode(MODEL, call.name, answer, request_id))
