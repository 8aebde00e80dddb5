"""Writes the changes of the partitions led here to the object store, and base copies of their items.

Lives here: the consumer of the change feed (`archiver.py`, read it first), base copies, and what segments say of
other regions (`origins.py`). Never here: formats and
reading (`runtime/archive/`), which times a table offers (`admin/control/backups/`).
"""
