"""The rules of strong tables, as pure functions. `datamodel.catalog.stretch` explains their rows: read it first.

regions.py     the setting that makes a cluster a stretch cluster, and names its regions
settings.py    makes a stretch row or a replica row, and copies the settings that all regions share
"""
