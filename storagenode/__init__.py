"""The storage node: hosts replicas of partition groups and applies the log.

Lives here: the node's shell around raft, its data directory and its process. Never here: HTTP or client-facing
rules. Read `replicas/replica.py` first, then `engines/engine.py`, `node.py` and `composition.py`.

    assembly/       the parts that a node is put together from
    attention/      which replicas periodic work has to visit
    encryption/     the keys of a disk, and the engine that encrypts with them
    engines/        ordered key-value stores
    feed/           a partition's change feed
    groups/         which Raft group replicates a partition
    health/         whether the node makes progress, and whether it should lead
    joining/        founding, joining and leaving a cluster
    migrations/     bringing an old data directory into today's form
    monitoring/     metrics and spans
    network/        links that the node opens
    new_identity/   the command `quorate new-identity`
    repair/         scrubbing and healing of damaged replicas
    replicas/       the state machine, reads and writes of one partition
    serving/        handlers of requests and of gRPC calls
    snapshots/      copies of a replica, and their transfer
    throughput/     a partition's limits, and shares of a table's throughput
    transactions/   a partition's transaction state
    workers/        background work: indexes, streams, expiry, regions, archives, abandoned transactions
"""
