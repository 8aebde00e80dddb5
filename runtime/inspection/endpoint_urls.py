"""The topic with which a router tells where clients may reach it. Its answer is a list of URLs, as JSON."""

from collections.abc import Iterable
from typing import Final

from cryptography import x509

from runtime.process.own_address import own_address
from runtime.process.tls.ports import EndpointTls
from runtime.settings.addresses import format_address, parse_listen

TOPIC: Final = "endpoint-urls"


async def endpoint_urls(listen: str, tls: EndpointTls | None, peers: Iterable[str]) -> list[str]:
    """Return the URLs of a router that listens at `listen`, and has storage nodes at `peers`.

    With TLS they have the names in its certificate, since a client accepts no others. Some of them may lead to
    other routers, or nowhere: only the client can find that out.
    """
    port = parse_listen(listen)[1]
    if tls is None:
        address = await own_address(listen, port, peers)
        return [f"http://{address}"] if address else []
    try:
        extensions = tls.folder.current().chain[0].extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    hosts = [str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress)]
    return [f"https://{format_address(host, port)}" for host in hosts if "*" not in host]
