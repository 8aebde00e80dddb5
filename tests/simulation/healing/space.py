"""Bounds the space that long work takes: the log on disk and in memory, and what snapshots of the engine pin.

The disk is measured in the simulator's files. The memory is found by following references, as a garbage collector
does, so it does not matter in which structure the product keeps its entries.
"""

import gc
import logging
from types import FunctionType, ModuleType
from weakref import WeakKeyDictionary

from storagenode.engines.snapshot_bounds import POLL_S
from tests.simulation.clusters.disk import LogFiles, SimEngine
from tests.simulation.clusters.processes import SETTINGS
from tests.simulation.clusters.world import SimLoop
from tests.simulation.healing.writers import HOT_BYTES, TAG
from tests.simulation.parts import Part, repeat

LOG_SLACK_BYTES = 150_000
"""What a log may have when it holds nothing: the entries since the last checkpoint, and partly used segments."""
PINNED_SLACK_BYTES = 60_000
"""What the writers add between two looks at a snapshot's bound."""
PINNED_LOOK_S = 1.1 * POLL_S
"""The time between two such looks, on a slow clock. A node that catches up can write any amount in it."""
MEMORY_BYTES_MAX = 120_000
"""The writes of some seconds, for the log's tail, the feed's cache and messages together."""
MEMORY_LOOKS_PER_S = 0.2


def log_bytes(machine):
    """Return the size of the log's files."""
    return sum(len(file.data) for file in machine.log.values()) + sum(
        map(len, machine.held.values())
    )


def _has_large_tail(node):
    """Return whether the last few entries of a group, which are always kept, take more than a segment.

    Only the simulator's segments are that small. Such a tail is rewritten when that frees eight segments, not one.
    """
    journals = node.product.core.host.log.journals.values() if node.is_running else ()
    return any(
        len(each) <= SETTINGS.log_slack_entries and each.log_bytes > SETTINGS.log_segment_bytes
        for each in journals
    )


def versions_in_memory(node):
    """Return the tags of all item versions that a node's process has in buffers."""
    tags, seen, left = set(), set(), [node.product, node.loop]
    is_followed = {str: False, int: False, float: False, SimLoop: True}
    while left:
        each = left.pop()
        if (kind := type(each)) not in is_followed:
            is_shared = isinstance(each, type | ModuleType | logging.Logger)
            is_followed[kind] = not (is_shared or kind.__module__.startswith("tests."))
        if not is_followed[kind] or id(each) in seen:
            continue
        seen.add(id(each))
        if kind in (bytes, bytearray):
            tags.update(TAG.findall(each))
        elif kind is FunctionType:
            left += each.__closure__ or ()
        else:
            left += gc.get_referents(each)
    return tags


class Space(Part):
    """Watches all storage nodes.

    Attributes:
        is_steady: False while a table is filled or restored. That takes no simulated time, so all of it falls
            between two checkpoints.
    """

    def __init__(self, cluster, limits, writers):
        self._world, self._nodes, self._limits = cluster.world, cluster.nodes, limits
        self._writers = writers
        self.is_steady = False
        self._pinned = {}  # by engine: the bytes written since each open snapshot was taken

    def patches(self):
        append, snapshot, write = LogFiles.append, SimEngine.snapshot, SimEngine.write
        beyond_since = WeakKeyDictionary()

        def appending(files, data, *rest):
            held = sum(map(len, files._machine.held.values()))
            # Entries that a copy requires are held even without room, and the last file can be the whole tail.
            self._hold("log-unbounded", held, self._limits.log_bytes + MEMORY_BYTES_MAX)
            # A long tail is rewritten only when that frees four times as much of the segments.
            self._hold("log-unbounded", log_bytes(files._machine) - held, 5 * MEMORY_BYTES_MAX)
            append(files, data, *rest)

        def pinning(engine):
            view, pinned = snapshot(engine), self._pinned.setdefault(engine, {})
            pinned[view], view.close = 0, lambda: pinned.pop(view, None)
            return view

        def writing(engine, mutations, **how):
            batch, pinned = list(mutations), self._pinned.get(engine, {})
            for view in pinned:
                bound, now = self._limits.pinned_bytes, self._world.now
                if now > beyond_since.get(view, now) + PINNED_LOOK_S:
                    self._hold("snapshot-unbounded", pinned[view], bound + PINNED_SLACK_BYTES)
                pinned[view] += sum(len(key) + len(value or b"") for key, value in batch)
                if pinned[view] > bound:
                    beyond_since.setdefault(view, now)
            write(engine, batch, **how)

        yield LogFiles, "append", appending
        yield SimEngine, "snapshot", pinning
        yield SimEngine, "write", writing

    def _hold(self, kind, size_bytes, bound, node=None):
        if self.is_steady and size_bytes > bound:
            name = getattr(node or self._world.process, "name", "")
            self._world.note(kind, f"{name} has {size_bytes} bytes, over {bound}")

    def begin(self):
        world = self._world
        world.after(1.0, setattr, self, "is_steady", True)
        repeat(world, self, MEMORY_LOOKS_PER_S, lambda: self.weigh(world.rng.choice(self._nodes)))

    def weigh(self, node):
        """Bound the versions of hot items in a node's memory. A copy or a Scan holds only one of each."""
        if node.is_running:
            self._world.stats["memories weighed"] += 1
            size_bytes = HOT_BYTES * len(versions_in_memory(node) & self._writers.hot_tags)
            self._hold("memory-unbounded", size_bytes, MEMORY_BYTES_MAX, node)

    def difference(self):
        """Once nobody needs the log, its space must come back."""
        for node in self._nodes:
            if log_bytes(node.machine) > LOG_SLACK_BYTES * (1 + _has_large_tail(node)):
                return f"{node.name} keeps a log that nobody needs"
        return ""
