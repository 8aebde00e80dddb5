"""The disks that `quorate recover` has given up, as one node remembers them.

Two such disks could form a majority of a group that has gone on without them. So a node ignores what they send, and
names them to every node that dials it. A node that hears its own id there stops using its disk.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import msgspec

from storagenode.engines.engine import GIVEN_UP, Engine

log = logging.getLogger(__name__)

REASON: Final = "`quorate recover` has given this disk up"


class GivenUpDisks:
    """The node ids of the disks that were given up. The set is durable, and only grows.

    Attributes:
        node_ids: The set; the same object for as long as the process runs.
    """

    def __init__(
        self,
        own_node_id: str,
        engine: Engine,
        on_own: Callable[[str], None],
        spawn: Callable[[Awaitable[None]], object],
    ) -> None:
        """Load the set. `on_own` gets a reason when this node's own disk is named, and ends the process."""
        self._own_node_id = own_node_id
        self._engine = engine
        self._on_own, self._spawn = on_own, spawn
        stored = engine.get(GIVEN_UP)
        self.node_ids = set() if stored is None else msgspec.msgpack.decode(stored, type=set[str])

    def add(self, node_ids: Iterable[str]) -> None:
        """Ignore these disks from now on. That is durable soon, and at the latest with the next checkpoint."""
        new = set(node_ids) - self.node_ids
        if self._own_node_id in new:
            self._on_own(REASON)
        elif new:
            known = sorted(self.node_ids | new)
            self._engine.write_behind([(GIVEN_UP, msgspec.msgpack.encode(known))])
            self._spawn(self._engine.write_durably([]))
            self.node_ids |= new
            log.warning("disks are given up", extra={"nodes": sorted(new)})
