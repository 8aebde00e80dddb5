"""The interface for outbound HTTP calls. A process gets it as `Platform.http`; `pool.py` implements it.

A call has one deadline and a limit on the size of its answer. It follows no redirect, uses no proxy and is never
repeated, so it reaches the address in its URL and no other.
"""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol
from urllib.parse import urlsplit

_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpRequest:
    """One call. The URL, the headers and the body may hold secrets, so `repr` omits them.

    Attributes:
        method: Such as `GET`.
        url: With the scheme `http` or `https`. A user and a password in it are not sent.
        headers: `host` and `content-length` are added. With `connection: close` the connection is not kept.
        body: Sent as it is.
        timeout_s: The limit for the whole call, from the wait for a connection to the answer's last byte.
        connect_timeout_s: A shorter limit for getting a connection, if there is one.
        answer_bytes_max: The limit for the answer's head and body together.
        tls: Verifies the server of an `https` URL; None trusts the system's CAs. See `runtime.trust`.
        reads_success_body: If false, a status of 2xx ends the call at once, with an empty body.
    """

    method: str
    url: str = field(repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    body: bytes = field(default=b"", repr=False)
    timeout_s: float
    connect_timeout_s: float | None = None
    answer_bytes_max: int
    tls: ssl.SSLContext | None = None
    reads_success_body: bool = True

    def address(self) -> tuple[str, str, int]:
        """Return the scheme, host and port. Raises `ValueError` if the URL is not one of HTTP."""
        url = urlsplit(self.url)
        if url.scheme not in _DEFAULT_PORTS or not url.hostname:
            raise ValueError("not an http:// or https:// URL")
        return url.scheme, url.hostname, url.port or _DEFAULT_PORTS[url.scheme]


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """The final answer to a call. The names of its headers are in lower case."""

    status: int
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def is_success(self) -> bool:
        """Whether the status is 2xx."""
        return 200 <= self.status < 300


class ConnectTimeout(TimeoutError):
    """No connection was made in time, so the request has not been sent."""


class BadAnswer(Exception):
    """The request may have arrived, but no whole answer was read.

    Attributes:
        partial: What was read of the answer, or None if its head is incomplete.
    """

    partial: HttpResponse | None = None


class HungUp(BadAnswer):
    """The server closed the connection before the end of its answer."""


class AnswerTooLarge(BadAnswer):
    """The answer is longer than `HttpRequest.answer_bytes_max`."""


class NotHttp(BadAnswer):
    """The answer is not valid HTTP/1."""


class HttpClient(Protocol):
    """Makes outbound HTTP calls."""

    async def send(self, request: HttpRequest) -> HttpResponse:
        """Make one call and return its answer, whatever the status.

        Raises:
            TimeoutError: The deadline passed; `ConnectTimeout` if that was before the request was sent.
            OSError: The connection failed; `ssl.SSLCertVerificationError` if the server is not trusted.
            BadAnswer: No whole answer was read.
            ValueError: The URL or a header cannot be sent.
        """

    def close(self) -> None:
        """Close all connections; calls that use one fail. A later call opens a new one."""
