"""Directed scenarios for the rules in `rules.py`. They play on the `Stage` of `directed.py`."""
