"""Replication to other regions: what the leaders of a table's partitions send, and when they forget tombstones.

A repair pulls what sending has not brought. `puller.py` makes passes of `steps.py`, and `source.py` answers them
in the other region. Both read with `entries.py`, within the limits of `pace.py`.
`window.py` bounds the bytes under way, and `arrivals.py` tells how long unsent changes have waited.

Never here: what is done with versions that come from elsewhere (`replicas.leading.versions`, `replicas.versions`).
Read first: `batches.py`, then `sender.py`.
"""
