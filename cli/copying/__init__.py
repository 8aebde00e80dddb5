"""`quorate copy`: tables and incremental exports into any endpoint of DynamoDB's API, as a client of it.

It uses nothing that only Quorate serves. Read `parser.py`, then `tables.py`; `increments.py` applies exports, and
`projections.py` judges whether they have whole items. `following/` keeps a copy current by the source's stream,
`comparing/` is `quorate compare`, and `switching/` is `quorate switch`.
"""
