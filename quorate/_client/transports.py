"""Owns a client's threads and channels, and releases them when it is closed or dropped, and at a fork or exit.

A `Transport` serves one client in one process, and ends once. The client's `Owner` makes another when it is needed.
Nothing here has a finalizer: the transport's own thread notices that its owner is gone.

grpcio is not safe in the child of a process that forks while calls are open. So all transports end before a fork,
and both processes connect again afterwards. They also end before Python shuts down, while their threads can still
run.
"""

import atexit
import os
import sys
import threading
import weakref
from collections.abc import Callable
from functools import cache
from math import inf
from typing import Final, TypeVar

import grpc

from quorate import _fence
from quorate._client.failover import IDLE_S, Failover
from quorate._client.followers import Follower, SharedConnection
from quorate._client.greenlets import wait_for_gevent
from quorate._client.pipelines import Attempt
from quorate._client.routers import Routers
from quorate._client.streams import TICK_S, Pool, now
from quorate.dynamodb_pb2 import WatchRequest

RELEASE_S: Final = 3.0
"""How long a fork or an exit waits for answers and threads, and `close` for threads. Then it goes on."""
EXIT_S: Final = 0.5
"""How long nothing connects once the process exits. Daemon threads are gone by then; a later exit handler waits."""

_IN_A_TEST: Final = "Give the client the database's `grpc_endpoint`"

_T = TypeVar("_T")

_running: Final[set["Transport"]] = set()
"""The transports that have not ended. A child never touches its parent's, whose locks may be taken for good."""
_paused_until: Final[dict[tuple[int, int], float]] = {}
"""By the ids of a process and of its thread that forks or exits, until when nothing may connect."""


class Transport:
    """The pipelines and followers of a client, and the thread that times them.

    Attributes:
        pid: The process that it serves.
        lock: Its pool's.
        is_open: Whether it takes further work.
    """

    def __init__(self, routers: Routers, owner: object) -> None:
        self.pid, self.is_open = os.getpid(), True
        self._owner = weakref.ref(owner)
        self._pool = Pool(routers, self._may_connect, _start_grpcio)
        self.lock = self._pool.lock
        self._failover = Failover(self._pool)
        self._shared = SharedConnection(lambda: self._failover.turn)
        self._may_send = True
        self._thread = threading.Thread(target=self._run, name="quorate", daemon=True)
        self._thread.start()
        _running.add(self)

    def submit(self, attempt: Attempt) -> "Transport":
        """Queue an attempt, and return this transport. The caller holds the lock."""
        self._failover.submit(attempt)
        return self

    def abandon(self, attempt: Attempt) -> Exception:
        """Make sure that an attempt is not sent from now on, and return what is known of it."""
        with self.lock:
            return attempt.abandon()

    def follow(self, request: WatchRequest, timeout_s: float, watch: object) -> Follower:
        """Start a follower, which ends with `watch` at the latest. Ask it before releasing the lock."""
        follower = Follower(self._pool, self._shared, request, timeout_s, weakref.ref(watch))
        self._pool.start(follower)
        return follower

    def is_usable(self) -> bool:
        """Return whether its threads can run. If they cannot, one of them may have its lock for good."""
        return self.pid == os.getpid() and not sys.is_finalizing()

    def close(self, *, may_send: bool = True) -> float:
        """Take no further work, and end after the last answer. Return by when that is due.

        Unless it `may_send`, unsent attempts fail, and their callers repeat them on the next transport.
        """
        with self.lock:
            self.is_open = False
            self._may_send &= may_send
            self._pool.changed.notify()
            return max(self._failover.busy_until(), now())

    def join(self, deadline: float) -> None:
        """Wait until all threads have ended and all channels are closed, but not beyond the deadline."""
        # The garbage collector may run a caller's finalizer, and so `close`, in any thread.
        if threading.current_thread() not in (self._thread, *self._pool.threads):
            self._thread.join(min(max(deadline - now(), 0), threading.TIMEOUT_MAX))

    def _may_connect(self) -> bool:
        pauses = (until for (pid, _), until in _paused_until.copy().items() if pid == self.pid)
        return self.is_usable() and now() >= max(pauses, default=-inf)

    def _run(self) -> None:
        pool, used_at = self._pool, now()
        with self.lock:
            while True:
                if not self.is_usable():  # under gevent, threads live on in the child of a fork
                    return
                if pool.streams or self._failover.unsent:
                    used_at = now()
                if self._owner() is None or now() >= used_at + IDLE_S:
                    self.is_open = False
                self._tick()
                if not (self.is_open or pool.streams):
                    break
                pool.changed.wait(TICK_S)
        while pool.threads:
            pool.threads.pop().join()
        _running.discard(self)

    def _tick(self) -> None:
        if not self.is_open and (not self._may_send or now() >= self._failover.busy_until()):
            self._failover.drain()
        self._failover.tick(may_send=self._may_send)
        for each in self._pool.streams:
            if isinstance(each, Follower):
                (each.tick if self.is_open else each.stop)()


class Owner:
    """Gives a client, its copies and its watches their present transport.

    Attributes:
        closings: How often the client was closed. A watch ends when this changes.
    """

    def __init__(self, routers: Routers) -> None:
        self._routers = routers
        self._transport: Transport | None = None
        # Each process makes its own lock: a fork copies a taken one, and gevent may patch locks only in the child.
        self._locks: dict[int, threading.RLock] = {}
        self.closings = 0

    def use(self, work: Callable[[Transport], _T]) -> _T:
        """Call `work` with an open transport of this process, under its lock."""
        for address in self._routers.addresses:
            _fence.check(address, "A request of Quorate's client", _IN_A_TEST)
        while True:
            if (transport := self._transport) is not None and transport.is_usable():
                with transport.lock:
                    if transport.is_open:
                        return work(transport)
            if sys.is_finalizing():
                raise RuntimeError("a client cannot be used while Python shuts down")
            with self._locks.setdefault(os.getpid(), threading.RLock()):
                if self._transport is transport:
                    self._transport = Transport(self._routers, self)

    def close(self) -> Callable[[], None]:
        """End the watches and close the transport. Return a function that waits until all is released."""
        self.closings += 1
        if (transport := self._transport) is None or not transport.is_usable():
            return lambda: None
        deadline = transport.close() + RELEASE_S
        return lambda: transport.join(deadline)


def _caller() -> tuple[int, int]:
    return os.getpid(), threading.get_ident()


def _pause() -> None:
    """End all transports of this process, and keep new ones from connecting."""
    if _caller() in _paused_until:
        return
    _paused_until[_caller()] = inf
    deadline = now() + RELEASE_S
    own = [each for each in _running.copy() if each.is_usable()]
    for each in own:
        each.close(may_send=False)
    for each in own:
        each.join(deadline)
    wait_for_gevent()


def _pause_at_forks() -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(
            before=_pause,
            after_in_parent=lambda: _paused_until.pop(_caller(), None),
            after_in_child=_paused_until.clear,
        )


@cache
def _start_grpcio() -> grpc.Channel:
    """Start grpcio's core, and keep it running by a channel that is cached and never connects.

    Otherwise the core would shut down in the background after its last channel, which closes just before a fork. A
    fork in the midst of that can hang either process.
    """
    unused = grpc.insecure_channel("127.0.0.1:0")
    # grpcio may just have registered a handler that halts its threads, after which no stream could end. The latest
    # handler runs first, so this one is registered again.
    _pause_at_forks()
    return unused


@atexit.register
def _pause_at_exit() -> None:
    _pause()
    _paused_until[_caller()] = now() + EXIT_S


_pause_at_forks()
