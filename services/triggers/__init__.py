"""Triggers: Lambda's functions and event source mappings, and the streaming destinations of tables. Pure.

The rows are in `catalog.triggers`; read them first.

requests.py       decodes the requests of Lambda's API
functions.py      the rules and descriptions of functions
versions.py       those of their versions and aliases
layers.py         those of layers
zip_users.py      which of them need which zip files
mappings.py       those of event source mappings
destinations.py   those of Kinesis streams and Kafka topics
filters.py        the pattern language of FilterCriteria
filter_checks.py  the patterns that AWS refuses
errors.py         Lambda's errors
"""
