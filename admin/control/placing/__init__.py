"""The rules for where replicas and leaderships belong. Pure: nothing here runs jobs or calls nodes.

`tables`, `moves` and `splits` share them: which nodes hold partitions together, which get new replicas, which lead,
which are being drained, which disks are lost or lack space, where votes may lie, and which partitions are being
split. Read `copysets.py` first, then `placement.py`.
"""
