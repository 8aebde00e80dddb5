"""Other regions: their addresses, their replication lag, and whether they have the same items.

This package keeps the setting that lists the regions, and serves `quorate regions`. A table's replicas are managed
by `admin.control.tables.region_jobs`, and items are sent by `storagenode.workers.regions`. Read `known.py` first;
for heartbeats `watcher.py`, and for what brings a repair forward `requests.py`. `horizon.py` decides when deletions
may be forgotten.
`verdicts.py` decides what may be said of a replica, from the proofs that `survey.py` gathers, and `watermarks.py`
what its archive may note.
"""
