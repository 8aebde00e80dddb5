"""Carries a command's requests over HTTP or HTTPS, directly or through a proxy."""

import ssl
import zlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.client import HTTPException
from typing import Final, Protocol, cast
from urllib.parse import unquote

import certifi
import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import HTTPError

from cli.base.failures import CommandFailed
from cli.client.pipelining import Answer, Request, exchange
from runtime.trust import https_context

TIMEOUT_S: Final = 60.0
ANSWER_BYTES_MAX: Final = 64 << 20
IDLE_CONNECTIONS_MAX: Final = 1024
"""Enough for all threads of all replicators, so that none pays for a handshake with each request."""
_AGENT: Final = {"user-agent": f"python-urllib3/{urllib3.__version__}"}  # type: ignore[attr-defined]
"""What urllib3 adds to its own requests. The audit trail shows it."""


class NotSent(OSError):
    """No connection was made, so the request has had no effect and never will.

    Attributes:
        reason: The error of the name's look-up, the socket, TLS or the proxy.
    """

    def __init__(self, reason: OSError) -> None:
        super().__init__(str(reason))
        self.reason = reason


class Transport(Protocol):
    """Carries requests to an endpoint. Threads share one."""

    def post(self, headers: Mapping[str, str], body: bytes) -> tuple[int, bytes]:
        """Return the status and the body of the answer. Raises `OSError` without one, which may be `NotSent`."""

    def pipeline(self, requests: Sequence[Request]) -> list[Answer | None]:
        """Send the requests at once. Return each one's answer, or None for it; nothing if none was sent."""

    def close(self) -> None:
        """Close what is open. No request may be in progress."""


@contextmanager
def _connecting() -> Iterator[None]:
    """Mark the errors of a new connection. Their types do not tell: a reset may also come after the request."""
    try:
        yield
    except HTTPError as error:
        raise NotSent(_cause_of(error)) from None
    except (OSError, HTTPException) as error:
        raise NotSent(error if isinstance(error, OSError) else OSError(repr(error))) from None


class _PlainConnection(HTTPConnection):
    def connect(self) -> None:
        with _connecting():
            super().connect()


class _TlsConnection(HTTPSConnection):
    def connect(self) -> None:
        with _connecting():
            super().connect()


class HttpTransport:
    """The transport to one URL. It keeps connections open, and neither retries nor follows redirects."""

    def __init__(
        self,
        url: str,
        tls: ssl.SSLContext | None,
        timeout_s: float | None = None,
        proxy: str = "",
        *,
        idle_max: int = IDLE_CONNECTIONS_MAX,
    ) -> None:
        """Create it without connecting. Raises `CommandFailed` if the URL or the proxy cannot be used.

        It keeps up to `idle_max` connections. Making and closing it take time for each, used or not.
        """
        options = {
            "maxsize": idle_max,
            "timeout": timeout_s or TIMEOUT_S,
            "ssl_context": tls,
        }
        try:
            self._path = urllib3.util.parse_url(url).request_uri
            manager = _proxy_manager(proxy, tls) if proxy else urllib3.PoolManager()
            self._pool = manager.connection_from_url(url, options)
        except HTTPError:
            # The proxy's text is not repeated: it may hold a password.
            raise CommandFailed(f"{'HTTPS_PROXY' if proxy else url} is no URL for HTTP") from None
        is_tls = self._pool.scheme == "https"
        self._pool.ConnectionCls = _TlsConnection if is_tls else _PlainConnection

    def post(self, headers: Mapping[str, str], body: bytes) -> tuple[int, bytes]:
        """Return the status and the body of the answer. Raises `OSError` without one, which may be `NotSent`."""
        try:
            with self._pool.urlopen(
                "POST",
                self._path,
                body,
                headers,
                retries=False,
                redirect=False,
                preload_content=False,
            ) as response:
                data = response.read(ANSWER_BYTES_MAX)
                has_more = response.read(1)
        except HTTPError as error:
            raise _cause_of(error) from None
        if has_more or response.headers.get("x-amz-crc32") not in (None, str(zlib.crc32(data))):
            raise OSError("its answer is too long or damaged")
        return response.status, data

    def pipeline(self, requests: Sequence[Request]) -> list[Answer | None]:
        """Send the requests at once. Return each one's answer, or None for it; nothing if none was sent.

        It takes only a connection that an earlier answer has left open. So a proxy that closes each gets none.
        """
        # urllib3 has no public way to borrow a connection, so pyproject.toml bounds its version.
        connection, is_reusable = cast("HTTPConnection", self._pool._get_conn()), False
        try:
            if connection.sock is None:
                return []
            named = [({**headers, **_AGENT}, body) for headers, body in requests]
            answers, is_reusable = exchange(connection.sock, self._path, named)
            return answers
        finally:
            if not is_reusable:
                connection.close()
            self._pool._put_conn(connection)

    def close(self) -> None:
        """Close the connections."""
        self._pool.close()


def _proxy_manager(proxy: str, tls: ssl.SSLContext | None) -> urllib3.ProxyManager:
    url = urllib3.util.parse_url(proxy if "://" in proxy else f"http://{proxy}")
    headers = urllib3.make_headers(proxy_basic_auth=unquote(url.auth or "") or None)
    return urllib3.ProxyManager(url.url, proxy_headers=headers, proxy_ssl_context=tls)


def _cause_of(error: HTTPError) -> OSError:
    """Return the error of the socket or of TLS that urllib3 has wrapped."""
    if isinstance(error, urllib3.exceptions.ProxyError):
        failure = OSError(f"the proxy fails: {error.original_error}")
        return NotSent(failure) if isinstance(error.original_error, NotSent) else failure
    causes = (each for each in (*error.args, error.__cause__) if isinstance(each, OSError))
    return next(causes, OSError(f"its answer is cut off or is no HTTP ({type(error).__name__})"))


def tls_context(ca_bundle: str) -> ssl.SSLContext:
    """Return a context that trusts the system's CAs, the SDK's, and those in a file. Raises `CommandFailed`."""
    context = https_context()
    context.load_verify_locations(certifi.where())
    try:
        if ca_bundle:
            context.load_verify_locations(ca_bundle)
    except OSError as error:
        raise CommandFailed(
            f"REQUESTS_CA_BUNDLE, AWS_CA_BUNDLE or a profile's ca_bundle: {ca_bundle}: {error}"
        ) from error
    return context
