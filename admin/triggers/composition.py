"""Assembles an admin's triggers.

The code that runs them is imported only when the cluster has a function or a trigger, so other clusters do not pay
for it in memory or start-up time.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import grpc
from msgspec import msgpack

from admin.control.access.item_reads import NEEDS_SCAN
from admin.control.features import Feature
from admin.triggers.context import TriggerContext, all_triggers
from admin.triggers.reconciler import TriggerReconciler
from admin.triggers.status import TriggerMetrics, describe_triggers, given_up
from catalog.rows import TableRow
from catalog.triggers.rows import (
    STREAM_ENDED,
    STREAM_ENDED_WITH_LOSS,
    WAITS,
    DestinationRow,
    MappingRow,
    TriggerState,
    WorkerRow,
)
from proto import admin_pb2
from runtime.cluster.catalog import WriteConflict
from runtime.cluster.catalog_view import RowChange
from runtime.history.table import HistoryUnavailable
from runtime.process.relay import TRIGGERS_PATH
from runtime.triggers.calls import Reply
from services.triggers.mappings import CALL_FAILED

if TYPE_CHECKING:
    from admin.triggers.worker import Worker

STOP_S: Final = 5.0
"""How long a stopping admin waits for calls under way.

The next owner repeats those that take longer, so a function with a long `Timeout` cannot delay a restart.
"""


class TriggersFeature(Feature):
    """Runs this admin's share of the triggers, and answers questions about all."""

    def __init__(self, context: TriggerContext) -> None:
        self._context = context
        self._reconciler = TriggerReconciler(context)
        self.reconcilers = (self._reconciler,)
        self._worker: Worker | None = None
        self._is_stopped = False
        context.platform.registry.register(TriggerMetrics(context))

    def add_to(self, server: Any) -> None:
        """Add the method for routers to a gRPC server."""
        _, service, method = TRIGGERS_PATH.split("/")
        methods = {
            method: grpc.unary_unary_rpc_method_handler(self._answer_router, bytes, msgpack.encode)
        }
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, methods),))
        server.add_registered_method_handlers(service, methods)

    def start(self) -> None:
        """Begin to work. The catalog must be loaded."""
        view = self._context.view
        self._context.catalog.subscribe(self._handle_changes)
        if all_triggers(view) or view.rows(TriggerState):
            self._working().notify()

    def _handle_changes(self, changes: list[RowChange]) -> None:
        for change in changes:
            row = change.new or change.old
            if (
                isinstance(row, MappingRow | DestinationRow | TriggerState | WorkerRow)
                and not self._is_stopped
            ):
                self._working().notify()
            if isinstance(row, DestinationRow) or (
                isinstance(change.old, TableRow) and change.old.feed_label
            ):
                self._reconciler.schedule.wake()

    def _working(self) -> "Worker":
        """Return the worker, which is imported and started at its first use."""
        if self._worker is None:
            from admin.triggers.worker import Worker

            self._worker = Worker(self._context)
        return self._worker

    async def _answer_router(self, message: bytes, _context: object) -> Reply:
        from admin.triggers.service import answer

        if self._is_stopped:
            return Reply(503, "The admin is stopping.")
        return await answer(self._context, self._working().functions, message)

    async def describe(
        self, request: admin_pb2.DescribeTriggersRequest, call: Any, may_scan: Callable[[str], bool]
    ) -> admin_pb2.Triggers:
        """Answer the admin's method `DescribeTriggers`.

        A function's error can quote an item. So it is shown only if `may_scan` holds for the table's name.
        """
        triggers = [
            each for each in describe_triggers(self._context) if each.id.startswith(request.id)
        ]
        mappings = self._context.view.rows(MappingRow)
        withheld = [
            each for each in triggers if each.id in mappings and not may_scan(each.table_name)
        ]
        for each in withheld:
            if each.last_error not in (
                "",
                each.problem,
            ):  # a problem is never a function's own text
                each.last_error = NEEDS_SCAN
        if not request.id:
            return admin_pb2.Triggers(triggers=triggers)
        if len(triggers) != 1:
            await call.abort(
                grpc.StatusCode.NOT_FOUND, f"{len(triggers)} triggers have an id with this prefix"
            )
        try:
            batches = await given_up(self._context, triggers[0].id)
        except HistoryUnavailable as error:
            await call.abort(grpc.StatusCode.UNAVAILABLE, str(error))
            raise
        for batch in batches if withheld else ():
            batch.error = batch.error and NEEDS_SCAN
        return admin_pb2.Triggers(triggers=triggers, given_up=batches)

    @property
    def is_used(self) -> bool:
        """Whether there has been a function or a trigger."""
        return self._worker is not None

    def states(self) -> list[admin_pb2.Trigger]:
        """Describe all triggers, for the verdict on health."""
        return describe_triggers(self._context)

    def problems(self) -> list[str]:
        """Return what holds triggers up, other than failures of functions, waits, and the ends of streams."""
        held_up = (
            each
            for each in describe_triggers(self._context)
            if each.problem not in ("", CALL_FAILED, STREAM_ENDED, STREAM_ENDED_WITH_LOSS)
            and not each.problem.startswith(WAITS)
        )
        return [f"{each.table_name} to {each.target}: {each.problem}" for each in held_up]

    async def settle(self) -> int:
        """Do what `Worker.settle` does, and write the metrics."""
        if (worker := self._worker) is None:
            return 0
        with suppress(WriteConflict):
            await self._reconciler.reconcile()
        calls = await worker.settle()
        await self._context.admin.history.journal.write()
        return calls

    async def stop_acting(self) -> None:
        """Hand the triggers over, and end the processes of functions."""
        await self.abort(STOP_S)

    async def abort(self, grace_s: float = 0.0) -> None:
        """End all triggers and functions for good, after up to `grace_s` seconds for the calls under way."""
        worker, self._worker, self._is_stopped = self._worker, None, True
        if worker is not None:
            await worker.stop(grace_s)
