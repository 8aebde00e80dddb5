"""The reconcilers for alarms, which run in the acting admin.

They evaluate metric alarms (`metric_evaluator`) and composite ones (`composite_evaluator`), carry out actions
(`action_sender`, with `sending` and `policies`) and move items into the history (`history_writer`). The rules are
in `services.alarms`. Read `composition.py` first.

Every write is conditional, so nothing here depends on the lease: two admins may act at once.
"""
