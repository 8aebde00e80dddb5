"""The format of archives in the object store, and how a table's items at one moment are read from them.

Changes are written by `storagenode/workers/archive/`; `admin/control/backups/` tracks and restores them. Read
`formats.py` first, then `plans.py`. `versions.py` reads the history of one item, and `rounds.py` asks
partitions for the present moment. `identity.py` says which store is the cluster's, and `dating.py` what a rewind
of a global table may undo. `attribute_changes.py` serves the rewind of one attribute.
`overlay.py` orders changes by key, in the encrypted file of `sorted_runs.py`.
`erasure_records.py` has the records of erasures, `erasure_bundles.py` caches them,
and `erasures.py` leaves their items out of the past.
docs/decisions/0016 explains why a moment is consistent.
"""
