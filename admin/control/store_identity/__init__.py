"""Gives the backup store an identity, and keeps the admin from using another store.

Read `keeper.py` first. `replacing.py` answers `quorate replace-store`. The formats are in
`runtime/archive/identity.py`.
"""
