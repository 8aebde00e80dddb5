"""One process of a zip file. It takes one call at a time, and stays for the next.

On a socket, descriptor 3, it gets a line with the request's id and time limit and a line with the event. It answers
with one line: `+` and its result, `-` and its error, or `!` and the error that keeps it from starting. Before the
first call it sends `+` alone, or `!`. Whatever it prints is its log.
"""

import asyncio
import os
import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from admin.control.triggers.functions.results import Result, error_in, failure, timed_out, too_large
from datamodel.catalog.triggers.requests import PAYLOAD_BYTES_MAX

START_S: Final = 10
"""The time that loading the handler may take beyond the function's own limit."""
LOG_BYTES_MAX: Final = 64 << 10
"""How much of the end of one call's output is kept."""
READ_BYTES: Final = 256 << 10

# A shell waits for the end of its input, which also comes when the admin is killed. Then it kills its group.
_SUPERVISOR: Final = (
    'exec 3<&1 1>&2; "$@" </dev/null & exec 3<&-; read _; kill -9 $!; wait; kill -9 0'
)


class FunctionProcess:
    """A running process.

    Attributes:
        is_usable: False once it has broken off a call; it must then be closed.
    """

    def __init__(
        self, command: Sequence[str], folder: Path, environment: Mapping[str, str]
    ) -> None:
        """Start it. Raises `OSError`."""
        self.is_usable = True
        self._loop = asyncio.get_running_loop()
        self._socket, theirs = socket.socketpair()
        self._socket.setblocking(False)
        with theirs:
            self._shell = subprocess.Popen(
                ["/bin/sh", "-c", _SUPERVISOR, "function", *command],
                stdin=subprocess.PIPE,
                stdout=theirs.fileno(),
                stderr=subprocess.PIPE,
                cwd=folder,
                env=environment,
                start_new_session=True,
            )
        assert self._shell.stderr is not None
        self._output = self._shell.stderr.fileno()
        os.set_blocking(self._output, False)
        self._loop.add_reader(self._output, self._read_output)
        self._log = bytearray()
        self._has_started = False

    @property
    def has_ended(self) -> bool:
        """Whether it has ended, or spoken unasked, between two calls."""
        with suppress(BlockingIOError):
            with suppress(ConnectionError):
                self._socket.recv(1)
            return True
        return False

    async def invoke(self, event: bytes, request_id: str, timeout_s: int) -> Result:
        """Make a call."""
        self.is_usable = False
        try:
            result = await self._exchange(event, request_id, timeout_s)
        except TimeoutError:
            result = timed_out(timeout_s)
        except ConnectionError:
            result = failure("Runtime.ExitError", "Runtime exited without providing a reason")
        self._read_output()
        log, self._log = bytes(self._log), bytearray()
        return result._replace(log=log)

    async def _exchange(self, event: bytes, request_id: str, timeout_s: int) -> Result:
        line = b"+"
        if not self._has_started:
            async with asyncio.timeout(START_S + timeout_s):
                line, self._has_started = await self._read_line(), True
        if line == b"+":
            async with asyncio.timeout(timeout_s):
                message = b"%b %d\n%b\n" % (
                    request_id.encode(),
                    timeout_s,
                    event.translate(None, b"\r\n"),
                )
                await self._loop.sock_sendall(self._socket, message)
                line = await self._read_line()
        kind, payload = line[:1], line[1:]
        if len(payload) > PAYLOAD_BYTES_MAX:
            return too_large()
        self.is_usable = kind in (b"+", b"-")
        return Result(
            payload, "" if kind == b"+" else error_in(payload) or "The function has failed"
        )

    async def _read_line(self) -> bytes:
        line = bytearray()
        while not line.endswith(b"\n") and len(line) <= PAYLOAD_BYTES_MAX + 2:
            if not (piece := await self._loop.sock_recv(self._socket, READ_BYTES)):
                raise ConnectionResetError
            line += piece
        return bytes(line[:-1])

    def _read_output(self) -> None:
        with suppress(BlockingIOError):
            if not (piece := os.read(self._output, READ_BYTES)):
                self._loop.remove_reader(self._output)
            self._log += piece
            del self._log[:-LOG_BYTES_MAX]

    def close(self) -> None:
        """Kill it, and the processes that it has started."""
        self._loop.remove_reader(self._output)
        self._socket.close()
        threading.Thread(target=self._shell.communicate, name="function-end", daemon=True).start()
