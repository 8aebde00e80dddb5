"""DynamoDB as dictionaries of items, without partitions, pages, limits on throughput or text to parse.

Read `steps.py` first, then `database.py`. The rules are those recorded in docs/sources/.
"""
