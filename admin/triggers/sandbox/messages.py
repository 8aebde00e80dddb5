"""What an admin and a function runner say to each other, over a Unix socket.

Each connection stands for one thing, which lasts until either side closes it:

    a function's folders   the admin sends `Unpack` and the zip files; the runner answers `Unpacked`
    a process              the admin sends `Start`; the runner answers `Started`, and later `Ended`

`Started` comes with the descriptors of the process's listener and output. So calls and logs do not pass through
the runner, and the two need not share a network. Nothing here is stored, but an admin may meet the runner of the
next or the last release: add fields only with defaults.

Functions run as the runner's user, so the admin trusts an answer no more than it trusts a function.
"""

import asyncio
import os
import socket
from collections.abc import Sequence
from typing import Final, TypeVar

import msgspec

MESSAGE_BYTES_MAX: Final = 8 << 20
"""The largest message. It has room for the CA files of a `Start`. Zip files are not part of a message."""
_LENGTH_BYTES: Final = 4
"""The size of the length that precedes each message."""
_READ_BYTES: Final = 256 << 10
"""The most bytes of one read from the socket, so that a large zip file arrives in pieces."""
_DESCRIPTORS_MAX: Final = 2
"""The file descriptors that a connection may pass: a process's listening socket, and its output."""


class Message(msgspec.Struct, tag=True, frozen=True):
    """Any message. On the socket it is its length, and then MessagePack."""


class Unpack(Message, frozen=True):
    """Asks for a function's folders. Zip files of these sizes follow: first the function's, then its layers'."""

    sizes: list[int]


class Unpacked(Message, frozen=True):
    """The paths of `Files`."""

    task: str
    opt: str
    tmp: str


class Start(Message, frozen=True):
    """Asks for a process in the folder `task`. `authorities` has the content of CA files, by their variables."""

    task: str
    command: list[str]
    environment: dict[str, str]
    authorities: dict[str, bytes]
    memory_mb: int


class Started(Message, frozen=True):
    """The process runs."""

    user_id: int


class Ended(Message, frozen=True):
    """The process has ended; see `Ending`."""

    status: int
    is_out_of_memory: bool


class Refused(Message, frozen=True):
    """The runner cannot do what was asked."""

    reason: str


_DECODER: Final = msgspec.msgpack.Decoder(Unpack | Unpacked | Start | Started | Ended | Refused)
_Expected = TypeVar("_Expected", bound=Message)


class Channel:
    """One connection. Its methods raise `OSError`, also for a `Refused` and for a message that makes no sense.

    Attributes:
        descriptors: Those that have arrived. `close` closes the ones that are still in the list.
    """

    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        self.descriptors: list[int] = []
        self._socket, self._loop = connection, asyncio.get_running_loop()

    async def send(self, message: Message, descriptors: Sequence[int] = ()) -> None:
        """Send a message. Only the first one of each side may have descriptors, because it finds room at once."""
        body = msgspec.msgpack.encode(message)
        data = len(body).to_bytes(_LENGTH_BYTES) + body
        sent = socket.send_fds(self._socket, [data[:1]], descriptors) if descriptors else 0
        await self.send_bytes(data[sent:])

    async def send_bytes(self, data: bytes) -> None:
        """Send bytes that a message has announced."""
        await self._loop.sock_sendall(self._socket, data)

    async def receive(self, *kinds: type[_Expected]) -> _Expected:
        """Return the next message, which must be of one of these kinds."""
        length = int.from_bytes(await self.receive_bytes(_LENGTH_BYTES))
        if length > MESSAGE_BYTES_MAX:
            raise ConnectionError("a message is too large")
        try:
            message = _DECODER.decode(await self.receive_bytes(length))
        except (ValueError, RecursionError, msgspec.DecodeError) as error:
            raise ConnectionError(f"a message cannot be read: {error}") from None
        if isinstance(message, Refused):
            raise OSError(message.reason[:1000])
        if not isinstance(message, kinds):
            raise ConnectionError(f"the message {type(message).__name__} was not expected")
        return message

    async def receive_bytes(self, length: int) -> bytes:
        """Return the next bytes."""
        pieces = []
        while length > 0:
            await self.wait_for_input()
            piece, descriptors, _, _ = socket.recv_fds(
                self._socket, min(length, _READ_BYTES), _DESCRIPTORS_MAX
            )
            self.descriptors += descriptors
            if not piece or len(self.descriptors) > _DESCRIPTORS_MAX:
                raise ConnectionResetError("the connection has ended")
            pieces.append(piece)
            length -= len(piece)
        return b"".join(pieces)

    @property
    def has_input(self) -> bool:
        """Whether the other side has sent something or has closed the connection."""
        try:
            self._socket.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    async def wait_for_input(self) -> None:
        """Return once `has_input`. The channel must not be closed meanwhile: cancel this first."""
        while not self.has_input:
            is_readable = asyncio.Event()
            self._loop.add_reader(self._socket, is_readable.set)
            try:
                await is_readable.wait()
            finally:
                self._loop.remove_reader(self._socket)

    def close(self) -> None:
        """End the connection."""
        self._socket.close()
        while self.descriptors:
            os.close(self.descriptors.pop())
