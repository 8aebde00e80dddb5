"""A table with plain keys is converted while clients work. Read `stage.py` first."""
