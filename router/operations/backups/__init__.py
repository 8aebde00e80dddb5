"""Operations on backups and on recovery to a point in time, one file each.

The subpackages `exports/`, `imports/` and `bulk_puts/` have the operations on those. Never here: the rules of the
requests (`catalog.backups`), the jobs that do the work (`admin.control.backups`). Read `create_backup.py`
first. `holders.py` finds the cluster that has a table's past.
"""
