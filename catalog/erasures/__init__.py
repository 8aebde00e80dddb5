"""Erasures: the records of what `quorate erase` has erased, which outlive the items and their table.

Read first: `rows.py`.
"""
