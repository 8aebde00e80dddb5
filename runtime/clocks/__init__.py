"""The cluster's time: the median of the zones' wall clocks, which every process uses in place of its own.

Read `cluster_clock.py` first. `median.py` has the arithmetic. Leases and timeouts use monotonic clocks, and are
never here.
"""
