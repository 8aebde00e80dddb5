"""Keeps the requests of a test from every endpoint but those of its own databases.

`quorate.testing` raises the fence. It holds for all threads of the process, and for clients of any age. Only the
standard library is imported, since the Python client asks here too.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from urllib.parse import urlsplit

_LOOPBACK: Final = ("localhost", "::1", "0.0.0.0")

_fences: Final[list[None]] = []
_allowed: Final[list[str]] = []
_own: Final[set[str]] = set()
_refusals: Final[list["ForeignEndpoint"]] = []


class ForeignEndpoint(BaseException):
    """A request was not sent. This is no `Exception`, so that no loop of retries takes it for a passing fault."""


def _place(endpoint: str) -> str:
    """Return the host and port of a URL or a gRPC address, in one spelling."""
    url = urlsplit(endpoint if "://" in endpoint else f"//{endpoint}")
    try:
        port = url.port or (80 if url.scheme == "http" else 443)
    except ValueError:  # gRPC also takes addresses such as unix:PATH
        return endpoint
    return f"{'127.0.0.1' if url.hostname in _LOOPBACK else url.hostname}:{port}"


def add_own(endpoint: str) -> None:
    """Let requests pass to an endpoint of a database for tests."""
    _own.add(_place(endpoint))


@contextmanager
def allow_endpoint(endpoint: str) -> Iterator[None]:
    """Let the block's requests, of all threads, reach a URL or a gRPC address that is no database of the tests."""
    _allowed.append(place := _place(endpoint))
    try:
        yield
    finally:
        _allowed.remove(place)


def check(endpoint: str, request: str, advice: str) -> None:
    """Raise `ForeignEndpoint` if a test is running, and may not send there."""
    if not _fences or (place := _place(endpoint)) in _own or place in _allowed:
        return
    refusal = ForeignEndpoint(
        f"{request} was not sent, because {endpoint} is not this test's database. {advice}."
        f" If the test means that endpoint, use `with quorate.testing.allow_endpoint({endpoint!r}):`"
    )
    _refusals[:] = _refusals[:1] or [refusal]
    raise refusal


def take_refusal() -> ForeignEndpoint | None:
    """Return the first refusal since the last call. The code under test may have swallowed it."""
    return _refusals.pop() if _refusals else None


@contextmanager
def raised() -> Iterator[None]:
    """Raise the fence for the block. Its end raises a refusal that nobody has taken."""
    _fences.append(None)
    try:
        yield
    finally:
        _fences.pop()
        if refusal := take_refusal():
            raise refusal
