"""How a process ends: for good after a signal, or in order to start again with an empty memory."""

import asyncio
import logging
import os
import sys
from typing import NoReturn

from runtime import system
from runtime.time_bounds import STOP_S

log = logging.getLogger(__name__)


class Lifetime:
    """The end of a router or an admin. Create it on the running loop.

    Attributes:
        stop: Set by SIGTERM, SIGINT and `restart`.
        restarts: Whether the process is to start again when it has stopped.
    """

    def __init__(self) -> None:
        self.stop = asyncio.Event()
        self.restarts = False
        system.on_stop_signals(self._end)

    def _end(self) -> None:
        self.restarts = False
        self.stop.set()

    def restart(self) -> None:
        """Stop in order and start again, unless a signal ends the process."""
        if not self.stop.is_set():
            self.restarts = True
            self.stop.set()
            asyncio.get_running_loop().call_later(STOP_S, self.finish)

    def finish(self) -> None:
        """Start again now, if that was asked for."""
        if self.restarts:
            start_again()


def start_again() -> NoReturn:
    """Re-execute the process with only its standard streams. It keeps its id, so it needs no supervisor.

    If that fails, the process exits with a status after which a supervisor starts it again.
    """
    try:
        _flush_logs()
        system.close_on_exec()
        os.execv(sys.executable, sys.orig_argv)
    except OSError as error:
        log.critical("cannot start again: %s", error)
        _flush_logs()
    finally:
        os._exit(os.EX_IOERR)


def _flush_logs() -> None:
    for handler in logging.getLogger().handlers:
        handler.flush()
