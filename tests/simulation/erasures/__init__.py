"""Erasures among writes, restores, copies, deleted tables and regions that are away, as clients see them.

Never here: an erasure's steps under concurrent updates and kills, which `regions/test_erasures.py` covers.
Read first: `history.py`, then `stage.py` and `play.py`.
"""
