"""The throughput limit of one partition: a request beyond it is refused at once.

Every replica counts what it serves by itself. So the limit holds for writes and for strong reads, which the leader
serves all; each follower serves as many eventually consistent reads too: with three replicas three times the limit
in all, if routers of all zones ask. A partition that was idle may burst by one second's worth.

Only routers are refused, and only what they begin: a write that is known already is answered, and a transaction
that may be decided already is, too. What the system does by itself, expiry and the upkeep of indexes, is not
counted. Nor are the writes of a bulk put, or tokens in their partitions.
A transaction that would be one entry falls back to the protocol with
intents if one of its participants is at its limit: that protocol then refuses it.
"""

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from catalog.rows import SYSTEM_TABLE_ID
from catalog.throughput.marks import Mark
from datamodel.errors import ProvisionedThroughputExceededError
from datamodel.limits import PARTITION_READ_UNITS_MAX, PARTITION_WRITE_UNITS_MAX
from proto.wire.feed_messages import CAUSE_CLIENT
from proto.wire.link import Link
from proto.wire.messages import Get, GetEach, Query, Refused, Write
from proto.wire.transaction_messages import APART, GetTogether, TransactionAt
from storagenode.replicas.replica import Replica
from storagenode.replicas.write_kinds import kind_of

Handler: TypeAlias = Callable[[Replica, Link, Any], None]

ROUTER_ROLE: Final = "router"
ADMIN_ROLE: Final = "admin"
ADVANCE_UNITS_MAX: Final = 4096
"""Maximum unused units that a bulk put accumulates; its units are granted when its writes arrive."""
HALF_UNITS: Final = 2
"""`Load.reads` counts halves of read units."""
READS: Final = (Get, GetEach, GetTogether, Query)


class PartitionLimits:
    """The limits of all partitions of a node."""

    def __init__(
        self,
        now: Callable[[], float],
        *,
        read_units: float = PARTITION_READ_UNITS_MAX,
        write_units: float = PARTITION_WRITE_UNITS_MAX,
        enforces: bool = True,
    ) -> None:
        """Create the limits of a node's partitions.

        Args:
            now: Monotonic seconds.
            read_units: Read units per second; 0: no limit.
            write_units: Write units per second; 0: no limit.
            enforces: Whether requests are refused, or only counted.
        """
        self._now = now
        self._reads = HALF_UNITS * read_units
        self._writes = write_units
        self._enforces = enforces

    def limited(self, kind: type[Any], handle: Handler) -> Handler:
        """Wrap the handler of a kind of request in the limit."""
        if kind in READS and self._reads:
            refuses = self._refuses_read

            def on_read(replica: Replica, link: Link, request: Any) -> None:
                load = replica.status.load
                if load.reads >= load.read_mark.stop and refuses(replica, link, request):
                    return
                handle(replica, link, request)

            return on_read
        if kind is Write and self._writes:
            refuses = self._refuses_write

            def on_write(replica: Replica, link: Link, request: Any) -> None:
                load = replica.status.load
                peer = link.peer
                if (peer.acts_for or peer.role) == ADMIN_ROLE:
                    self._grant(replica, request)
                elif load.writes >= load.write_mark.stop and refuses(replica, link, request):
                    return
                elif request.others is not None and self._lacks_room_beside(replica, request):
                    link.send(TransactionAt(request.id, APART))
                    return
                handle(replica, link, request)

            return on_write
        return handle

    def _refuses_read(self, replica: Replica, link: Link, request: Any) -> bool:
        load = replica.status.load
        if self._has_room(load.read_mark, load.reads, self._reads) or not _is_users(replica, link):
            return False
        if type(request) is Query and request.passes_fence:
            return False  # a region's admin has the role of a router in the stretch cluster
        if not self._enforces:
            load.passed_reads += load.read_mark.let_on(load.reads)
            return False
        load.refused_reads += 1
        self._refuse(replica, link, request, is_write=False)
        return True

    def _refuses_write(self, replica: Replica, link: Link, request: Write) -> bool:
        load = replica.status.load
        if (
            self._has_room(load.write_mark, load.writes, self._writes)
            or not _is_users(replica, link)
            or not replica.status.is_leading
            or not kind_of(request).is_throttled
            or request.is_repeated
            or replica.knows(request.request_id)
        ):
            return False
        if not self._enforces:
            load.passed_writes += load.write_mark.let_on(load.writes)
            return False
        load.refused_writes += 1
        self._refuse(replica, link, request, is_write=True)
        return True

    def _lacks_room_beside(self, primary: Replica, request: Write) -> bool:
        """Whether another partition of a new JOINT is at its limit."""
        shared = None if primary.leadership is None else primary.leadership.shared
        for part in request.others or ():
            member = None if shared is None else shared.leaderships.get(part.group)
            if member is None:
                return False
            load = member.owner.status.load
            mark = load.write_mark
            if load.writes < mark.stop or self._has_room(mark, load.writes, self._writes):
                continue
            if self._enforces:
                return not (request.is_repeated or primary.knows(request.request_id))
            load.passed_writes += mark.let_on(load.writes)
        return False

    def _grant(self, replica: Replica, request: Write) -> None:
        """Raise the write mark by the units of an admin's write, since in the log it looks like a client's."""
        if request.cause == CAUSE_CLIENT:
            load = replica.status.load
            mark = load.write_mark
            self._has_room(mark, load.writes, self._writes)
            units = sum((action.size + 1023 >> 10) or 1 for action in request.actions)
            most = load.writes + mark.depth + ADVANCE_UNITS_MAX
            mark.stop = max(mark.stop, min(mark.stop + units, most))

    def _has_room(self, mark: Mark, used: float, limit: float) -> bool:
        if not mark.rate:
            mark.rate = mark.depth = limit
            mark.filled_at = self._now()
            mark.stop = used + limit
        return mark.fill(used, self._now())

    def _refuse(self, replica: Replica, link: Link, request: Any, *, is_write: bool) -> None:
        error = ProvisionedThroughputExceededError
        limited = replica.group_id, is_write
        link.send(Refused(request.id, error.code, error.default_message, [], limited=limited))


def _is_users(replica: Replica, link: Link) -> bool:
    """Whether a request may be a client's, and is for a client's table."""
    role = link.peer.acts_for or link.peer.role
    return role == ROUTER_ROLE and replica.table_id != SYSTEM_TABLE_ID
