"""The acting admin's work for archives, backups and restores of tables.

It tracks how far archives are, runs the jobs that back up and restore tables, and deletes objects that nothing
needs any more. `exports/`, `imports/` and `bulk_puts/` have the jobs that use clients' buckets, and `past/`
the calls that read a table's past. `strong_tables/` has a region's part in backups of the stretch cluster.
`erasures/` keeps erased items out of what is read and of new backups.
`loads.py` writes a job's items, several `key_ranges.py` at once. The formats are in `runtime/archive/`.
`reading_pace.py` has reading give way to clients.
`shared_bases.py` lets scheduled backups of an unchanged table share their objects.
Read `reconciler.py` first, then `cuts.py`.
"""
