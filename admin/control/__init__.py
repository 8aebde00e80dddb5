"""The control plane: decides where partitions live and carries it out, in the admin process that holds the lease.

The modules here hold the lease, run jobs and reconcilers, and collect nodes' reports. `upgrading.py` raises the
cluster version. The subpackages do the other work:

    tables/            creates, changes and deletes tables and indexes
    splits/            splits partitions
    moves/             moves and repairs replicas
    placing/           the placement rules that those three share
    scrubs/            compares replicas, and indexes with their tables
    regions/           other regions and global tables
    strong_tables/     global tables with strong consistency
    key_conversion/    gives a replica the keys of its global table
    conversions/       the copy of a serving table, which those two share
    erasures/          deletes what `quorate erase` has recorded, and reports on it
    scaling/           auto scaling
    quotas/            `quorate quota`, and the bytes of prefixes
    alarms/            CloudWatch alarms
    backups/           archives, backups, restores, exports and imports of tables
    cluster_backups/   backups and restores of the whole cluster
    store_identity/    tells the backup store from any other
    access/            the root key, key rotation, and checks of the admin's callers
    encryption/        the keys of disks, tables and backups
    recovery/          repairs what depends on a table after `quorate recover`
    status/            the answers to `quorate status` and `quorate top`
    diagnosis/         the answers to `quorate doctor`
    console/           the answers to the console
    monitoring/        the cluster's gauges, the size of its history, and the answer to `quorate advise`

The command line is in `cli/`. Read `admin/composition.py` first, then `features.py`, `jobs.py` and
`reconcilers.py`.
"""
