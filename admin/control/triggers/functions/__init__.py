"""Calls functions. Read `functions.py` first; `bootstrap.py` and `bootstrap.mjs` run in their own processes."""
