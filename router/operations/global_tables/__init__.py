"""Operations on global tables, one file each, of both of their versions.

Lives here: what changes replicas, ties tables together, and auto scaling of all replicas. Never here: what comes
from other regions (`router.regions`), what a request may ask (`catalog.global_tables`). Read
`replicas.py` first.
"""
