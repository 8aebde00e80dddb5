"""How operations reach a table.

`lookup.py` is the only way from a name or an ARN to a table. `management.py` changes and describes a table's row,
`other_regions.py` asks the regions that hold its replicas, and `stretch_rows.py` reads and changes what the regions
of a strong table share.
"""
