"""Triggers: Lambda's functions and event source mappings, and the streaming destinations of tables. Pure.

rows.py          what the catalog stores; read it first
requests.py      decodes the requests of Lambda's API
functions.py     the rules and descriptions of functions
mappings.py      those of event source mappings
destinations.py  those of Kinesis streams and Kafka topics
filters.py       the pattern language of FilterCriteria
errors.py        Lambda's errors
"""
