"""An admin's part in strong tables. `datamodel.catalog.stretch` explains their rows: read it first.

founding.py    in the stretch cluster: stores its regions
conversion/    in a region: the jobs that make a table strong, and regional again
"""
