"""What `quorate status` and `quorate top` show: the state of the cluster, its long work and busiest partitions.

Read `health.py` first: it has the verdict on health, also for `quorate doctor` and the console.
"""
