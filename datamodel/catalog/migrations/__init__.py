"""Gives the global tables of releases up to 0.17.6, which know a replica by its region's name, today's form. Pure.

`adoption.py` reads their rows and jobs as members, and `departures.py` their records of regions that were given up.
`restores.py` keeps a copy from that time from bringing deleted items back. `steps.py` compares a row with those of
the other regions, and `admin.control.tables.migrations` runs it all.
"""
