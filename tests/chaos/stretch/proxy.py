"""The network between regions: a proxy on loopback that delays what passes, and holds it while a link is cut.

It is a process of its own, so that nothing the clients and checkers compute can stall it. It ends with its input.
Its control socket takes a JSON list, a method of `Proxy` with its arguments, and answers in JSON.

A cut link is a black hole: nothing passes, not even the end of a connection, and nobody is told. That is harsher
than a real one, where the kernel reports data that stays unacknowledged. When the link is mended, what was held
arrives late.
"""

import asyncio
import json
import sys
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

from runtime import system

LOOPBACK: Final = "127.0.0.1"
WATCH_S: Final = 0.05
"""The interval of the timer by which the proxy notices its own stalls. Shorter ones change no result."""
HELD_BYTES_MAX: Final = 4 << 20
"""What one direction of a connection may have under way. Beyond it the sender waits, as under a full window."""


@dataclass
class Link:
    """The way between two regions, and the connections that wait for it to be mended."""

    one_way_s: float
    is_cut: bool = False
    waiting: set["End"] = field(default_factory=set)


class End(asyncio.Protocol):
    """One of the two sockets of a proxied connection. It passes what it receives to the other one, later."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self.other: End
        self.transport: Any = None
        self._queue: deque[tuple[float, bytes]] = deque()  # when each is due; no bytes: the end
        self._held_bytes = 0
        self._has_timer = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        self.other.deliver()

    def data_received(self, data: bytes) -> None:
        self._held_bytes += len(data)
        if self._held_bytes > HELD_BYTES_MAX:
            self.transport.pause_reading()
        self._pass_on(data)

    def connection_lost(self, _: Exception | None) -> None:
        self._pass_on(b"")

    def _pass_on(self, data: bytes) -> None:
        self._queue.append((time.monotonic() + self.link.one_way_s, data))
        self.deliver()

    @property
    def overdue_bytes(self) -> int:
        """What would have arrived by now without a cut."""
        now = time.monotonic()
        return sum(len(data) for due, data in self._queue if due <= now)

    def deliver(self) -> None:
        """Write what is due to the other socket, and set a timer for the rest."""
        target = self.other.transport
        if self.link.is_cut:
            self.link.waiting.add(self)
        if self.link.is_cut or self._has_timer or target is None:
            return
        while self._queue and self._queue[0][0] <= time.monotonic():
            _, data = self._queue.popleft()
            if self._held_bytes > HELD_BYTES_MAX >= self._held_bytes - len(data):
                self.transport.resume_reading()
            self._held_bytes -= len(data)
            if not data:
                target.close()
            elif not target.is_closing():
                target.write(data)
        if self._queue:
            self._has_timer = True
            # The loop rounds to milliseconds, and must not wake too early.
            wait_s = max(self._queue[0][0] - time.monotonic(), 0.0) + 0.0005
            asyncio.get_running_loop().call_later(wait_s, self._on_timer)

    def _on_timer(self) -> None:
        self._has_timer = False
        self.deliver()


class Proxy:
    """All links, and a listener for each port that a region reaches in another one."""

    def __init__(self, directory: Path, round_trips: list[tuple[str, str, float]]) -> None:
        """Create; `directory` is that of `quorate up --regions`, and the round trips are in seconds."""
        self._directory = directory
        self._links = {frozenset(pair): Link(seconds / 2) for *pair, seconds in round_trips}
        self._regions = frozenset().union(*self._links)
        self._routes: dict[tuple[str, int], asyncio.Server] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._stall_s = 0.0
        self._watch(time.monotonic())

    async def route(self, region: str, port: int, owner: str = "") -> int:
        """Return the port at which a region reaches `port`, which is in the region `owner` if that is given."""
        link = self._links.get(frozenset((region, owner or self._owner(port))))
        if link is None:
            return port
        if (region, port) not in self._routes:
            accept: Callable[[], End] = partial(self._accept, link, port)
            server = await asyncio.get_running_loop().create_server(accept, LOOPBACK, 0)
            # Another process of the region may have asked meanwhile, and uses the server that it got.
            if self._routes.setdefault((region, port), server) is not server:
                server.close()
        return int(self._routes[region, port].sockets[0].getsockname()[1])

    async def cut(self, pairs: list[list[str]]) -> None:
        """Cut exactly the links between these pairs of regions, and mend all others."""
        for pair, link in self._links.items():
            link.is_cut = pair in map(frozenset, pairs)
            waiting, link.waiting = link.waiting, set()
            for end in waiting:
                end.deliver()

    async def held_bytes(self) -> int:
        """Return how many bytes the links that are cut are holding back."""
        return sum(end.overdue_bytes for link in self._links.values() for end in link.waiting)

    async def longest_stall(self) -> float:
        """Return the longest time since the last call for which the proxy did not run, in seconds."""
        stall_s, self._stall_s = self._stall_s, 0.0
        return stall_s

    def _watch(self, due: float) -> None:
        now = time.monotonic()
        self._stall_s = max(self._stall_s, now - due)
        asyncio.get_running_loop().call_later(WATCH_S, self._watch, now + WATCH_S)

    def _owner(self, port: int) -> str:
        """Return the region of a port by the books of `quorate up`; empty if none has it."""
        for path in (*self._directory.glob("ports.json"), *self._directory.glob("*/ports.json")):
            for use, number in json.loads(path.read_text()).items():
                if number == port:
                    name = f"{path.relative_to(self._directory)} {use}"
                    return next((region for region in self._regions if region in name), "")
        return ""

    def _accept(self, link: Link, port: int) -> End:
        near, far = End(link), End(link)
        near.other, far.other = far, near

        async def connect() -> None:
            try:
                await asyncio.get_running_loop().create_connection(lambda: far, LOOPBACK, port)
            except OSError as error:
                far.connection_lost(error)

        task = asyncio.create_task(connect())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return near


async def serve(control: str, directory: str, round_trips: str) -> None:
    """Answer on the control socket until the input ends."""
    proxy = Proxy(Path(directory), json.loads(round_trips))

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        method, *arguments = json.loads(await reader.readline())
        writer.write(json.dumps(await getattr(proxy, method)(*arguments)).encode())
        writer.close()

    server = await asyncio.start_unix_server(answer, control)
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    server.close()


if __name__ == "__main__":
    system.run_loop(serve(*sys.argv[1:]))
