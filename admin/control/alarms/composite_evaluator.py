"""Gives composite alarms the state of their rules, and ends the suppression of their actions."""

from admin.control.alarms.context import AlarmContext
from admin.control.reconcilers import Reconciler
from catalog.alarms.rows import AlarmRow
from services.alarms.composites import follow_rule, follow_suppressor, in_order


class CompositeEvaluator(Reconciler):
    """The reconciler for composite alarms. Any change of an alarm wakes it."""

    name = "composite alarms"

    def __init__(self, context: AlarmContext) -> None:
        self.schedule = context.new_schedule()
        self._context = context
        self._alarms = context.catalog.view.rows(AlarmRow)
        context.catalog.watch(AlarmRow, self.schedule.wake)

    @property
    def has_work(self) -> bool:
        """Whether there is an alarm."""
        return bool(self._alarms)

    async def reconcile(self) -> None:
        """Update states, then suppressions. States come first because a suppressor may be composite too."""
        context, alarms = self._context, self._alarms
        steps = [(follow_rule, name) for name in in_order(alarms)]
        steps += [(follow_suppressor, n) for n, each in alarms.items() if each.is_composite]
        for follow, name in steps:
            alarm = alarms.get(name)
            if alarm is None or not alarm.is_composite:
                continue
            if not await context.write(follow(alarm, alarms, context.account, context.now_ms())):
                self.schedule.run_again()
            if alarm.suppression is not None and alarm.suppression.until_ms:
                self.schedule.run_at(alarm.suppression.until_ms / 1000)
