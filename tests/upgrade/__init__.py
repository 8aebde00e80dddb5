"""Stored data of every release opens. All that they offered is there, and the previous one upgrades under load.

`__main__.py` is `make upgrade`, and `tls.py` is `make tls`. They take the old code from `releases.py`, their
clients from `load.py`, and replace processes by `rolling.py`. `regions.py` runs regions of two releases.
`samples.py` keeps in `stored/` what old code has stored, and opens it at its time (`hook/`).
`stored_regions.py` makes the samples of two regions. `rows/` has catalog rows as earlier releases stored them.
`offers.py` records what a commit offers in `offered/`, and `test_offers.py` compares today's code with that.
"""
