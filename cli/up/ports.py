"""Ports of a local cluster: chosen once, remembered in `DIR/ports.json`, kept reserved while it runs.

A reservation is a bound socket that does not listen. It keeps the kernel from giving the port to somebody's
outgoing connection while the process that serves there is being restarted, and costs nothing. A process can
bind the same port beside it: with SO_REUSEADDR, as servers commonly do, or, for ports that several routers
share, with SO_REUSEPORT. That holds on Linux only, so elsewhere the reservations end before processes start.

Since a reservation lets others bind beside it, it cannot keep out another cluster that remembers the same number
from an earlier run. So each reservation comes with a lock on its number, and a remembered port needs that lock.
"""

import errno
import json
import logging
import socket
from contextlib import suppress
from pathlib import Path

from runtime import durable, system
from runtime.settings.addresses import format_address

log = logging.getLogger(__name__)

PORTS_FILE = "ports.json"
PORT_MAX = 65535


class PortTaken(Exception):
    """Somebody else listens on a port that was asked for by number; the message is for the user."""


class PortBook:
    """The ports of one data directory.

    Usage: `reserve` every port, `save`, start processes, `close` when they are gone.
    """

    def __init__(self, data_dir: Path, *, is_temporary: bool = False) -> None:
        """Open the book. One that `is_temporary` gives any free ports, and leaves the file as it is."""
        self._is_temporary = is_temporary
        self._path = data_dir / PORTS_FILE
        self._remembered = {} if is_temporary else _load(self._path)
        self._used: dict[str, int] = {}
        self._sockets: list[socket.socket] = []
        self._locks: list[socket.socket] = []

    def reserve(self, name: str, host: str, wanted: int = 0, *, shared: bool = False) -> int:
        """Reserve a port for the use `name` and return its number.

        Args:
            name: What it is for; the number is remembered under it.
            host: Address that will be listened on.
            wanted: The number, or 0: the remembered one when it is still free, else any free one.
            shared: Several processes will listen on it, with SO_REUSEPORT.

        Raises:
            PortTaken: `wanted` is not 0 and somebody listens there, or the host is not ours.
        """
        if wanted:
            try:
                held = _hold(host, wanted, shared=shared)
            except OSError as error:
                raise _refusal(host, wanted, f"--{name.rpartition('/')[2]}-port", error) from error
            self._lock(wanted)  # a number that the user has chosen is used even without its lock
        else:
            held = self._hold_remembered(name, host, shared=shared)
        self._sockets.append(held)
        port = int(held.getsockname()[1])
        self._used[name] = port
        return port

    def _hold_remembered(self, name: str, host: str, *, shared: bool) -> socket.socket:
        remembered = self._remembered.get(name, 0)
        if remembered:
            with suppress(OSError):
                if self._lock(remembered):
                    return _hold(host, remembered, shared=shared)
            log.warning(
                "remembered port is taken, choosing another",
                extra={"name_of_port": name, "port": remembered},
            )
        try:
            while True:
                held = _hold(host, 0, shared=shared)
                port = held.getsockname()[1]
                # A process that is new must not displace one of an earlier run whose turn comes later.
                if port not in self._remembered.values() and self._lock(port):
                    return held
                held.close()
        except OSError as error:
            raise _refusal(host, 0, "", error) from error

    def _lock(self, port: int) -> bool:
        """Lock a port's number until `lend` or `close`. Return False if a book has locked it already.

        The lock is a name in Linux's abstract namespace of Unix sockets. That has the scope of ports, which is the
        network namespace, and it ends with its process.
        """
        if not system.CAN_RESERVE_PORTS:
            return True
        try:
            self._locks.append(lock := system.unix_socket())
            lock.bind(f"\0quorate-port-{port}")
        except OSError as error:
            return error.errno != errno.EADDRINUSE  # a sandbox may forbid such names
        return True

    def save(self) -> None:
        """Remember what was reserved, besides what earlier clusters of this directory used."""
        if not self._is_temporary:
            content = json.dumps({**self._remembered, **self._used}, indent=2, sort_keys=True)
            durable.write_file(self._path, content + "\n", draft=f".{PORTS_FILE}.new")
        if not system.CAN_RESERVE_PORTS:
            self.close()

    def lend(self) -> None:
        """Let other books reserve these ports by their numbers. Nobody who asks for any free port gets one."""
        for held in self._sockets:
            system.reuse_address(held)
        self._unlock()

    def _unlock(self) -> None:
        while self._locks:
            self._locks.pop().close()

    def close(self) -> None:
        """Give all reservations back. Idempotent."""
        while self._sockets:
            self._sockets.pop().close()
        self._unlock()


def remembered_ports(data_dir: Path, use: str) -> list[str]:
    """Names of processes of earlier runs that have a port for this use."""
    found = (name.rpartition("/") for name in _load(data_dir / PORTS_FILE))
    return [name for name, _, its_use in found if its_use == use]


def remembered_port(data_dir: Path, name: str) -> int:
    """The port that an earlier run had for the use `name`; 0 if none had one."""
    return _load(data_dir / PORTS_FILE).get(name, 0)


def check_free(host: str, port: int, flag: str) -> None:
    """Check that an address is free to listen on.

    Args:
        host: The address.
        port: The port.
        flag: The flag that chose the port, for the message.

    Raises:
        PortTaken: It is not free.
    """
    if port > PORT_MAX:
        raise PortTaken(f"there is no port {port}; choose a lower one with {flag}")
    try:
        _hold(host, port, shared=True).close()
    except OSError as error:
        raise _refusal(host, port, flag, error) from error


def _refusal(host: str, port: int, flag: str, error: OSError) -> PortTaken:
    where = f"cannot listen on {format_address(host, port) if port else host}: {error.strerror}"
    if error.errno in (errno.EADDRINUSE, errno.EACCES):
        return PortTaken(f"{where}; choose another port with {flag} (0: any free one)")
    return PortTaken(f"{where}; --host must be an address of this machine")


def _load(path: Path) -> dict[str, int]:
    try:
        raw = json.loads(path.read_text(encoding="utf-8"))
        return {str(name): int(port) for name, port in raw.items() if 0 < int(port) <= PORT_MAX}
    except OSError:
        return {}
    except (ValueError, AttributeError, TypeError):
        log.warning("ports file is damaged, choosing new ports", extra={"path": str(path)})
        return {}


def _hold(host: str, port: int, *, shared: bool) -> socket.socket:
    family, _, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    if port:
        # SO_REUSEPORT would share the port with any other listener of this user that set it too, a second
        # cluster's routers for one, and split the clients' requests between the two. This bind fails then.
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            system.reuse_address(probe)
            probe.bind(address)
    held = socket.socket(family, socket.SOCK_STREAM)
    try:
        system.share_port(held)
        if not shared:
            system.reuse_address(held)
        held.bind(address)
    except OSError:
        held.close()
        raise
    return held
