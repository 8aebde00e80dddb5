"""What only the rows, jobs and regions of releases up to 0.17.6 need. These know a replica by its region's name.

`adoption.py` reads their rows as members, and `departures.py` has their orders to copy. `restores.py` keeps a copy
from that time from bringing deleted items back. Routers, admins and storage nodes have a module of this name.
"""
