"""The quotas that an operator sets, for the cluster and for prefixes of table names.

    rows.py    the catalog's row with all quotas, and what it allows a table
    checks.py  what tables use of them, and the refusals of requests for more

`runtime/cluster/quotas.py` makes a check hold against concurrent requests.
`admin/control/quotas/` measures bytes.
"""
