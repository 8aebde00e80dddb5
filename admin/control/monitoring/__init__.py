"""What the control plane adds to the cluster's history, and how it keeps that history small.

`runtime.history` stores the history, and routers record their own counts.

    composition.py   the feature, which runs the next three as reconcilers
    gauges.py        settings and sizes of tables, and the load of nodes, as metrics
    history_size.py  removes the oldest history when there is too much
    limits.py        warns of cluster-wide limits that are nearly reached
    advice/          the answer to `quorate advise`, which reads the history
    usage/           the daily sums of provisioned units and bytes, and the answer to `quorate usage`
"""
