"""Decides whether a foreign web page may be behind an HTTP request to a port that checks no signatures.

A browser carries any page's requests to every port that it can reach, loopback included. A page has three ways:

- A script or a form sends a request. The browser then names the page in `Origin`.
- A link or an image makes a GET, which has no `Origin`. The page cannot read the answer, but IAM and STS take their
  action from the query, so the GET can have an effect.
- The page points its own name at this machine (DNS rebinding), and can read the answers. Its name is in `Host`.

The pages that may call are the server's own, those on loopback, and those that the operator lists.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import ip_address
from typing import Final

from runtime.settings.addresses import is_loopback

_AUTHORITY: Final = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9_.-]+))(?::\d{1,5})?")
_PRIVATE_SUFFIXES: Final = (".localhost", ".internal", ".svc", ".cluster.local")
"""No public DNS server answers for these names. Docker and Kubernetes use the last three."""
_PROBES: Final = (b"/", b"/ping", b"/healthz", b"/readyz")


def _name_in(authority: str) -> str:
    found = _AUTHORITY.fullmatch(authority)
    return "" if found is None else found[1] or found[2]


@lru_cache(maxsize=64)
def is_private_host(host: str) -> bool:
    """Whether no stranger's DNS server can have given out the name in a `Host` header. Only programs send none."""
    name = _name_in(host.strip().lower())
    with suppress(ValueError):
        ip_address(name)
        return True
    return ("." not in name or name.endswith(_PRIVATE_SUFFIXES)) if name else not host


@dataclass(frozen=True, slots=True)
class WebPages:
    """The pages that may use a port.

    Attributes:
        origins: The values of `--allowed-origins`.
        hosts: The values of `--console-hosts`.
        is_on_loopback: Whether only this machine reaches the port.
    """

    origins: frozenset[str] = frozenset()
    hosts: frozenset[str] = frozenset()
    is_on_loopback: bool = True

    def refusal(self, method: bytes, url: bytes, header: Callable[[bytes], bytes]) -> str:
        """Return why a request is refused; empty if it is not. `header` takes a name in lower case."""
        host, origin, site, mode, agent = (
            header(name).decode("latin-1").strip().lower()
            for name in (b"host", b"origin", b"sec-fetch-site", b"sec-fetch-mode", b"user-agent")
        )
        # A browser leaves `Origin` out only for GET and HEAD. So on a port that was opened to the network on
        # purpose, programs and probes may use any name.
        is_of_no_use_to_page = not origin and (method not in (b"GET", b"HEAD") or url in _PROBES)
        if not (self._knows(host) or (is_of_no_use_to_page and not self.is_on_loopback)):
            return (
                "This endpoint checks no signatures, so it does not answer under a name that a foreign web page "
                "could have pointed here. Use its IP address, or start it with "
                f"--console-hosts {_name_in(host) or 'NAME'}"
            )
        if origin:
            is_allowed = self._allows(origin, host)
        else:
            # Browsers send `Sec-Fetch-Site` only to loopback and over TLS, but all begin `User-Agent` alike.
            is_embedded = site not in ("", "none", "same-origin") and mode != "navigate"
            is_link = method == b"GET" and (bool(site) or agent.startswith("mozilla/"))
            is_allowed = not (is_embedded or (is_link and b"Action=" in url))
        if is_allowed:
            return ""
        return (
            "This endpoint checks no signatures, so only web pages on loopback may call it. To allow another page, "
            f"start it with --allowed-origins {origin or 'ORIGIN'}"
        )

    def _knows(self, host: str) -> bool:
        return is_private_host(host) or not self.hosts.isdisjoint((_name_in(host), "*"))

    def _allows(self, origin: str, host: str) -> bool:
        scheme, _, authority = origin.partition("://")
        name = _name_in(authority)
        # Development servers often print 0.0.0.0 as their address.
        is_local = is_loopback(name) or name.endswith(".localhost") or name == "0.0.0.0"
        is_web = scheme in ("http", "https")
        return origin in self.origins or (is_web and (is_local or authority == host != ""))


LOOPBACK_PAGES: Final = WebPages()
