"""Tells TLS connections from plain ones, and counts those that an operator wants to know of."""

import logging
from typing import Final

log = logging.getLogger(__name__)

FIRST_BYTES: Final = 3
LOGGED_MAX: Final = 32
"""Maximum distinct lines logged between two calls of `forget_logged`. Further events are only counted."""


def begins_tls(first_bytes: bytes) -> bool:
    """Whether a connection's `FIRST_BYTES` begin a TLS handshake record.

    HTTP begins with letters. On a link these bytes would announce a hello of more than 64 KB.
    """
    return b"\x16\x03\x01" <= first_bytes[:FIRST_BYTES] <= b"\x16\x03\x04"


class Connections:
    """Plain and refused connections on the ports that share a certificate.

    Attributes:
        plain_open: Plain connections that are open now.
        plain_accepted: Plain connections since the start.
        refused: Connections and calls that were refused since the start.
    """

    def __init__(self, advice: str = "") -> None:
        """Create the counters. `advice` is logged with each refusal."""
        self._advice = {"advice": advice} if advice else {}
        self.plain_open = self.plain_accepted = self.refused = 0
        self._logged: set[tuple[str, str]] = set()

    def plain_opened(self, peer: str) -> None:
        """Count a plain connection from this host."""
        self.plain_open += 1
        self.plain_accepted += 1
        if self._is_new(peer, ""):
            log.info("connection without TLS", extra={"peer": peer})

    def plain_closed(self) -> None:
        """Count the end of a plain connection."""
        self.plain_open -= 1

    def refuse(self, peer: str, reason: str) -> None:
        """Count a refusal, ours or the peer's."""
        self.refused += 1
        if self._is_new(peer, reason):
            log.warning("TLS refused", extra={"peer": peer, "reason": reason, **self._advice})

    def forget_logged(self) -> None:
        """Log each peer and reason once more."""
        self._logged.clear()

    def _is_new(self, peer: str, reason: str) -> bool:
        if len(self._logged) >= LOGGED_MAX or (peer, reason) in self._logged:
            return False
        self._logged.add((peer, reason))
        return True
