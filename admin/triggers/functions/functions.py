"""The functions that one admin calls. Each has its own limit, connections and processes, so none delays another."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final

from admin.triggers.context import TriggerContext, TriggerError, cancel
from admin.triggers.functions.emulators import Emulators
from admin.triggers.functions.logs import FunctionLog
from admin.triggers.functions.remote import HttpInvoker, LambdaInvoker
from admin.triggers.functions.results import Invoker, Result
from admin.triggers.functions.zips import ZipInvoker
from catalog.triggers.rows import FunctionRow
from runtime.history.table import HistoryUnavailable
from services.metrics.series import COUNT, MILLISECONDS, series_of
from services.triggers.functions import REMOTE_ARN
from services.triggers.versions import chosen, shares_of, version_of

LAMBDA_METRICS: Final = "AWS/Lambda"
TIDY_S: Final = 2.0
"""How often logs are stored and idle processes ended.

A line can so be read within about two seconds, and a busy function causes only one write in that time.
"""
IDLE_S: Final = 300.0
"""How long the processes of a function's version are kept without a call.

Starting one costs far more than a call, so they outlast the pauses of ordinary traffic. But each holds memory.
"""
WARM_VERSIONS_MAX: Final = 4
"""The most versions of a function that keep their processes between calls: enough for two weighted aliases."""


@dataclass(slots=True)
class _Warm:
    """The invoker of one revision of a function, the number of its calls under way, and when the last one ended."""

    row: FunctionRow
    invoker: Invoker
    used_at: float
    calls: int = 0


class Function:
    """One function at one admin. All its versions share its limit of concurrent calls, and its log.

    Attributes:
        row: The function as `Functions.find` last saw it in the catalog.
        used_at: When it was last looked up or called, in monotonic seconds.
    """

    def __init__(self, context: TriggerContext, row: FunctionRow, emulators: Emulators) -> None:
        self.row, self.used_at = row, context.platform.now()
        self.log = FunctionLog(context, row.name)
        self._context, self._emulators = context, emulators
        self._warm: dict[str, _Warm] = {}  # by revision; an old one stays for its calls
        self._turns = 0
        self._queue, self._has_freed = asyncio.Lock(), asyncio.Event()

    @property
    def is_saturated(self) -> bool:
        """Whether a further call would have to wait."""
        most, reserved = self._context.options.concurrency, self.row.concurrency
        return self._turns >= (most if reserved is None else min(reserved, most))

    @property
    def is_in_use(self) -> bool:
        """Whether any caller holds a turn or waits for one."""
        return bool(self._turns) or self._queue.locked()

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Wait until the function's concurrency allows another call, and count the block as one.

        Callers are served in the order in which they asked.

        Raises:
            TriggerError: The function's reserved concurrency is 0.
        """
        # Only the caller at the head of the lock's queue watches for a free place, so none can overtake it.
        async with self._queue:
            while self.is_saturated:
                if self.row.concurrency == 0:
                    raise TriggerError("The function's reserved concurrency is 0")
                self._has_freed.clear()
                await self._has_freed.wait()
        self._turns += 1
        try:
            yield
        finally:
            self._turns -= 1
            self._has_freed.set()

    def version_for(self, qualifier: str) -> FunctionRow:
        """Return the version for the next call of a qualifier. Raises `TriggerError` if that names nothing."""
        context = self._context
        if not (shares := shares_of(context.view, self.row, qualifier)):
            arn = context.account.arn("function", self.row.name, qualifier)
            raise TriggerError(f"Function not found: {arn}")
        return chosen(shares, context.platform.random_bytes)

    async def invoke(
        self, row: FunctionRow, qualifier: str, event: bytes, request_id: str
    ) -> Result:
        """Call the version `row`, which the caller has named by `qualifier`. The caller must hold a `turn`.

        Raises:
            TriggerError: The function has not got the event.
        """
        context, began = self._context, self._context.platform.now()
        if (warm := self._warm.get(row.revision)) is None:
            warm = self._warm[row.revision] = _Warm(row, self._new_invoker(row), began)
        warm.calls += 1
        try:
            arn = context.account.arn("function", row.name, qualifier)
            result = await warm.invoker.invoke(event, request_id, arn)
        except TriggerError:
            self._count(row, qualifier, "Throttles", 1)
            raise
        finally:
            warm.calls -= 1
            self.used_at = warm.used_at = context.platform.now()
            self.free_unused()
        duration_ms = (self.used_at - began) * 1000
        self._count(row, qualifier, "Invocations", 1)
        self._count(row, qualifier, "Errors", int(bool(result.error)))
        self._count(row, qualifier, "Duration", duration_ms, MILLISECONDS)
        lines = (
            f"START RequestId: {request_id} Version: {row.version_name}".encode(),
            result.log.removesuffix(b"\n"),
            f"[ERROR] {result.error[:2000]}".encode() if result.error else b"",
            f"END RequestId: {request_id}".encode(),
            f"REPORT RequestId: {request_id}\tDuration: {duration_ms:.2f} ms\n".encode(),
        )
        output = b"\n".join(filter(None, lines))
        if result.log or result.error:  # silent successes would push out what is worth reading
            self.log.add(output)
        return result._replace(log=output)

    def _new_invoker(self, row: FunctionRow) -> Invoker:
        if not row.code.uri:
            return ZipInvoker(self._context, row)
        if REMOTE_ARN.fullmatch(row.code.uri):
            return LambdaInvoker(self._context, row)
        return HttpInvoker(self._context, row, self._emulators)

    def _count(
        self, row: FunctionRow, qualifier: str, name: str, value: float, unit: str = COUNT
    ) -> None:
        """Count for the function and, as AWS does, for the version or alias by which it was called."""
        dimensions = [{"FunctionName": row.name}]
        if qualifier:
            dimensions.append(dimensions[0] | {"Resource": f"{row.name}:{qualifier}"})
        if qualifier not in ("", row.version_name):
            dimensions.append(dimensions[1] | {"ExecutedVersion": row.version_name})
        for each in dimensions:
            self._context.count(series_of(LAMBDA_METRICS, name, **each), value, unit)

    def free_unused(self) -> None:
        """Close the invokers of revisions that are replaced, deleted, idle or beyond `WARM_VERSIONS_MAX`.

        One with a call under way is kept until that call ends.
        """
        view, now = self._context.view, self._context.platform.now()
        newest_first = sorted(self._warm.values(), key=lambda each: each.used_at, reverse=True)
        for place, warm in enumerate(newest_first):
            current = version_of(view, self.row, warm.row.version_name)
            is_current = current is not None and current.revision == warm.row.revision
            is_wanted = is_current and place < WARM_VERSIONS_MAX and now - warm.used_at <= IDLE_S
            if not (warm.calls or is_wanted):
                self._warm.pop(warm.row.revision).invoker.close()

    def close(self) -> None:
        """Free the revisions that no call uses."""
        for revision in [each for each, warm in self._warm.items() if not warm.calls]:
            self._warm.pop(revision).invoker.close()


class Functions:
    """The functions that this admin has called recently."""

    def __init__(self, context: TriggerContext) -> None:
        self._context = context
        self._functions: dict[str, Function] = {}
        self._emulators = Emulators(context)
        self._tidying: asyncio.Task[None] | None = None

    def find(self, name: str) -> Function:
        """Return a function as the catalog has it now. Raises `TriggerError` if there is none."""
        if (row := self._context.view.rows(FunctionRow).get(name)) is None:
            raise TriggerError(f"Function not found: {self._context.account.arn('function', name)}")
        function = self._functions[name] = self._functions.get(name) or Function(
            self._context, row, self._emulators
        )
        function.row, function.used_at = row, self._context.platform.now()
        if self._tidying is None or self._tidying.done():
            self._tidying = asyncio.create_task(self._tidy())
        return function

    async def store_logs(self) -> None:
        """Write the logs that have changed, if their table answers."""
        with suppress(HistoryUnavailable):
            for function in list(self._functions.values()):
                await function.log.store()

    async def _tidy(self) -> None:
        while self._functions:
            await asyncio.sleep(TIDY_S)
            await self.store_logs()
            for name, function in list(self._functions.items()):
                function.free_unused()
                is_idle = self._context.platform.now() - function.used_at > IDLE_S
                if not function.is_in_use and (
                    is_idle or name not in self._context.view.rows(FunctionRow)
                ):
                    self._functions.pop(name).close()

    async def close(self) -> None:
        """End all processes and connections."""
        await cancel(filter(None, [self._tidying]))
        await self._emulators.close()
        for function in self._functions.values():
            function.close()
        with suppress(TimeoutError):
            await asyncio.wait_for(self.store_logs(), 1.0)
