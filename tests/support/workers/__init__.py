"""Plugins for pytest's workers: `scheduling.py` deals out the tests, and `times.py` sums their time."""
