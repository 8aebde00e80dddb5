"""Opens connections to host names, which it looks up in threads of its own.

uvloop has two threads for the look-ups of all names, and no bound on those that wait. So two look-ups of a webhook
whose name server is down would keep a process from reaching its own cluster.
"""

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Final

from runtime.bulkheads.threads import Threads

NAMES_MAX: Final = 32
"""Names that one resolver looks up at a time. A further one fails at once."""


class Resolver:
    """Looks each name up once at a time, so a name that hangs takes one thread however often it is dialled."""

    def __init__(self, name: str) -> None:
        self._threads = Threads(name, NAMES_MAX, None)
        self._under_way: dict[str, Future[list[Any]]] = {}

    async def connect(
        self,
        protocol: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        tls: ssl.SSLContext | None = None,
    ) -> tuple[asyncio.Transport, asyncio.BaseProtocol]:
        """Do what `loop.create_connection` does. The caller sets the deadline. Raises `OSError`."""
        loop = asyncio.get_running_loop()
        if _is_address(host):
            return await loop.create_connection(protocol, host, port, ssl=tls)
        name = None if tls is None else host
        errors = []
        # The loop makes each socket. If it were given one, a cancelled call could close the descriptor twice.
        for *_, (address, *_) in await self._look_up(host):
            try:
                return await loop.create_connection(
                    protocol, address, port, ssl=tls, server_hostname=name
                )
            except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
                raise  # the server was reached
            except OSError as error:
                errors.append(error)
        # A machine without IPv6 cannot reach such an address, which says less than a refusal at another one.
        raise next((each for each in errors if isinstance(each, ConnectionError)), errors[0])

    async def _look_up(self, host: str) -> list[Any]:
        self._under_way = {name: each for name, each in self._under_way.items() if not each.done()}
        if host not in self._under_way:
            if len(self._under_way) >= NAMES_MAX:
                raise socket.gaierror(socket.EAI_AGAIN, f"{NAMES_MAX} other names are looked up")
            self._under_way[host] = self._threads.submit(
                socket.getaddrinfo, host, None, type=socket.SOCK_STREAM
            )
        found = self._under_way[host]
        # A callback on the look-up would stay for as long as that hangs, one for each caller that has given up.
        pause_s = 0.0005
        while not found.done():
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, 0.02)
        return found.result()


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


CLUSTER_NAMES: Final = Resolver("cluster-names")
"""For links to storage nodes."""
OUTSIDE_NAMES: Final = Resolver("outside-names")
"""For webhooks, functions, key services and identity providers."""
