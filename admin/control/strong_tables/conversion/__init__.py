"""The jobs of a region's admin that make a table with items strong, and regional again.

docs/decisions/0070-conversions-copy-then-fence.md has the reasons. Read `handover.py` first.

entering.py     the job that makes a table strong
leaving.py      the job that makes it regional again
handover.py     what both do between their beginning and their commit point: copy, fence, drain
together.py     lets the conversions that are under way together share one fence
copier.py       copies items, changes and tokens in rounds
progress.py     how far a copy is, as its job stores it
sides.py        the requests to one cluster's partitions of the table
successors.py   ends the table's stream, and begins its successor
retiring.py     closes the partitions that a strong table has left behind
composition.py  puts them together
"""
