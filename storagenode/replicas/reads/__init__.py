"""The reading half of a replica: items, pages of Query and Scan, and reads for transactions.

Lives here: when a read may be answered, and how its answer is made without holding up the node. Never here: what
changes a partition (`leading`). Read `reading.py` first. `vectors/` answers searches in vector indexes.
`scans.py` runs pages, and shares their time between tables with `fair_queue.py`. `waiting.py` keeps the reads that
cannot be answered yet.
"""
