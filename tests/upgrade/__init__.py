"""Compatibility with an earlier commit: all that it offered is still there, and its clusters upgrade under load.

`__main__.py` is `make upgrade`; it takes the old code from `releases.py` and its clients from `load.py`.
`rows/` has catalog rows as earlier releases stored them.
`regions.py` runs regions of two releases, and `stored_regions.py` keeps what two regions have stored in `stored/`.
`offers.py` records what a commit offers in `offered/`, and `test_offers.py` compares today's code with that.
"""
