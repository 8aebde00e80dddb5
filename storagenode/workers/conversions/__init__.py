"""A node's part in the copy of a live table: when it becomes strong or regional, or its keys are converted.

An admin does the copying. `reports.py` tells it where partitions stand, and keeps the changes that it still needs.
`tokens.py` lists the tokens of transactions for it. After a key conversion, `erasure.py` removes the old keys.
"""
