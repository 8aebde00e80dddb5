"""Throughput limits of tables, their burst capacity, and how routers share them.

Lives here: the limits of a table, an index or a partition, the counters that say whether capacity is left, how
routers share one table's throughput, and the errors of throttled requests. Never here: what a request costs
(`router.admission.capacity`), messages, timers. Read `allowances.py` first, then `meters.py` and `ledger.py`.
"""
