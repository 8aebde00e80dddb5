"""A function runner: unpacks zip files and runs their processes for admins, as its own user."""

import asyncio
import logging
import socket
from contextlib import closing, suppress
from pathlib import Path
from typing import Final
from zipfile import BadZipFile

from admin.triggers.sandbox.certificates import VARIABLES
from admin.triggers.sandbox.local import LocalFiles, LocalProcess
from admin.triggers.sandbox.memory import MemoryWatch
from admin.triggers.sandbox.messages import (
    Channel,
    Ended,
    Message,
    Refused,
    Start,
    Started,
    Unpack,
    Unpacked,
)
from runtime import durable

log = logging.getLogger(__name__)

STOP_S: Final = 8.0
"""How long a runner that is told to stop lets its processes go on. An admin that stops with it needs five."""
ACCEPT_PAUSE_S: Final = 1.0
"""The pause after a connection could not be accepted, as when all descriptors are in use."""


class Runner:
    """Serves the connections that `messages` describes."""

    def __init__(self, folder: Path) -> None:
        """Create a runner that unpacks functions below `folder`."""
        self._folder = folder
        self._files: dict[str, LocalFiles] = {}  # by their folder `task`
        self._memory = MemoryWatch()
        self._connections: set[asyncio.Task[None]] = set()

    async def serve(self, listener: socket.socket, stop: asyncio.Event) -> None:
        """Serve until `stop` is set and the admins have let go, or `STOP_S` has passed."""
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(self._memory.run())
            accepting = group.create_task(self._accept(listener))
            await stop.wait()
            accepting.cancel()
            if self._connections:
                await asyncio.wait(self._connections, timeout=STOP_S)
            for task in (watching, *self._connections):
                task.cancel()
            await asyncio.gather(*self._connections, return_exceptions=True)

    async def _accept(self, listener: socket.socket) -> None:
        listener.setblocking(False)
        while True:
            try:
                connection, _ = await asyncio.get_running_loop().sock_accept(listener)
            except OSError as error:
                log.warning("cannot accept a connection", extra={"reason": str(error)})
                await asyncio.sleep(ACCEPT_PAUSE_S)
                continue
            task = asyncio.create_task(self._answer(Channel(connection)))
            self._connections.add(task)
            task.add_done_callback(self._connections.discard)

    async def _answer(self, channel: Channel) -> None:
        with closing(channel):
            try:
                request: Message = await channel.receive(Unpack, Start)
                if isinstance(request, Unpack):
                    await self._keep_files(channel, request)
                elif isinstance(request, Start):
                    await self._run(channel, request)
            except (OSError, BadZipFile) as error:
                with suppress(OSError):
                    await channel.send(Refused(str(error)))

    async def _keep_files(self, channel: Channel, request: Unpack) -> None:
        files = await self._unpack(channel, request)
        self._files[str(files.task)] = files
        try:
            await channel.send(Unpacked(str(files.task), str(files.opt), str(files.tmp)))
            await channel.wait_for_input()
        finally:
            self._files.pop(str(files.task)).close()

    async def _unpack(self, channel: Channel, request: Unpack) -> LocalFiles:
        if not (archives := [await channel.receive_bytes(size) for size in request.sizes]):
            raise OSError("no zip file was sent")
        return await asyncio.to_thread(LocalFiles, archives[0], archives[1:], self._folder)

    async def _run(self, channel: Channel, request: Start) -> None:
        if (files := self._files.get(request.task)) is None:
            raise OSError("the function's files are gone")
        environment = request.environment | _write_authorities(request, files.task.parent)
        with closing(LocalProcess(request.command, files.task, environment)) as process:
            limit = self._memory.watch(process, request.memory_mb)
            await channel.send(
                Started(process.user_id), [process.listener.fileno(), process.output]
            )
            closed = asyncio.ensure_future(channel.wait_for_input())
            try:
                await asyncio.wait((closed, process.ended), return_when=asyncio.FIRST_COMPLETED)
            finally:
                closed.cancel()
                await asyncio.wait((closed,))
            if process.ended.done():
                await channel.send(Ended(process.ended.result().status, limit.is_exceeded))


def _write_authorities(request: Start, folder: Path) -> dict[str, str]:
    """Write the CA files that the admin has sent, and return the variables that name them."""
    paths = {name: folder / f"{name}.pem" for name in VARIABLES if name in request.authorities}
    for name, path in paths.items():
        # Another process of the function may be reading the file.
        durable.write_file(path, request.authorities[name], draft=f"{name}.new", fsync=False)
    return {name: str(path) for name, path in paths.items()}
