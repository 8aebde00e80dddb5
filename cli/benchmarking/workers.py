"""Runs the generators of a plan, each in a process of its own, and adds up what they have counted.

A worker says over its pipe that it is ready, is told the start, and answers with its tally. In between it may be
sent a renewed key, or None, which stops it. It also stops when the command has died.
"""

import multiprocessing
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from multiprocessing.connection import Connection as Pipe
from multiprocessing.connection import wait
from typing import Any, Final
from urllib.parse import urlsplit

from cli.base.failures import CommandFailed
from cli.base.signals import handling_stop_signals
from cli.benchmarking.connections import Address, Target
from cli.benchmarking.generator import LOOK_S, Generator
from cli.benchmarking.tally import Outcomes, Tally
from cli.benchmarking.workloads import Plan
from cli.client.endpoints import Endpoint
from runtime import system
from runtime.objects.store import StoreRefused
from runtime.process.key_files import KeyPair

_CLOCK: Final = time.perf_counter
"""Reads the same in all processes of a machine, and is finer than a millisecond on Windows too."""
_LEAD_S: Final = 0.02
"""The time from the order to start until the start, in which all workers can read the order."""
_OTHER_FILES: Final = 64
"""The descriptors that a process needs beside its connections."""


def target_of(endpoint: Endpoint, timeout_s: float) -> Target:
    """Return how to reach an endpoint, at each of its host's addresses that takes a connection.

    Raises:
        CommandFailed: None does, or there is no key.
    """
    url = urlsplit(endpoint.url)
    is_tls = url.scheme == "https"
    addresses: list[Address] = []
    try:
        port = url.port or (443 if is_tls else 80)
        for family, kind, _, _, address in socket.getaddrinfo(
            url.hostname, port, type=socket.SOCK_STREAM
        ):
            with suppress(OSError), socket.socket(family, kind) as probe:
                probe.settimeout(timeout_s)
                probe.connect(address)
                addresses.append((family, address))
        key = _key_of(endpoint)
    except (OSError, StoreRefused) as error:
        raise CommandFailed(f"cannot call {endpoint.url}: {error}") from None
    if not addresses:
        raise CommandFailed(f"{endpoint.url} takes no more connections")
    tls_name = url.hostname or "" if is_tls else ""
    return Target(
        url.netloc,
        url.path or "/",
        tuple(addresses),
        tls_name,
        endpoint.ca_bundle,
        endpoint.region,
        key,
    )


def _key_of(endpoint: Endpoint) -> KeyPair:
    key = endpoint.key()
    return KeyPair(key.key_id, key.secret, key.token)


@contextmanager
def ready_workers(
    plan: Plan, table: str, target: Target, endpoint: Endpoint
) -> Iterator[Callable[[], Tally]]:
    """Start the workers, and yield the function that runs the load. The endpoint's `stop` ends that early.

    Raises:
        CommandFailed: A worker has died.
    """
    with ExitStack() as stack:
        pipes = [
            stack.enter_context(_worker(plan, table, target, each))
            for each in range(plan.processes)
        ]
        for pipe in pipes:
            _receive(pipe)
        yield lambda: _run(plan, pipes, target.key, endpoint)


@contextmanager
def _worker(plan: Plan, table: str, target: Target, process: int) -> Iterator[Pipe]:
    """Start a worker, and wait for its end afterwards. A single one is a thread, which starts faster."""
    ours, theirs = multiprocessing.Pipe()
    arguments = (theirs, plan, table, target, process)
    worker: threading.Thread | multiprocessing.process.BaseProcess
    if plan.processes == 1:
        worker = threading.Thread(target=_work, args=arguments, daemon=True)
        worker.start()
    else:
        worker = multiprocessing.get_context("spawn").Process(target=_work, args=arguments)
        # A terminal sends Ctrl-C to every process. Workers inherit that it is ignored, and wait for the order.
        with closing(theirs), handling_stop_signals(signal.SIG_IGN):
            worker.start()
    try:
        yield ours
    finally:
        ours.close()
        worker.join()


def _run(plan: Plan, pipes: list[Pipe], key: KeyPair, endpoint: Endpoint) -> Tally:
    tally, running = Tally({name: Outcomes() for name in plan.mix}), list(pipes)

    def tell(order: object) -> None:
        for pipe in running:
            with suppress(OSError):  # it has ended, which reading its pipe will show
                pipe.send(order)

    tell(_CLOCK() + _LEAD_S)
    while running:
        if endpoint.stop.is_set():
            tell(None)
        with suppress(StoreRefused):  # the old key may still work; if not, the failures say so
            if (current := _key_of(endpoint)) != key:
                tell(key := current)
        ended = wait(running, LOOK_S)
        for pipe in [each for each in running if each in ended]:
            tally.add(_receive(pipe))
            running.remove(pipe)
    return tally


def _receive(pipe: Pipe) -> Any:
    try:
        return pipe.recv()
    except (EOFError, OSError):
        raise CommandFailed("a process of the generator has died") from None


def _work(pipe: Pipe, plan: Plan, table: str, target: Target, process: int) -> None:
    def should_stop() -> bool:
        while pipe.poll():
            if (key := pipe.recv()) is None:
                return True
            generator.pool.key = key
        return False

    with closing(pipe):
        system.allow_open_files(plan.connections + _OTHER_FILES)
        generator = Generator(plan, table, target, process, _CLOCK)
        with closing(generator.pool), suppress(EOFError, ConnectionError):  # the command has ended
            pipe.send(None)
            pipe.send(generator.run(pipe.recv(), should_stop))
