"""Where replicas and leaderships belong: decisions from what is measured, and nothing done about them. Pure.

Lives here: what `tables`, `moves` and `splits` all need to know: which nodes get new replicas, which lead, which
are being drained, which disks are lost, which partitions are being split. Never here: running jobs or calling
nodes. Read `placement.py` first.
"""
