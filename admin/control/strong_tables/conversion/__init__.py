"""The jobs of a region's admin that make a table with items strong, and regional again.

Both copy the table with `admin.control.conversions`. Read `entering.py` first.

entering.py     the job that makes a table strong
leaving.py      the job that makes it regional again
retiring.py     closes the partitions that a strong table has left behind
composition.py  puts them together
"""
