"""Three storage nodes and their shared groups, without routers and admins: `play.py` is one run.

A seed takes a fraction of what a whole cluster takes, and nearly all its faults meet a partition that is between
two groups, or behind. `mutations.py` has the planted bugs.
"""
