"""The rules of strong tables, as pure functions. `catalog.stretch` explains their rows: read it first.

membership.py  what a region writes so that its replica row and a stretch row agree
replacing.py   what becomes of a table when one of its regions is replaced
troubles.py    what an operator is told is wrong
regions.py     the setting that makes a cluster a stretch cluster, and names its regions
member_updates.py  UpdateTable that makes a table strong, or ends it
refusals.py    what a strong table refuses
descriptions.py  how DescribeTable shows it
settings.py    makes a stretch row or a replica row, and copies the settings that all regions share
streams.py     each region's stream, and its successor in a conversion
versions.py    which catalog is right about what a region has asked for, if one has gone back
recordings.py  those versions for streams and destinations
adoption.py    the streams and destinations that a region takes over if it has gone back
archives.py    backups and point-in-time recovery
conversions.py  the rows at each stage of making a table strong, or regional again
set_back.py    tells that a catalog has gone back behind a conversion
quarantine.py  what a table waits for after a recovery or a restore
"""
