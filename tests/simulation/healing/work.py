"""Counts the work that is done twice: records that a copy sends to a disk that has had them, and repeated reads."""

import sys
from collections import Counter, defaultdict

from storagenode.engines.engine import DATA
from storagenode.snapshots import installing
from tests.simulation.clusters import disk
from tests.simulation.clusters.network import SimChannel
from tests.simulation.healing.writers import TAG
from tests.simulation.parts import Part

READERS = {
    "storagenode.workers.global_indexes": "backfill",
    "storagenode.workers.archive": "backup",
    "storagenode.repair.scrubbing": "scrub",
}
"""The kind of work that a read belongs to, by the package that asks for it."""


def _reader():
    frame = sys._getframe()
    while frame := frame.f_back:
        for package, kind in READERS.items():
            if frame.f_globals["__name__"].startswith(package):
                return kind
    return ""


class Work(Part):
    """Watches the streams of snapshots, and the cursors of the simulated engines.

    Attributes:
        chunks: How many chunks of snapshots each node has received.
        received: How many item records each node has received in them.
        repeats: How many of these its disk had got before, by a copy or from the log.
        senders: The node that has sent each node its last chunk.
        reads: For each kind of work, how often each record was read.
    """

    def __init__(self, cluster, states):
        self._states, self._processes = states, cluster.network.processes
        self.chunks, self.received, self.repeats = Counter(), Counter(), Counter()
        self.senders = {}
        self.reads = defaultdict(Counter)
        self._had = defaultdict(set)  # by the store of a disk
        self._arrived = defaultdict(list)  # by node: the life, time and record of each arrival

    def reset(self):
        """Begin to count for another event."""
        for each in (self.chunks, self.received, self.repeats, self.senders, self.reads):
            each.clear()

    def patches(self):
        stream, step, write = SimChannel.unary_stream, disk._Cursor.__next__, disk.SimEngine.write

        def streaming(channel, path, *, response_deserializer, **rest):
            def receive(data):
                if "Snapshot" in path:
                    self._receive(channel, data)
                return response_deserializer(data)

            return stream(channel, path, response_deserializer=receive, **rest)

        def stepping(cursor):
            key, value = step(cursor)
            if value and key.startswith(DATA) and TAG.search(value):
                if not hasattr(cursor, "reader"):
                    cursor.reader = _reader()
                self.reads[cursor.reader][value] += 1
            return key, value

        def writing(engine, mutations, **how):
            batch = list(mutations)
            self._had[engine._store].update(value for _, value in batch)
            write(engine, batch, **how)

        yield SimChannel, "unary_stream", streaming
        yield disk._Cursor, "__next__", stepping
        yield disk.SimEngine, "write", writing

    def _receive(self, channel, data):
        node = channel._client
        had = self._had[node.machine.store]
        had -= self._lost_unsaved(node)
        self.chunks[node] += 1
        self.senders[node] = self._processes[channel._address.partition(":")[0]]
        for tag in set(TAG.findall(data)):
            for record in (each for each in self._states.records.get(tag, ()) if each in data):
                self.received[node] += 1
                self.repeats[node] += record in had
                had.add(record)
                self._arrived[node].append((node.life, node.world.now, record))

    def _lost_unsaved(self, node):
        """Return, once after each restart, the records that were lost because their copy had yet to save them.

        A copy gathers its first records in memory for `SAVE_S`, and syncs the engine as long after that.
        """
        arrived = self._arrived[node]
        if not arrived or arrived[-1][0] == node.life:
            return set()
        del self._arrived[node]
        since = arrived[-1][1] - 2 * installing.SAVE_S
        kept = {value for _, value in node.machine.engine.raw(DATA, DATA + b"\xff")}
        return {record for _, at, record in arrived if at > since} - kept
