"""The jobs that create, change and delete tables, their indexes and their streams.

Beside the jobs are the reconciler of streams that outlive their tables,
and helpers: which table a partition belongs to (`partition_owners`), when it may be closed (`endings`),
how far indexes are filled (`backfills`), and which keys have a table's load (`key_shares`, `heat_frames`).
`region_jobs` advances replicas of global tables, and `exchanges` asks their other members. `migrations` brings
the catalog's old rows into today's form.
`admin.control.jobs` runs the jobs, and `admin.control.placing` places replicas. Read `table_jobs.py` first, then
`index_jobs.py`.
"""
