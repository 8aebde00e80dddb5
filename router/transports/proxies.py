"""The caller's address behind a load balancer: the PROXY protocol or `X-Forwarded-For`, of listed proxies only.

Just one of the two is believed. A proxy that adds one passes a client's forgery of the other along.
"""

import asyncio
import logging
import re
from collections.abc import Callable, Sequence
from ipaddress import IPv6Address, ip_address
from typing import Final, NamedTuple, TypeAlias, cast

from runtime.settings.listeners import Network

log = logging.getLogger(__name__)

MakeProtocol: TypeAlias = Callable[[str], asyncio.BaseProtocol]
"""Returns a connection's protocol. It takes the address that a proxy has named, or an empty one."""

HEADER_TIMEOUT_S: Final = 5.0

_SHORTEST: Final = len(b"PROXY UNKNOWN\r\n")
_LINE_BYTES_MAX: Final = 107
_LINE: Final = re.compile(rb"PROXY (?:UNKNOWN.*|TCP[46] (\S+) \S+ \d+ \d+)\r\n")
_SIGNATURE: Final = b"\r\n\r\n\x00\r\nQUIT\n"
_FIXED_BYTES: Final = 16
_LOCAL, _PROXIED = 0x20, 0x21
_ADDRESS_BYTES: Final = {0x11: 4, 0x21: 16}  # TCP over IPv4 and IPv6
_WITH_PORT: Final = re.compile(r"\[(.+)\](?::\d+)?|([\d.]+):\d+")


def _normal(address: str | bytes) -> str:
    """Return an address as policies compare it. Raises `ValueError`."""
    found = ip_address(address)
    return str(
        found.ipv4_mapped or IPv6Address(found.packed) if isinstance(found, IPv6Address) else found
    )


def missing_bytes(data: bytes) -> int:
    """Return how many more bytes a PROXY header that begins so has at least. Raises `ValueError` if it is none."""
    if len(data) < _SHORTEST:
        return _SHORTEST - len(data)
    if data.startswith(_SIGNATURE):
        return (
            1
            if len(data) < _FIXED_BYTES
            else _FIXED_BYTES + int.from_bytes(data[14:16]) - len(data)
        )
    if not data.startswith(b"PROXY ") or len(data) > _LINE_BYTES_MAX:
        raise ValueError
    return 0 if data.endswith(b"\n") else 1 if data.endswith(b"\r") else 2


def source_of(header: bytes) -> str:
    """Return the address in a PROXY header of version 1 or 2; empty for the proxy's own. Raises `ValueError`."""
    if line := _LINE.fullmatch(header):
        return _normal(line[1].decode()) if line[1] else ""
    size = _ADDRESS_BYTES.get(header[13], 0) if header[12] == _PROXIED else 0
    if (
        not header.startswith(_SIGNATURE)
        or header[12] not in (_LOCAL, _PROXIED)
        or len(header) < _FIXED_BYTES + 2 * size
    ):
        raise ValueError
    return _normal(header[_FIXED_BYTES : _FIXED_BYTES + size]) if size else ""


class Proxies(NamedTuple):
    """The trusted proxies, and whether they speak the PROXY protocol instead of adding `X-Forwarded-For`."""

    networks: Sequence[Network] = ()
    use_protocol: bool = False

    def trusts(self, address: str) -> bool:
        """Whether this is the address of a listed proxy."""
        return bool(address) and any(ip_address(address) in each for each in self.networks)

    def accept(self, make: MakeProtocol, pending: set[asyncio.Transport]) -> asyncio.BaseProtocol:
        """Return the protocol for a new connection.

        It is in `pending` until its header has come. A stopping server must end those, or the loop cannot close.
        """
        return _HeaderReader(self, make, pending) if self.use_protocol else make("")

    def forwarded_for(self, header: str) -> str:
        """Return the last address that is no listed proxy's, since all before it is hearsay; empty if malformed."""
        address = ""
        for entry in reversed(header.split(",")):
            with_port = _WITH_PORT.fullmatch(entry.strip())
            try:
                address = _normal(with_port[1] or with_port[2] if with_port else entry.strip())
            except ValueError:
                return ""
            if not self.trusts(address):
                break
        return address


NO_PROXIES: Final = Proxies()


class _HeaderReader(asyncio.BufferedProtocol):
    """Reads a listed proxy's header and not a byte more, then hands the socket over."""

    def __init__(
        self, proxies: Proxies, make: MakeProtocol, pending: set[asyncio.Transport]
    ) -> None:
        self._proxies, self._make, self._pending = proxies, make, pending
        self._header, self._buffer = b"", bytearray(_SHORTEST)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._pending.add(self._transport)
        self._timer = asyncio.get_running_loop().call_later(HEADER_TIMEOUT_S, self._transport.abort)
        self._peer = (transport.get_extra_info("peername") or ("",))[0]
        if not self._proxies.trusts(self._peer):
            self._hand_over("")

    def connection_lost(self, _error: Exception | None) -> None:
        self._timer.cancel()
        self._pending.discard(self._transport)

    def get_buffer(self, _sizehint: int) -> bytearray:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._header += self._buffer[:nbytes]
        try:
            self._buffer = bytearray(missing_bytes(self._header))
            if not self._buffer:
                self._hand_over(source_of(self._header))
        except ValueError:
            log.warning(
                "a trusted proxy sent no valid PROXY header", extra={"source_ip": self._peer}
            )
            self._transport.abort()

    def _hand_over(self, source: str) -> None:
        self._timer.cancel()
        self._pending.discard(self._transport)
        self._transport.set_protocol(protocol := self._make(source))
        protocol.connection_made(self._transport)
