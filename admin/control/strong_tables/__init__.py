"""An admin's part in strong tables. `datamodel.catalog.stretch` explains their rows: read it first.

founding.py    in the stretch cluster: stores its regions
members.py     in a region: keeps its replica rows in step with the stretch cluster
conversion/    in a region: the jobs that make a table strong, and regional again
"""
