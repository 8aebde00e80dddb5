"""`quorate recover`: makes what is left the truth, after a majority of a partition's disks is lost for good.

Lives here: the command, which calls storage nodes directly because no admin works without the catalog. Never here:
what follows in the running cluster (`admin.control.recovery.jobs`). Read `plan.py` first, then
`procedure.py`. `key_conversions.py` finds the tables that have other partitions than a lost catalog says.
"""
