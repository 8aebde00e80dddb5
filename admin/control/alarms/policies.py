"""Alarms and auto scaling: each policy has its alarms, and an alarm can trigger a policy."""

from collections.abc import Awaitable, Callable
from typing import TypeAlias

from admin.control.alarms.context import ActionFailed, AlarmContext
from admin.control.reconcilers import Reconciler
from catalog.alarms.rows import ActionRow, AlarmRow, State
from catalog.rows import TableRow
from catalog.scaling.activities import alarm_cause
from catalog.scaling.rows import TARGETS, ScalingRow, read_target
from catalog.scaling.targets import Place, place_of
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict
from runtime.history.metrics import Metrics
from runtime.history.table import HistoryUnavailable
from services.alarms import tracking
from services.alarms.changes import Change
from services.alarms.verdicts import window_end
from services.metrics.series import COUNT, MINUTE_S
from services.scaling.tracking import MINUTES_IN, MINUTES_OUT

Scale: TypeAlias = Callable[[ScalingRow, float, bool, str], Awaitable[bool]]
"""The signature of `Scaler.follow_alarm`."""


class Triggers:
    """Carries out the actions that name a scaling policy."""

    def __init__(self, context: AlarmContext, metrics: Metrics, scale: Scale) -> None:
        self._context = context
        self._metrics = metrics
        self._scale = scale

    def row_of(self, arn: str) -> ScalingRow | None:
        """The row of the target whose policy an action names; None if there is no such policy."""
        resource = tracking.scaled_resource(arn) or ""
        kind = "index" if resource.count("/") > 1 else "table"
        for unit in ("ReadCapacityUnits", "WriteCapacityUnits"):
            place = place_of(resource, f"dynamodb:{kind}:{unit}")
            row = place and self._context.catalog.view.scaling.get(TARGETS + place.key)
            if row and tracking.has_policy(read_target(row), arn, self._context.account):
                return row
        return None

    async def attempt(self, action: ActionRow) -> None:
        """Trigger the policy for a change of state. Raises `ActionFailed`."""
        await self.trigger(action.arn, action.alarm, action.state)

    async def trigger(self, arn: str, name: str, state: State) -> None:
        """Let a policy fit the capacity to what was consumed. Idempotent.

        A state that the alarm has left asks for nothing. Raises `ActionFailed`.
        """
        row, alarm = self.row_of(arn), self._context.catalog.view.rows(AlarmRow).get(name)
        if row is None:
            raise ActionFailed("There is no such scaling policy.")
        if alarm is None or alarm.state.changed_ms > state.changed_ms:
            return
        if tracking.watches_capacity(alarm):
            return
        target, is_high = read_target(row), tracking.asks_for_more(alarm)
        assert target.policy is not None, "the ARN is its policy's"
        try:
            rates = tracking.rates_in(alarm, state, target.place)
            if rates is None:
                rates = await self._rates(target.place, MINUTES_OUT if is_high else MINUTES_IN)
            cause = alarm_cause(name, target.policy, state.value)
            is_done = await self._scale(row, max(rates, default=0.0), is_high, cause)
        except (HistoryUnavailable, CatalogUnavailable, WriteConflict) as error:
            raise ActionFailed("The cluster could not scale just now.") from error
        if not is_done:
            raise ActionFailed("The table is being updated.")

    async def _rates(self, place: Place, minutes: int) -> list[float]:
        end_s = window_end(MINUTE_S, self._context.wall_clock())
        series = tracking.consumed_series(place)
        found = await self._metrics.read(series, end_s - minutes * MINUTE_S, end_s)
        return [summary.sum / MINUTE_S for summary in found.get(COUNT, {}).values()]


class PolicyAlarms(Reconciler):
    """The reconciler that keeps the alarms of policies in step with targets and capacities."""

    name = "alarms of policies"

    def __init__(self, context: AlarmContext) -> None:
        self.schedule = context.new_schedule()
        self._context = context
        self._view = context.catalog.view
        self._alarms = self._view.rows(AlarmRow)
        self._tables: set[str] | None = None  # whose targets must be checked; None: all
        context.catalog.watch(TableRow, self._handle_table)
        context.catalog.watch(ScalingRow, self._handle_target)
        context.catalog.watch(AlarmRow, self._handle_alarm)

    def _handle_table(self, old: TableRow | None, new: TableRow | None) -> None:
        if self._view.scaling and (table := new or old) is not None:
            self._note(table.name)

    def _handle_target(self, old: ScalingRow | None, new: ScalingRow | None) -> None:
        if (row := new or old) is not None and row.name.startswith(TARGETS):
            self._note(_table_in(row.name))

    def _handle_alarm(self, old: AlarmRow | None, new: AlarmRow | None) -> None:
        is_same = old is not None and new is not None and old.settings == new.settings
        if not is_same and (alarm := new or old) is not None and alarm.target:
            self._note(_table_in(alarm.target))

    def _note(self, table: str) -> None:
        if self._tables is not None:
            self._tables.add(table)
        self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether there is a target, or an alarm that one may have left behind."""
        return bool(self._view.scaling or self._alarms)

    def forget(self) -> None:
        """Mark all targets to be checked when this admin gets the lease."""
        self._tables = None

    async def reconcile(self) -> None:
        """Update the alarms of the tables that have changed."""
        tables, self._tables = self._tables, set()
        try:
            if tables is None or tables:
                await self._keep(tables)
        except BaseException:
            self._tables = None
            raise

    async def _keep(self, tables: set[str] | None) -> None:
        context, view = self._context, self._view
        keys = (name.removeprefix(TARGETS) for name in view.scaling if name.startswith(TARGETS))
        owned: dict[str, list[AlarmRow]] = {key: [] for key in keys}
        for alarm in self._alarms.values():
            if alarm.target:
                owned.setdefault(alarm.target, []).append(alarm)
        for key, alarms in owned.items():
            name, row = _table_in(key), view.scaling.get(TARGETS + key)
            if tables is not None and name not in tables:
                continue
            target, table = None if row is None else read_target(row), view.tables.get(name)
            change = tracking.keep_alarms(
                target, table, alarms, self._alarms, context.account, context.now_ms()
            )
            if row is not None:
                change += Change(relied_on=(row,))
            if not await context.write(change):
                self.schedule.run_again()
                if self._tables is not None:
                    self._tables.add(name)


def _table_in(key: str) -> str:
    return key.split("/")[1].partition("#")[0]
