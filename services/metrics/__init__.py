"""Metrics as CloudWatch has them, and the keys that contribute most.

Lives here: pure values and their merging. Never here: who counts, where history is kept, or CloudWatch's API.

    series.py         what names a metric, and the names that the cluster counts under
    summaries.py      all values of a minute in a few numbers
    heavy_hitters.py  the largest contributors among any number of keys

Read `series.py` first.
"""
