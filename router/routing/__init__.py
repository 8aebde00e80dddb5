"""What a router keeps in memory about tables and partitions. All of it can be lost and learnt again.

Read `partition_map.py` first: it says which partition owns a key, and in which of the `clusters.py`
(`locations.py`). `token_partitions.py` does that for the tokens of transactions.
"""
