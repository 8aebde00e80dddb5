"""Delivers one trigger's changes to its target, in order for each item, at least once.

A change goes from its partition's feed to a `Reader`, which puts it into a `Lane`. The lane forms batches, and
hands each to the trigger's `Sender`, which calls the `Target`. The `Delivery` stores how far each reader is.

    target.py     what a function, a Kinesis stream or a Kafka topic must offer; read it first
    delivery.py   starts a reader for each partition, and stores their checkpoints
    reader.py     reads one partition, and waits for its parent after a split
    lane.py       forms batches, retries them and gives them up
    balance.py    counts the changes that wait, and those that were dropped unread
    sender.py     lets calls through only while this admin holds its lease
    sources.py    finds the cluster that has a trigger's changes
    feeds.py      the requests to storage nodes
    order.py      finds a partition's parent and its next shard after `quorate recover`
    errors.py     the errors that get special treatment
"""
