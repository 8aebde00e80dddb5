"""A region's part in the backups of strong tables, which the stretch cluster makes and keeps.

`periods.py` tells that cluster how long to keep each table's past. `staging.py` brings restored items from there
into the region. `last_backups.py` finds what is left of a table that it has lost.
Read `catalog.strong_tables.archives` first.
"""
