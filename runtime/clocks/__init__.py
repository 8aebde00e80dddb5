"""The cluster's time: the median of the zones' wall clocks, which every process uses in place of its own.

Read `cluster_clock.py` first. `median.py` has the arithmetic. `deletion_pause.py` says when nothing may be deleted
by that time. Leases and timeouts use monotonic clocks, and are never here.
`jump_limit.py` says which jumps are refused, and `long_gaps.py` which starts prolong the pause.
"""
