"""Tables as the control plane knows them, and what requests may do to them.

Lives here: a table's description, the checks of CreateTable, UpdateTable and their like. Never here: items
and their keys, jobs (`catalog.jobs`). Read `table_descriptions.py` first, then `table_requests.py`.
"""
