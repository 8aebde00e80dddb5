"""What an erasure means for the backup store.

    records.py      keeps the records in both the catalog and the store
    ancestry.py     gives ancestors to the tables that 1.0.0rc2 has restored
    clean_plans.py  keeps a new backup from pinning objects with erased items
    holders.py      lists what still holds erased items, and until when

`runtime/archive/erasures.py` has the filter, which `../cuts.py` applies. Read that first.
"""
