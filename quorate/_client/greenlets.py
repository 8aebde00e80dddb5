"""What grpcio needs in a program whose threads gevent has turned into greenlets. Elsewhere this does nothing."""

import sys
from functools import cache
from importlib import import_module
from typing import Final

POOL_WAIT_S: Final = 1.0
"""How long a fork waits for gevent's pool of real threads, which the program may keep busy too."""


def _is_patched() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


def prepare_for_gevent() -> None:
    """Make grpcio wait in gevent's pool of real threads. Otherwise its first wait stops all greenlets for good."""
    if _is_patched():
        _init_gevent()


@cache
def _init_gevent() -> None:
    import_module("grpc.experimental.gevent").init_gevent()


def wait_for_gevent() -> None:
    """Wait until grpcio has left gevent's pool, after its last channel was closed.

    Its task there takes a mutex as it ends. A child that inherits the taken mutex can never open a channel.
    """
    if _is_patched() and _init_gevent.cache_info().currsize:
        gevent = sys.modules["gevent"]
        if gevent.getcurrent() is not (hub := gevent.get_hub()):  # the hub itself cannot wait
            with gevent.Timeout(POOL_WAIT_S, False):
                hub.threadpool.join()
