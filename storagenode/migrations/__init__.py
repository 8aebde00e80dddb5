"""Brings what earlier releases have left in a data directory into today's form, before the node serves.

Never here: replicated state, which one node may not rewrite. No record says which steps have run. Each looks for
its old form at every start, and can be killed anywhere and run again.

Read `steps.py` first, for their order. They are `m1_identity_checksum.py`, `m2_data_format.py`,
`m3_plain_restart_notes.py`, `m4_copy_notes.py` and `m5_staging_files.py`.
"""
