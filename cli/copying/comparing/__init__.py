"""`quorate compare`: whether two tables on any two endpoints hold the same items, while both are written.

`parser.py` has the flags, and `running.py` compares the tables that they name. Read `comparison.py` first. It scans
both tables once (`reading.py`), or segments of them (`sampling.py`), reduces each item to a digest
(`canonical.py`), and pairs the digests by key in bounded memory (`digests.py`). `suspects.py` reads keys that did
not match again until the lag has passed (`lags.py`), and `judging.py` decides about them. `repairing.py` repairs
the target, if `replicators.py` finds that safe. `results.py` says what was found.
"""
