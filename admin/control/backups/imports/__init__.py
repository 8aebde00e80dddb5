"""The job that fills a new table from the objects of a bucket. Read `jobs.py` first.

Files are read by `datamodel.files` and `../sources.py`, `../sorting.py` orders their items, and `../loads.py`
writes them to partitions.
"""
