"""The pool of a transport's threads and channels, and the streams that borrow them.

Only the pool's threads wait inside grpcio or refer to its calls. Those have finalizers that take locks, and would
hang a program that dropped them while Python shuts down. `grpc.aio` is not used, because it cannot serve event
loops in several threads.
"""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any, Final

import grpc

from quorate._client.routers import Routers
from quorate.dynamodb_pb2 import HelloRequest
from quorate.dynamodb_pb2_grpc import DynamoDBStub
from quorate.errors import NotExecuted

TICK_S: Final = 0.05
"""How often a transport looks for what is late."""
CLUSTER_ID_S: Final = 10.0
"""How long new streams reuse an address's answer to `Hello`. If each made two calls, a proxy that alternates
between two routers would give every stream to the same one, even if that hangs."""
SURVEY_S: Final = 1.0
"""How long a client waits for the other routers to name their cluster. One that hangs delays its first request."""

now: Final = time.monotonic  # noqa: TID251


@dataclass(eq=False)
class Connection:
    """A channel to the router whose turn it is. It is open while streams use it."""

    turn: int
    users: int = 0
    channel: grpc.Channel | None = None


class Pool:
    """The threads and channels of one transport.

    Attributes:
        lock: Guards the whole transport and its streams. Nobody waits for the network while holding it.
        changed: Wakes the transport's own thread before its next tick.
        streams: Those whose threads have not ended.
        threads: Those of the streams, and those that grpcio has started for them.
        may_connect: Whether grpcio may be used now. It may not while the process forks or exits.
        checked_until: Until when each address counts as one of the client's cluster.
    """

    def __init__(
        self, routers: Routers, may_connect: Callable[[], bool], start_grpcio: Callable[[], object]
    ) -> None:
        self.routers, self.may_connect, self._start_grpcio = routers, may_connect, start_grpcio
        self.lock = threading.RLock()
        self.changed = threading.Condition(self.lock)
        self.streams: set[Stream] = set()
        self.threads: set[threading.Thread] = set()
        self.checked_until: dict[str, float] = {}

    def start(self, stream: "Stream") -> None:
        """Run a stream in a thread of its own. The caller holds the lock."""
        thread = threading.Thread(target=self._run, args=(stream,), name="quorate", daemon=True)
        thread.start()
        self.streams.add(stream)
        self.threads = {thread, *(each for each in self.threads if each.is_alive())}

    def _run(self, stream: "Stream") -> None:
        try:
            stream.run()
        finally:
            with self.lock:
                self.streams.discard(stream)
                self.changed.notify()

    def adopt_thread(self) -> None:
        """Count the calling thread, which is grpcio's, among those whose end the transport waits for."""
        with self.lock:
            self.threads.add(threading.current_thread())

    @contextmanager
    def borrow(self, choose: Callable[[], Connection]) -> Iterator[tuple[Any, str]]:
        """Yield a stub on the connection that `choose` gives under the lock, and its address.

        Its last user closes the channel.
        """
        with self.lock:
            connection = choose()
            if (channel := connection.channel) is None:
                self._start_grpcio()
                channel = connection.channel = self.routers.open_channel(connection.turn)
            connection.users += 1
        try:
            stub = DynamoDBStub(channel)  # type: ignore[no-untyped-call]
            yield stub, self.routers.address(connection.turn)
        finally:
            with self.lock:
                connection.users -= 1
                if is_last := not connection.users:
                    connection.channel = None
            if is_last:
                channel.close()


class Stream(ABC):
    """A thread that makes one streaming call at a time. Other threads call it under the pool's lock."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self._changed = threading.Condition(pool.lock)
        self._call: Any = None
        self.is_stopped = False

    @abstractmethod
    def run(self) -> None:
        """Do the stream's work, in its thread."""

    def stop(self) -> None:
        """Cancel the present call, and make no further one."""
        self.is_stopped = True
        self._changed.notify_all()
        self._cancel_call()

    def _cancel_call(self) -> None:
        if self._call is not None:
            self._call.cancel()

    @contextmanager
    def _calling(
        self, choose: Callable[[], Connection], method: str, request: object
    ) -> Iterator[Iterator[Any]]:
        """Sign in, call a method and yield its messages. Raises `grpc.RpcError`, or `NotExecuted` if cancelled."""
        pool = self._pool
        with pool.lock:
            while not (self.is_stopped or pool.may_connect()):
                self._changed.wait(TICK_S)
            self._check_running()
        with pool.borrow(choose) as (stub, address):
            try:
                if now() >= pool.checked_until.get(address, -inf):
                    self._check_cluster(stub, address)
                    pool.checked_until[address] = now() + CLUSTER_ID_S
                token = pool.routers.token_metadata(pool.routers.cluster_id)
                yield self._begin(getattr(stub, method), request, token)
            except grpc.FutureCancelledError:
                raise NotExecuted("no answer in time") from None
            except grpc.RpcError as error:
                if error.code() is grpc.StatusCode.CANCELLED and self._call.cancelled():
                    raise NotExecuted("no answer in time") from None
                pool.checked_until.pop(address, None)  # another cluster may be at this address now
                raise
            finally:
                with pool.lock:
                    self._cancel_call()
                    self._call = None

    def _check_cluster(self, stub: Any, address: str) -> None:
        """Raise `NotExecuted` for a router of another cluster, or what `Routers.choose_cluster` raises."""
        routers = self._pool.routers
        signature = routers.hello_metadata()
        own = self._begin(stub.Hello.future, HelloRequest(), signature).result().cluster_id
        if own != routers.cluster_id:
            told = self._ask_others(address, signature) | {address: own}
            with self._pool.lock:
                routers.choose_cluster(told)
        if own != routers.cluster_id:
            raise NotExecuted(
                f"{address} is a router of the cluster {own}, and this client uses {routers.cluster_id}"
            )

    def _ask_others(self, address: str, signature: object) -> dict[str, str]:
        """Return the cluster of each other router that answers within `SURVEY_S`, by its address."""
        pool, calls, told = self._pool, {}, {}
        with ExitStack() as stack:
            for turn, other in enumerate(pool.routers.addresses):
                if other != address:
                    stub, _ = stack.enter_context(pool.borrow(partial(Connection, turn)))
                    hello = partial(stub.Hello.future, timeout=SURVEY_S)
                    calls[other] = self._begin(hello, HelloRequest(), signature)
            for other, call in calls.items():
                with pool.lock:
                    self._check_running()
                    self._call = call  # for `stop` to cancel
                with suppress(grpc.RpcError):
                    told[other] = call.result().cluster_id
        return told

    def _begin(self, method: Any, request: object, metadata: object) -> Any:
        with self._pool.lock:
            self._check_running()
            self._call = method(request, metadata=metadata)
            self._call.add_callback(self._pool.adopt_thread)
            return self._call

    def _check_running(self) -> None:
        if self.is_stopped:
            raise NotExecuted("no answer in time")
