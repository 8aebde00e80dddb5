"""Gives a replica the keys of its global table, while it serves.

That is needed by a table that joins by CreateGlobalTable, and by one whose plain keys a region of 1.0.0rc2 has
converted. docs/decisions/0023 has the reasons, and `catalog.tables.key_conversions` the rows. Read `jobs.py` first.

regions.py      begins the conversion of a replica, and tells the other regions of its end
requests.py     the writes that begin a conversion, and those that give it up
jobs.py         the job, which copies the table with `admin.control.conversions`
commit.py       the write in which the copy takes the table's place
disks.py        asks the storage nodes for room, and has them erase the old partitions
old_scans.py    the call of `quorate encryption allow-scans`
composition.py  puts them together
"""
