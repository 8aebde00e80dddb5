"""A partition's part in the copy of a live table into another cluster, when the table becomes strong or regional.

An admin does the copying. `reports.py` tells it where partitions stand, and keeps the changes that it still needs.
`tokens.py` lists the tokens of transactions for it.
"""
