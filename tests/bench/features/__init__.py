"""What each feature costs in CPU: `python -m tests.bench features`.

__main__.py       the method and the flags; read it first
rows.py           the table of all rows
calls.py          the work of rows that are requests, written once for Quorate and PostgreSQL
jobs.py           the work of rows that are jobs or commands
floors.py         the same work in a library alone
items.py          the shapes of items, and what each table must hold
store.py          what `calls` needs of a system
on_quorate.py     a cluster, and DynamoDB's requests and PartiQL's
transports.py     HTTP, gRPC and DAX
libraries.py      boto3 and the Python client
on_postgresql.py  the same items as `jsonb`
meters.py         CPU in turns, and ratios with their errors
"""
