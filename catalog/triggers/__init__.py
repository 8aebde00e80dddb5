"""The rows of functions and triggers. `services.triggers` has the API that changes them.

rows.py          functions, event source mappings and streaming destinations; read it first
version_rows.py  versions, aliases and layers
"""
