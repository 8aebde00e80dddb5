"""Background work for the partitions that a node leads, one package for each feature.

Workers keep `global_indexes/`, `streams/`, the `archive/` and other `regions/` up to date, delete expired items
(`expiry/`) and erased ones (`erasures/`), end `abandoned_transactions/`, and serve `conversions/` of strong tables.
They change a partition only through its log; `local_link.py` takes the answers.
"""
