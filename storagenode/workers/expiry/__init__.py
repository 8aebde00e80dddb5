"""Time to live: deleting what has expired in the partitions that a node leads.

Lives here: the rounds that find expired items and delete them, and that prepare a partition whose items were there
before. Never here: what counts as a time of expiry (`datamodel.items.time_to_live`), how it is noted beside a
change (`feed.recording`). Read `expirer.py`; for global tables, `other_regions.py` and `turns.py`.
"""
