"""What one request of a client has waited for, so that the log of slow requests can say where its time went.

Nearly all attempts are answered at once, and leave only their partition's number. Clocks are read only for what has
left that path: an attempt that is overdue or has failed, a back-off, a look-up in the catalog.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from math import inf
from typing import ParamSpec, TypeAlias

_Arguments = ParamSpec("_Arguments")


class Cause(StrEnum):
    """What a request waits for. Time in which several waits overlap counts for the first of them in this order."""

    ROUTER = "router"
    """The router's event loop is late: it is busy, short of cores or stopped."""
    ADMISSION = "admission"
    """The request waits for its turn because the cluster is at its capacity."""
    CATALOG = "catalog"
    """A table, a partition or an access key is looked up."""
    MEMORY = "memory"
    """A large answer or write waits for memory budget."""
    DECODING = "decoding"
    """A large request is decoded in steps."""
    NODE = "node"
    """A storage node has an attempt, and has not answered."""
    FULL_DISKS = "full-disks"
    """As `BACKOFF`, for a write that a partition has refused for lack of disk space."""
    BACKOFF = "backoff"
    """The pause before another attempt. It also takes all further attempts of a request that needs many."""
    CONFLICT = "conflict"
    """A transactional read pauses because its items were being written."""
    OTHER = "other"
    """The rest: the router's own work, and attempts that were answered before they were overdue."""


@dataclass(slots=True)
class Wait:
    """One wait.

    Attributes:
        cause: What is waited for.
        began: On the monotonic clock.
        ended: Likewise; infinite while it lasts.
        group: The partition, if it is a wait for one.
        address: The storage node that has the attempt, if it is a wait for one.
        outcome: How an attempt has ended. It is one of our own fixed texts, and never quotes a request.
    """

    cause: Cause
    began: float
    ended: float = inf
    group: int | None = None
    address: str = ""
    outcome: str = ""


Timeline: TypeAlias = list["int | Wait | Timeline"]
"""A request's waits, and the partition of each of its attempts. It refers to nothing else, so it forms no cycle.

The partitions in a nested timeline are the stretch cluster's.
"""


def timed(
    timeline: Timeline, cause: Cause, now: Callable[[], float], then: Callable[_Arguments, None]
) -> Callable[_Arguments, None]:
    """Begin a wait, and return a callback that ends it and then calls `then`."""
    wait = Wait(cause, now())
    timeline.append(wait)

    def end(*arguments: _Arguments.args, **named: _Arguments.kwargs) -> None:
        wait.ended = now()
        then(*arguments, **named)

    return end


@contextmanager
def waiting(timeline: Timeline, cause: Cause, now: Callable[[], float]) -> Iterator[None]:
    """Note the time of a block as a wait."""
    wait = Wait(cause, now())
    timeline.append(wait)
    try:
        yield
    finally:
        wait.ended = now()
