"""The socket at which a router listens, and how a supervisor keeps it open while the router restarts.

By default AWS's SDKs give up within 0.2 s of a refused connection. At a socket that stays open they wait in the
kernel's backlog instead, until the next router accepts them. The supervisor passes it as standard input, as inetd
does, because only the standard streams outlive a router's own restart.
"""

import os
import socket
from collections.abc import Mapping
from typing import Any, Final

from runtime import system
from runtime.settings.addresses import parse_listen

BACKLOG: Final = 4096
STDIN_LISTENS: Final = "QUORATE_STDIN_LISTENS"
"""The variable by which a supervisor says that standard input is the socket for HTTP. It is no setting."""


def listening_socket(family: int, address: Any) -> socket.socket:
    """Return a socket that does not block, and whose port other processes may share. Raises `OSError`."""
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        system.reuse_address(listener)
        system.share_port(listener)
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.setblocking(False)
        listener.bind(address)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def hold_socket(listen: str) -> socket.socket:
    """Listen at the first address of `host:port`, for a router that is to inherit the socket. Raises `OSError`."""
    family, *_, address = socket.getaddrinfo(*parse_listen(listen), type=socket.SOCK_STREAM)[0]
    return listening_socket(family, address)


def inherited_socket(environment: Mapping[str, str]) -> socket.socket | None:
    """Return a copy of the socket that this process's supervisor holds for it, if there is one."""
    if STDIN_LISTENS not in environment:
        return None
    listener = socket.socket(fileno=os.dup(0))
    listener.setblocking(False)
    return listener
