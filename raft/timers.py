"""The timers of all replicas of a node, behind one timer of the event loop.

A replica stands in the bucket of its due time, so the heartbeats of many groups share one wake-up and one batch for
each peer. Every append postpones a due time. Nothing moves then: the replica stays in its earlier bucket, and is
filed anew when that one is next.
"""

import heapq
from collections.abc import Callable
from math import inf

from raft.consensus import Moment
from raft.group import Environment, Timer
from raft.replica import Replica


class ReplicaTimers:
    """The buckets of one host.

    Attributes:
        bucket_s: The length of a bucket. A replica is woken up to this much after its due time.
        due_at: When the loop's timer is due. It is infinite once `take_lateness` has reported that timer.
    """

    def __init__(
        self, environment: Environment, moment: Moment, bucket_s: float, on_due: Callable[[], None]
    ) -> None:
        """Create stopped timers. `on_due` must renew `moment`, and then call `take_due`."""
        self.bucket_s = bucket_s
        self.due_at = inf
        self._environment, self._moment, self._on_due = environment, moment, on_due
        self._buckets: dict[int, list[Replica]] = {}
        self._order: list[int] = []  # a heap of the buckets' numbers
        self._timer: Timer | None = None
        self._armed_for = -inf  # the timer's bucket; no bucket comes before that of stopped timers

    def start(self) -> None:
        """Begin to wake replicas."""
        self._armed_for = inf
        self.arm()

    def stop(self) -> None:
        """Wake no more replicas."""
        self._armed_for = -inf
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def file(self, replica: Replica) -> None:
        """Put a replica into the bucket of its due time, unless it is in an earlier one. `arm` must follow."""
        bucket = self._bucket_of(max(replica.due_at(), self._moment.now)) + 1
        if bucket < replica.bucket:
            replica.bucket = bucket
            if bucket not in self._buckets:
                self._buckets[bucket] = []
                heapq.heappush(self._order, bucket)
            self._buckets[bucket].append(replica)

    def arm(self) -> None:
        """Set the loop's timer for the first bucket in which a replica is still due, unless it is set earlier."""
        order = self._order
        while order and order[0] < self._armed_for:
            if not self._is_needed(order[0]):
                del self._buckets[heapq.heappop(order)]
                continue
            self.stop()
            self._armed_for, now = order[0], self._moment.now
            self.due_at = max(order[0] * self.bucket_s, now)
            self._timer = self._environment.call_later(self.due_at - now, self._on_due)

    def _is_needed(self, bucket: int) -> bool:
        """Move postponed replicas out of a bucket, until one is found that is due in it."""
        standing = self._buckets[bucket]
        while standing:
            replica = standing[-1]
            if replica.bucket == bucket and not replica.is_failed:
                due_at = replica.due_at()
                if due_at <= self._moment.now or self._bucket_of(due_at) < bucket:
                    return True
                replica.bucket = inf
                self.file(replica)
            standing.pop()
        return False

    def take_lateness(self) -> float:
        """Return by how many seconds the loop's timer is late."""
        late_s, self.due_at = max(0.0, self._moment.now - self.due_at), inf
        return late_s

    def take_due(self) -> list[Replica]:
        """Empty the buckets whose time has come. The caller files their replicas again."""
        # A loop counts in milliseconds, and may run the timer that much before its bucket begins.
        current = max(self._bucket_of(self._moment.now), self._armed_for)
        self._timer, self._armed_for = None, inf
        due = []
        while self._order and self._order[0] <= current:
            bucket = heapq.heappop(self._order)
            for replica in self._buckets.pop(bucket):
                if replica.bucket == bucket and not replica.is_failed:
                    replica.bucket = inf
                    due.append(replica)
        return due

    def _bucket_of(self, when: float) -> int:
        return int(when / self.bucket_s + 1e-6)  # a bucket's own start must not round down
