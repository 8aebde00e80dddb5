"""Moves replicas and leaderships between storage nodes.

`choice` decides which healthy replicas move, from the cluster as `holdings` describes it and the copyset that
`destinations` gives each partition. The reconciler in `mover` starts a job (`replica_jobs`) for each move. `repair`
replaces lost replicas with the same job. `balance` moves leaderships, and `drain_orders` records an operator's
drains, as `pausing` does a pause of balancing. `admin.control.placing` chooses the copysets and places a new
table's replicas. Read `mover.py` first.
"""
