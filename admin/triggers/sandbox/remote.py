"""Has a function runner unpack and run an admin's zip files."""

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from admin.triggers.sandbox.certificates import authorities_for
from admin.triggers.sandbox.interface import Ending
from admin.triggers.sandbox.messages import Channel, Ended, Start, Started, Unpack, Unpacked
from runtime import system
from runtime.bulkheads.threads import MOUNTED_FILES

ANSWER_S: Final = 120.0
"""How long the runner may take to answer. Unpacking 100,000 files on a slow disk takes the longest."""


@asynccontextmanager
async def _asking(address: Path) -> AsyncIterator[Channel]:
    """Connect for one request. The connection stays open unless that fails; errors name the runner."""
    connection = system.unix_socket()
    channel = Channel(connection)
    try:
        connection.connect(str(address))  # a Unix socket connects or fails at once
        async with asyncio.timeout(ANSWER_S):
            yield channel
    except BaseException as error:
        channel.close()
        if isinstance(error, OSError):
            reason = str(error) or "no answer"
            raise OSError(f"the function runner at {address}: {reason}") from None
        raise


class RemoteProcess:
    """See `Process`."""

    def __init__(self, channel: Channel, started: Started) -> None:
        """Take over the descriptors that have come with `started`. Raises `OSError`."""
        if len(channel.descriptors) != 2:
            raise ConnectionError("the process's descriptors are missing")
        self.output = channel.descriptors[1]
        os.set_blocking(self.output, False)
        self.listener = socket.socket(fileno=channel.descriptors[0])
        self.listener.setblocking(False)
        channel.descriptors.clear()
        self.user_id = started.user_id
        self.ended: asyncio.Future[Ending] = asyncio.get_running_loop().create_future()
        self._waiting = asyncio.create_task(self._wait(channel))
        # Closing the connection makes the runner kill the process.
        self._waiting.add_done_callback(lambda _: channel.close())

    async def _wait(self, channel: Channel) -> None:
        try:
            ended = await channel.receive(Ended)
        except OSError:
            self.ended.set_result(Ending(-9, is_lost=True))
        else:
            self.ended.set_result(Ending(ended.status, ended.is_out_of_memory))

    def close(self) -> None:
        """See `Process`."""
        self._waiting.cancel()
        if not self.ended.done():
            self.ended.set_result(Ending(-9))
        if self.listener.fileno() >= 0:
            self.listener.close()
            os.close(self.output)


class RemoteFiles:
    """See `Files`. The runner keeps the folders for as long as this object's connection lasts."""

    def __init__(self, address: Path, channel: Channel, paths: Unpacked) -> None:
        self.task, self.opt, self.tmp = Path(paths.task), Path(paths.opt), Path(paths.tmp)
        self._address, self._channel = address, channel

    @property
    def is_lost(self) -> bool:
        """See `Files`."""
        return self._channel.has_input

    async def start(
        self, command: Sequence[str], environment: Mapping[str, str], memory_mb: int
    ) -> RemoteProcess:
        """See `Files`."""
        authorities = await MOUNTED_FILES.run(authorities_for, environment)
        request = Start(str(self.task), [*command], {**environment}, authorities, memory_mb)
        async with _asking(self._address) as channel:
            await channel.send(request)
            started = await channel.receive(Started)
            return RemoteProcess(channel, started)

    def close(self) -> None:
        """See `Files`."""
        self._channel.close()


class RemoteSandbox:
    """See `Sandbox`. If the runner is away, functions wait for it: they never run beside the admin instead."""

    def __init__(self, address: Path) -> None:
        self._address = address

    async def unpack(self, code: bytes, layers: Sequence[bytes]) -> RemoteFiles:
        """See `Sandbox`."""
        archives = [code, *layers]
        async with _asking(self._address) as channel:
            await channel.send(Unpack([len(each) for each in archives]))
            for each in archives:
                await channel.send_bytes(each)
            return RemoteFiles(self._address, channel, await channel.receive(Unpacked))
