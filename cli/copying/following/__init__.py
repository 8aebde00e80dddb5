"""`quorate copy --follow`: loads a table, then applies its stream to the copy until the switch.

What does so for one table is a *replicator*. Flags, messages and the manual call it a follower, which in the code
is Raft's word.

Read `replicator.py` first, then `reader.py` and `lineage.py`.

    running.py          the command: several replicators, signals, exit codes
    starting.py         the wait for sides that are down at the start
    display.py          progress in words
    metrics.py          progress for Prometheus
    replicator.py       one table's phases and threads
    inspecting.py       the checks before the first write, and while it runs
    plans.py            the scan's pace, and what a run will read and cost (pure)
    scanning.py         the load by a paced scan
    export_loading.py   the load from exports
    reader.py           the stream in rounds; gaps; the drain
    lineage.py          which shards may be read, and how far each is (pure)
    polling.py          when a shard is read next, and what empty pages prove (pure)
    stream.py           the calls to DynamoDB Streams
    changes.py          records, and the writes that they come to (pure)
    applying.py         writes to the target under the lease
    skipped.py          the keys of refused items that it has gone past
    unanswered.py       the keys of writes that may still arrive late
    watching.py         what lets a watch for other writers hold those writes back
    lease.py            what keeps a second replicator out
    options.py          what the user can ask, and the intervals
    failures.py         the reasons for which a replicator stops
"""
