"""Backups of a whole cluster, and the operator's restores: their rows, and what comes back besides items. Pure.

Never here: the store and the jobs (`admin/control/cluster_backups/`). Read `rows.py` first, then `settings.py`.
`strong_tables.py` has what differs for those, and `schedule.py` says when backups are made and expire.
"""
