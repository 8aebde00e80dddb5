"""Assembles an admin's reconcilers for alarms."""

from collections.abc import Mapping
from functools import partial

from admin.control.alarms.action_sender import ActionSender, Attempt
from admin.control.alarms.composite_evaluator import CompositeEvaluator
from admin.control.alarms.context import AlarmContext
from admin.control.alarms.history_writer import HistoryWriter
from admin.control.alarms.metric_evaluator import MetricEvaluator
from admin.control.alarms.policies import PolicyAlarms, Scale, Triggers
from admin.control.features import AdminContext, Feature
from catalog.alarms.rows import Account, ActionRow, Settings
from runtime.settings.alarm_topics import Receiver
from services.alarms.verdicts import Reading


class Alarms(Feature):
    """Evaluates alarms, carries out their actions, and records their history."""

    def __init__(self, admin: AdminContext, topics: Mapping[str, Receiver], scale: Scale) -> None:
        """Assemble the feature. `topics` are by ARN, or by name if they are of the cluster's region and account."""
        account = Account(admin.region, admin.account_id)
        self._context = context = AlarmContext(admin.catalog, account, admin.platform.wall_clock)
        self._history = history = admin.history
        self._http = admin.platform.http
        own = "arn:aws:sns:{}:{}:".format(*account)
        self._topics = {("" if ":" in name else own) + name: to for name, to in topics.items()}
        self._triggers = Triggers(context, history.metrics, scale)
        self._action_sender = ActionSender(context, self._way_to, admin.platform.registry)
        self.reconcilers = (
            PolicyAlarms(context),
            MetricEvaluator(context, self._read, self._triggers.trigger),
            CompositeEvaluator(context),
            self._action_sender,
            HistoryWriter(context, history.table, history.retention_s),
        )

    async def stop_acting(self) -> None:
        """Cancel the notifications that are being sent."""
        await self._action_sender.stop()

    def _way_to(self, arn: str) -> Attempt | None:
        if arn in self._topics:
            return partial(self._notify, self._topics[arn])
        return None if self._triggers.row_of(arn) is None else self._triggers.attempt

    async def _notify(self, receiver: Receiver, action: ActionRow) -> None:
        from admin.control.alarms.sending import notify

        await notify(self._http, receiver, self._context.wall_clock, action)

    async def _read(self, settings: Settings, start_s: int, end_s: int) -> Reading:
        from admin.control.alarms.readings import read

        return await read(self._history, self._context.account.account_id, settings, start_s, end_s)
