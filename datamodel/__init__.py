"""What a DynamoDB value, key, item, expression, table and failure *are*.

Lives here: pure values and functions of their arguments. Never here: I/O, clocks, randomness, sockets, threads.

    items/                   values, keys, items, and the bytes they are stored as
    expressions/, partiql/   conditions, updates, projections, statements
    api/                     operations, the shape of requests, the service's error texts for wrong ones
    protocols/               AWS's wire protocols: JSON, the query protocol, CBOR
    signatures/              AWS Signature Version 4: checking and signing
    policies/                IAM's policy language: who may do what
    files/                   files of items, as exports write and imports read them
    errors.py, limits.py     every failure and every limit, once
    copy_marks.py            the tag that says of which table a staging table is a copy
    listings.py              how the listings of all services are cut into pages
    stored_times.py          waiting periods that a wrong clock may have begun
    formatting.py            times, durations and sizes as text
    plurals.py               a number with its noun, for messages
    wording.py               lists of names and times, for messages
    compression.py           zstd, on every Python

Read `items/items.py` first, then `items/key_encoding.py`.
What a cluster keeps about itself is in `catalog/`, and the other AWS services are in `services/`.
"""
