"""Whole clusters: every process of one is real but for its clock, disk and network.

Read first: `world.py`, then `workload.py`. What goes wrong is in `faults.py`, `disk.py`, `network.py`, `splits.py`,
`drains.py` and `passing_errors.py`; what clients do in `clients.py`, `changes.py`, `transactions.py` and
`streams.py`; what must hold in `checks.py` and the others. `mutations/` has planted bugs, and `scenes/` the
directed scenes that show them.
"""
