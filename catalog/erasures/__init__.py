"""Erasures: the records of what `quorate erase` has erased, which outlive the items and their table.

Read `rows.py` first, then `sharing.py`: what a table's row has of them, for its partitions and its other regions.
`set_backs.py` has the rules for a region that is restored from an older copy.
`relatives.py` finds the table that a request names, and the tables that have history in common with it.
`coverage.py` says which of those can still bring erased items back.
`strong_tables.py` has what the clusters of a table that is or was strong tell one another.
`counts.py` has what an erasure would take, and the rules that refuse a key or a prefix.
`hot_keys.py` keeps erased keys out of the views of metrics.
"""
