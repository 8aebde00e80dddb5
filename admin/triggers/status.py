"""The state of triggers, for `quorate triggers`, the console and Prometheus. Every admin knows that of all."""

from collections.abc import Iterator
from typing import Final

from msgspec import structs
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from admin.triggers.context import TriggerContext, all_triggers
from catalog.triggers.rows import NO_ADMIN, MappingRow, TriggerRow, TriggerState, WorkerRow
from proto import admin_pb2
from runtime.triggers.store import GivenUp
from services.triggers.destinations import destination_status
from services.triggers.mappings import mapping_state

GIVEN_UP_SHOWN: Final = 100
"""How many of the newest batches that were given up are listed. A broken function can leave thousands."""


def _describe(context: TriggerContext, row: TriggerRow) -> admin_pb2.Trigger:
    state = context.view.rows(TriggerState).get(row.id) or TriggerState(row.id)
    worker = context.view.rows(WorkerRow).get(state.owner)
    if isinstance(row, MappingRow):
        target, status, failure = f"function {row.function}", mapping_state(row, state), ""
    else:
        target = f"{row.arn.split(':')[2]} {row.arn.partition('/')[2]}"
        status, failure = destination_status(row, state), row.failure
    return admin_pb2.Trigger(
        id=row.id,
        table_name=row.table_name,
        target=target,
        state=status,
        admin="" if worker is None else worker.admin,
        lag_s=state.oldest_ms and max(context.now_ms() - state.oldest_ms, 0) / 1000,
        delivered=state.delivered,
        failures=state.failures,
        given_up=state.given_up,
        filtered=state.filtered,
        waiting=state.waiting,
        problem=NO_ADMIN if row.is_enabled and worker is None else state.problem,
        last_error=failure or state.last_error,
        last_error_ms=row.modified_ms if failure else state.last_error_ms,
    )


def describe_triggers(context: TriggerContext) -> list[admin_pb2.Trigger]:
    """Describe all triggers, by table and target."""
    described = (_describe(context, row) for row in all_triggers(context.view))
    return sorted(described, key=lambda each: (each.table_name, each.target))


async def given_up(context: TriggerContext, trigger_id: str) -> list[admin_pb2.GivenUpRecords]:
    """Return what a trigger has given up, the newest first. Raises `HistoryUnavailable`."""
    found = await context.store.get(f"given-up#{trigger_id}", GivenUp, GIVEN_UP_SHOWN)
    return [admin_pb2.GivenUpRecords(**structs.asdict(each)) for each in found.values()]


class TriggerMetrics(Collector):
    """The metrics of triggers."""

    def __init__(self, context: TriggerContext) -> None:
        self._context = context

    def collect(self) -> Iterator[Metric]:
        """Yield them as the catalog has them now."""
        labels = ("trigger", "table", "target")
        families: tuple[GaugeMetricFamily | CounterMetricFamily, ...] = (
            GaugeMetricFamily(
                "quorate_trigger_lag_seconds", "Age of the oldest change that waits.", labels=labels
            ),
            GaugeMetricFamily(
                "quorate_trigger_failing", "1 while something holds a trigger up.", labels=labels
            ),
            CounterMetricFamily(
                "quorate_trigger_delivered", "Records that have arrived.", labels=labels
            ),
            CounterMetricFamily(
                "quorate_trigger_failures", "Attempts that have failed.", labels=labels
            ),
            CounterMetricFamily(
                "quorate_trigger_given_up", "Records that will never arrive.", labels=labels
            ),
            CounterMetricFamily(
                "quorate_trigger_filtered", "Records that a filter has dropped.", labels=labels
            ),
            GaugeMetricFamily("quorate_trigger_waiting", "Records that wait.", labels=labels),
            GaugeMetricFamily(
                "quorate_trigger_disabled", "1 while a trigger is disabled.", labels=labels
            ),
        )
        retention = GaugeMetricFamily(
            "quorate_trigger_retention_seconds",
            "The lag at which a mapping's stream drops changes.",
            labels=labels,
        )
        for row in all_triggers(self._context.view):
            each = _describe(self._context, row)
            named = each.id, each.table_name, each.target
            values = (
                *(each.lag_s, bool(each.problem), each.delivered, each.failures, each.given_up),
                *(each.filtered, each.waiting, not row.is_enabled),
            )
            for family, value in zip(families, values, strict=True):
                family.add_metric(named, value)
            if isinstance(row, MappingRow):
                retention.add_metric(named, self._context.options.stream_retention_s)
        yield from (*families, retention)
