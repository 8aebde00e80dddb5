"""A node and its cluster: the first start, registering, watching the catalog, leaving in good order.

Lives here: what a node does about itself. Never here: what it does for clients. Read `bootstrap.py` first, then
`joining.py`. `twins.py` and `rollbacks.py` keep copies and earlier states of a disk out of the cluster.
`seen_time.py` keeps the cluster's time from one start to the next.
"""
