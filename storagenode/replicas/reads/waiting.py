"""The queue in which reads wait for a replica to apply something. `reading.py` has one for each reason to wait.

A read leaves its queue exactly once: it is woken, its wait ends, or it is taken out to be refused.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from typing import TypeAlias

from proto.wire.link import Link
from proto.wire.messages import Get, GetEach, Query
from raft.group import Environment
from storagenode.replicas.shedding import after_wait

Read: TypeAlias = Get | GetEach | Query
Handler: TypeAlias = Callable[[Link, Read, bytes, bytes], None]
"""Goes on with a read, given the start and the end of its partition."""

WAITING_MAX = 10_000
"""Maximum reads in one queue. A further one is treated at once as if its wait had ended."""


@dataclass(frozen=True, slots=True, eq=False)
class Waiting:
    """A read that its replica cannot answer yet."""

    since: float
    link: Link
    request: Read
    start: bytes
    end: bytes

    def resume(self, handler: Handler, now: float) -> None:
        """Pass the read on, with its wait taken off its timeout."""
        handler(self.link, after_wait(self.request, now - self.since), self.start, self.end)


class ReadQueue:
    """The reads of one replica that wait for the same reason.

    Attributes:
        reads: When the wait of each ends, in the order of their arrival.
    """

    __slots__ = ("_environment", "_give_up", "reads")

    def __init__(self, environment: Environment, give_up: Handler) -> None:
        """Create; `give_up` answers a read that has waited in vain."""
        self.reads: dict[Waiting, float] = {}
        self._environment = environment
        self._give_up = give_up

    def add(self, link: Link, request: Read, start: bytes, end: bytes, wait_s: float) -> bool:
        """Let a read wait for at most `wait_s`. If the queue is full, give it up and return False."""
        if len(self.reads) >= WAITING_MAX:
            self._give_up(link, request, start, end)
            return False
        waiting = Waiting(self._environment.now(), link, request, start, end)
        self.reads[waiting] = waiting.since + wait_s
        self._set_timer(waiting, wait_s)
        return True

    def wake(self, is_ready: Callable[[Read], bool], handler: Handler) -> None:
        """Pass the reads that are ready to `handler`, in their order. It may let them wait anew."""
        reads, self.reads = self.reads, {}
        for waiting, until in reads.items():
            if is_ready(waiting.request):
                waiting.resume(handler, self._environment.now())
            else:
                self.reads[waiting] = until

    def take_all(self) -> Iterable[Waiting]:
        """Empty the queue, and return its reads for the caller to answer."""
        reads, self.reads = self.reads, {}
        return reads

    def _set_timer(self, waiting: Waiting, wait_s: float) -> None:
        self._environment.call_later(wait_s, partial(self._expire, waiting))

    def _expire(self, waiting: Waiting) -> None:
        if self.reads.pop(waiting, None) is not None:
            waiting.resume(self._give_up, self._environment.now())


class FixedWaitQueue(ReadQueue):
    """A queue whose reads all get the same `wait_s`. Their waits end in their order, so one timer serves all."""

    __slots__ = ("_has_timer", "_remind")

    def __init__(
        self, environment: Environment, give_up: Handler, remind: Callable[[], None]
    ) -> None:
        """Create; `remind` is called whenever the timer has fired and reads still wait."""
        super().__init__(environment, give_up)
        self._has_timer = False
        self._remind = remind

    def _set_timer(self, waiting: Waiting, wait_s: float) -> None:
        del waiting
        if not self._has_timer:
            self._has_timer = True
            self._environment.call_later(wait_s, self._expire_due)

    def _expire_due(self) -> None:
        self._has_timer, now = False, self._environment.now()
        for waiting in list(takewhile(lambda each: self.reads[each] <= now, self.reads)):
            self._expire(waiting)
        if self.reads:
            first, until = next(iter(self.reads.items()))
            self._set_timer(first, until - now)
            self._remind()
