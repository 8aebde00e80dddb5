"""Query and Scan: first a plan, then the page that the plan describes.

`query_plans.py` and `scan_plans.py` make a `PagePlan` of a table and a checked request; they are pure.
`item_pages.py` reads what a plan says, and `page_answers.py` joins the steps and replies. `converted_order.py`
refuses positions from before a key conversion.

Never here: PartiQL (see `statements/`), an operation's checks that need no table. Read `page_plans.py` first.
"""
