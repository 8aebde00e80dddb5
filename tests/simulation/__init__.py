"""The real product in one process, under a seed: disks, networks and clocks are simulated, nothing else is.

    raft/        the replication layer alone, and a scenario for each of its rules
    groups/      storage nodes and their shared groups, and recoveries from the loss of a majority
    clusters/    whole clusters: storage nodes, routers, control plane and clients
    scaling/     clusters of twelve storage nodes, of which some join and leave
    engine/      the exception: one engine on LevelDB and real files, in processes that are killed
    blobs/       an engine with blob files, and whole clusters on them
    encryption/  clusters whose keys change
    triggers/    functions and streams that must get every change in order
    shards/      readers of a stream that find shards by their lineage
    vectors/     vector indexes under splits and moves
    overload/    more requests than a cluster can serve, on machines where work takes time
    healing/     copies, backups, backfills and scrubs that outlast several faults
    regions/     three clusters that replicate to one another
    strong/      three regions and the stretch cluster of their strong tables
    archives/    a table that is archived and restored under faults
    erasures/    erasures among writes, restores and regions that are away
    operator/    all features at once, under an operator who rotates keys, loses disks and restores
    mixed/       transactions and global tables under events that the seed draws
    history/     what clients asked and were told, from which checkers learn the right answers
    campaigns/   new seeds of all simulators, with proof that each fault and rare branch was reached
    scenes/      directed scenarios on simulated clusters

`python -m tests.simulation` runs the simulators that `simulators.py` lists. Those of whole clusters are presets of
`parts.py`. `planted.py` shows that they find planted bugs. docs/testing/simulation.md says what goes wrong in
these worlds, and what must hold all the same.
"""
