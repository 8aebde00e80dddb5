"""Strong tables on real processes, in three regions that are far apart: `python -m tests.chaos.stretch --help`.

`installation.py` starts the regions and their stretch cluster. `proxy.py` delays and cuts what passes between them,
and `hook/` makes their processes connect through it. `load.py` has the clients, and `rounds.py` the faults and
conversions that they meet.
"""
