"""Keeps processes that are too old for the cluster version away from a node, and notes those that hold it back.

Every process has links to storage nodes, so the nodes together see all of them, also the routers and admins of
other regions that use a stretch cluster. `admin.control.upgrading` asks the nodes, and raises the version.
"""

import logging
from collections.abc import Awaitable, Callable

from catalog.cluster_version import NEWEST
from proto import control_pb2
from proto.wire.link import Link
from proto.wire.releases import is_older
from runtime.serial_changes import SerialChanges

log = logging.getLogger(__name__)


class VersionGate:
    """A node's part in the cluster version.

    Attributes:
        version: The cluster version that the node's disk has.
    """

    def __init__(
        self, version: int, store: Callable[[int], Awaitable[None]], now: Callable[[], float]
    ) -> None:
        """Create the gate. `store` makes a higher version durable, after which older releases refuse the disk."""
        self.version = version
        self._store, self._now = store, now
        self._changes = SerialChanges()
        self._older: dict[Link, None] = {}  # links of older releases' processes, in their order
        self._older_seen_at = now()  # a node does not know who ran before its start

    def admits(self, link: Link) -> bool:
        """Return whether a new link may be used. If not, close it."""
        peer = link.peer
        if is_older(peer, self.version):
            log.error(
                "refused the %s %s: it runs %s, and the upgrade of this cluster can no longer be undone. "
                "Start it on the release of the other processes (docs/run/upgrading.md)",
                *(peer.role, peer.name, peer.release),
            )
            link.close("its release is too old")
            return False
        if is_older(peer, NEWEST):
            self._older[link] = None
        return True

    def forget(self, link: Link) -> None:
        """Note the end of a link."""
        if link in self._older:
            del self._older[link]
            self._older_seen_at = self._now()

    async def raise_to(self, version: int) -> None:
        """Adopt the version durably if it is higher, and close the links of the processes that do not know it."""

        async def change() -> None:
            if self.version < version:
                await self._store(int(version))
                self.version = version
                for link in list(self._older):
                    self.admits(link)

        if self.version < version <= NEWEST:
            await self._changes.make(change)

    def report(self) -> control_pb2.ClusterVersionResponse:
        """Return the node's version, and what it has seen of older processes."""
        report = control_pb2.ClusterVersionResponse(
            version=self.version,
            newest=NEWEST,
            upgraded_s=0 if self._older else self._now() - self._older_seen_at,
        )
        for link in self._older:
            peer = link.peer
            report.older.add(role=peer.role, name=peer.name, release=peer.release)
        return report
