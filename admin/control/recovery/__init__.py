"""The part of `quorate recover` that runs in the cluster, after the command has restarted the lost groups.

    jobs.py           repairs the archives, indexes and other regions of each table that has lost writes
    strong_tables.py  settles which cluster has a table's items, if a catalog has gone back behind its conversion
    quarantine.py     lets recovered and restored tables serve again, once the other clusters have confirmed them

The command itself is in `cli/recovery/`.
"""
