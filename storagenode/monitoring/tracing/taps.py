"""The transport, log and sink that Raft's host gets: the node's own, or wrappers that watch traced writes."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from raft.group import ApplySink, LogCipher, LogStorage, Transport
from runtime.process.platform import Platform
from storagenode.network.peers import Peers
from storagenode.replicas.replica import Replica
from storagenode.serving.requests import Requests


class Taps(NamedTuple):
    """Raft's three outputs.

    Attributes:
        transport: The output to other nodes.
        log: The output to the disk.
        sink: The output to the engine.
        cipher: What the output to the disk passes first.
        connect: Takes the node's replicas by group and the handler of its links, once these exist.
    """

    transport: Transport
    log: LogStorage
    sink: ApplySink
    cipher: LogCipher
    connect: Callable[[Mapping[Any, Replica], Requests], None]


def taps_of(
    platform: Platform, peers: Peers, log: LogStorage, sink: ApplySink, cipher: LogCipher
) -> Taps:
    """Return Raft's outputs: wrapped if the platform has a tracer, else unchanged."""
    if platform.tracer is None:
        return Taps(peers, log, sink, cipher, lambda replicas, requests: None)
    from storagenode.monitoring.tracing.node_spans import NodeSpans, WatchedCipher

    spans = NodeSpans(platform.tracer, platform.now, peers, log, sink)
    return Taps(spans, spans, spans, WatchedCipher(cipher, spans), spans.connect)
