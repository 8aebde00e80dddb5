"""`quorate copy`: tables and incremental exports into any endpoint of DynamoDB's API, as a client of it.

Read `parser.py`, then `tables.py`, which also marks a staging table (`cli/client/staging.py`).
`reshaping.py` filters, transforms and replaces, and `left_out.py` brings over
the items that an index leaves out. `increments.py` applies exports, `applied.py` notes which, and
`projections.py` judges whether they have whole items. `protections.py` gives a target the source's settings, whose
kinds are in `settings.py`. `following/` keeps a copy current by the source's
stream, `comparing/` is `quorate compare`, and `switching/` is `quorate switch`.
"""
