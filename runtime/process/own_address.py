"""Where other machines reach a server of this process."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from runtime.settings.addresses import format_address, parse_listen


async def own_address(listen: str, port: int, peers: Iterable[str]) -> str:
    """The address that `listen` stands for. For every interface, that of the one which leads to the storage nodes.

    Args:
        listen: `host:port` as the server was configured.
        port: The port that it got.
        peers: Addresses of storage nodes.

    Returns:
        `host:port`; empty if no interface leads to any peer.
    """
    host = parse_listen(listen)[0]
    if host not in ("0.0.0.0", "::"):
        return format_address(host, port)
    for peer in peers:
        with suppress(OSError, ValueError):
            # Connecting a datagram socket sends nothing; the kernel only chooses the route.
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                asyncio.DatagramProtocol, remote_addr=parse_listen(peer)
            )
            host = transport.get_extra_info("sockname")[0]
            transport.close()
            return format_address(host, port)
    return ""
