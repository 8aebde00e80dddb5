"""PartiQL statements on the cluster: writes and reads of one item, and SELECTs page by page.

Never here: syntax (`datamodel/partiql/`). Read `statements.py` first, then `select_plans.py` and
`statement_pages.py`. `next_tokens.py` says where a SELECT goes on.
"""
