"""Carries out erasures in the live tables, and reports on them. Readers of the past are in `backups/`.

eraser.py       the reconciler, and the steps of an erasure: read it first
sweeps.py       asks a table's leaders, page by page
disks.py        has the storage nodes rewrite their files, once for many erasures
service.py      the calls of `quorate erase`
homes.py        finds the cluster that has a table's items
strong_tables.py  passes records between the regions and the stretch cluster
counting.py     counts the items under some keys, before an erasure and for its report
holders.py      what still has erased items, beside the backup store
state_tables.py  finds erased keys in the progress of commands
composition.py  assembles them
"""
