"""How commands take Ctrl-C, SIGTERM and the SIGHUP of a lost terminal."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Final

from runtime import system

EXIT_INTERRUPTED: Final = 130


@contextmanager
def handling_stop_signals(handler: Callable[..., None] | signal.Handlers) -> Iterator[None]:
    """Let a handler take Ctrl-C and its like for a while. Those that are ignored, as under nohup, stay so."""
    is_main = threading.current_thread() is threading.main_thread()
    before = {
        number: signal.signal(number, handler)
        for number in system.stop_signals(hangup=True)
        if is_main and signal.getsignal(number) != signal.SIG_IGN
    }
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)


def interruptible() -> AbstractContextManager[None]:
    """Let each of the signals raise `KeyboardInterrupt` within the block."""
    return handling_stop_signals(signal.default_int_handler)
