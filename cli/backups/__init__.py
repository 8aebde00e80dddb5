"""`quorate backup`, `quorate restore` and `quorate backups`: their flags, and what they print.

The work is done in `admin/control/cluster_backups/`. Read `parser.py` first. `past.py` is how other commands read
a table's past.
"""
