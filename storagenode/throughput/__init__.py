"""A storage node's part in limits: what one partition may serve, and who shares the throughput of tables.

Lives here: refusing requests before a replica looks at them, and the ledger of the node that leads the catalog.
Never here: the rules (`catalog.throughput`), what a replica serves (`storagenode.replicas.load` counts
that). Read `partition_limits.py` first. `disk_reserve.py` refuses writes when disks are full.
"""
