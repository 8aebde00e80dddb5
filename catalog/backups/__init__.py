"""Archives, backups and restores: their rows, and the rules of their requests. Pure. Read `rows.py` first."""
