"""Ports for servers that must be told a number before they start."""

import atexit
from pathlib import Path

from cli.up.ports import PortBook

CALLS_KEPT = 16
"""More than any test makes. Older reservations end, since each takes two file descriptors."""

_books = []


def free_ports(count):
    """Return ports of loopback that stay reserved for the next `CALLS_KEPT` calls.

    Otherwise a test in another process could get one of them before its server listens, or while that is restarted.
    """
    _books.append(book := PortBook(Path(), is_temporary=True))
    atexit.register(book.close)
    if len(_books) > CALLS_KEPT:
        _books.pop(0).close()
    ports = [book.reserve("test", "127.0.0.1") for _ in range(count)]
    book.save()
    return ports
