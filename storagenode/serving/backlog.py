"""Limits clients' requests to a slice of each turn of the loop, and keeps the rest for later turns.

After a stall, a node's sockets hold more requests than it can answer within an election timeout. It reads them
all, since what the cluster itself needs lies between them, and handles that at once. Clients' requests wait here
when their slice is used up. Partitions then take turns, and each keeps the order of its requests.

A request waits before anything has looked at it, which is no different from a slow network.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final, TypeAlias, TypeGuard

from msgspec.structs import replace

from catalog.rows import CATALOG_GROUP
from proto.wire.feed_messages import CAUSE_CLIENT, ReadFeed
from proto.wire.link import Link
from proto.wire.messages import Get, GetEach, Message, Query, Unavailable, Write
from proto.wire.overload import BACKLOG_FULL, DEADLINE_PASSED, QUEUE_OLD, ends_transaction
from proto.wire.transaction_messages import GetTogether
from raft.group import Environment
from runtime.time_slice import SLICE_S
from storagenode.attention.sliced_queue import SlicedQueue
from storagenode.replicas.leading.pending_writes import queued_bytes
from storagenode.replicas.shedding import BACKLOG_MIN, StandingQueue

SLICES: Final = 2
"""The time slices that clients' requests get in one turn: they come first, and all other work gets one."""
BYTES_MAX: Final = 64 << 20
"""About what the waiting requests may take of the memory. Beyond it, the largest queue loses its newest ones."""
REQUEST_BYTES: Final = 1 << 10
"""What a request counts for without its keys and values."""

ClientRequest: TypeAlias = Get | GetEach | GetTogether | Query | ReadFeed | Write
_Waiting: TypeAlias = tuple[Link, ClientRequest, float]
"""A request with its link and the time of its arrival."""


def may_wait(message: Message) -> TypeGuard[ClientRequest]:
    """Whether a router's message is new work for a client.

    Requests for the catalog and writes of other regions are not. Nor are the steps that end a transaction, whose
    items nobody can write until then.
    """
    if not isinstance(message, ClientRequest) or message.group == CATALOG_GROUP:
        return False
    if not isinstance(message, Write):
        return True
    return message.cause == CAUSE_CLIENT and not ends_transaction(message)


class _Queue:
    """The requests that wait for one partition. There is at least one."""

    def __init__(self) -> None:
        self.waiting: deque[_Waiting] = deque()
        self.size_bytes = 0
        self.standing = StandingQueue()


class Backlog:
    """The slice that all routers' links share, and the requests that wait for the next one."""

    def __init__(self, environment: Environment, handle: Callable[[Link, Message], None]) -> None:
        """Create; `handle` answers a message, and raises nothing."""
        self._now = environment.now
        self._handle = handle
        self._queues: OrderedDict[int, _Queue] = OrderedDict()  # by partition
        self._size_bytes = 0
        self._slice = SlicedQueue(environment, SLICES * SLICE_S, self._queues, self._resume)

    def take(self, link: Link, messages: list[Message]) -> None:
        """Handle the messages of a router's frame, now or in later turns."""
        clock, handle = self._now, self._handle
        began = now = clock()
        until = began + self._slice.left_s()
        for message in messages:
            if now >= until and may_wait(message):
                self._keep(link, message, now)
            else:
                handle(link, message)
                now = clock()
        self._slice.charge(now - began)

    def _keep(self, link: Link, request: ClientRequest, now: float) -> None:
        queue = self._queues.get(request.group)
        if queue is None:
            queue = self._queues[request.group] = _Queue()
        elif len(queue.waiting) >= BACKLOG_MIN and queue.standing.refuses(queue.waiting[0][2], now):
            link.send(Unavailable(request.id, QUEUE_OLD))
            return
        size = _size_bytes(request)
        queue.waiting.append((link, request, now))
        queue.size_bytes += size
        self._size_bytes += size
        while self._size_bytes > BYTES_MAX:
            largest = max(self._queues.values(), key=lambda each: each.size_bytes)
            link, request, _ = largest.waiting.pop()
            self._forget(request)
            link.send(Unavailable(request.id, BACKLOG_FULL))

    def _forget(self, request: ClientRequest) -> None:
        """Account for a request that has left its queue."""
        queue, size = self._queues[request.group], _size_bytes(request)
        queue.size_bytes -= size
        self._size_bytes -= size
        if not queue.waiting:
            del self._queues[request.group]

    def _resume(self) -> None:
        """Handle the next partition's oldest request, with what its wait has left of its time."""
        group = next(iter(self._queues))
        self._queues.move_to_end(group)
        link, request, arrived = self._queues[group].waiting.popleft()
        self._forget(request)
        if not link.is_up:
            return
        waited_ms = int(1000 * (self._now() - arrived))
        if isinstance(request, ReadFeed) or not request.timeout_ms:
            self._handle(link, request)
        elif request.timeout_ms > waited_ms:
            self._handle(link, replace(request, timeout_ms=request.timeout_ms - waited_ms))
        else:
            link.send(Unavailable(request.id, DEADLINE_PASSED))


def _size_bytes(request: ClientRequest) -> int:
    if isinstance(request, Write):
        return REQUEST_BYTES + queued_bytes(request)
    if isinstance(request, Query):
        return REQUEST_BYTES + len(request.values or b"")
    if isinstance(request, (GetEach, GetTogether)):
        return REQUEST_BYTES + sum(map(len, request.keys))
    return REQUEST_BYTES
