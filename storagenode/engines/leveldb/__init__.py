"""The engine on LevelDB, and what is known of LevelDB's own files.

engine.py                  the store; read it first
cursors.py, seeking.py     cursors, and how they get past dead records
creation.py, opening.py    making a store, and opening one after a crash
log_files.py               LevelDB's log and manifest, read byte by byte
table_listing.py           LevelDB's list of its tables
garbage.py                 finds the ranges that deleted records fill
erasure.py                 takes deleted keys out of the manifest
removal.py                 frees the space of deleted files in the background
unmapped.py                keeps LevelDB from mapping its tables into memory
probe.py                   asks a child process whether LevelDB aborts on some files
"""
