"""What a storage node has in place of a data directory. The node never restarts, so only its engine keeps data."""

import asyncio
import os
from collections.abc import Callable, Iterable, Sequence
from typing import NoReturn

from storagenode.assembly.disk import Disk
from storagenode.assembly.supervisor import EXIT_DISK
from storagenode.data_directory import Identity, Peer
from storagenode.engines.paged_engine import PagedEngine


def memory_disk() -> Disk:
    """An empty disk in memory."""
    return Disk(
        directory=_NoDirectory(),
        open_engine=lambda _: PagedEngine(),
        open_log=lambda _segment_bytes: _DiscardedLog(),
        exit=os._exit,
        replace=_exit_damaged,
    )


def _exit_damaged(_reason: str) -> NoReturn:
    os._exit(EXIT_DISK)


class _NoDirectory:
    def load_identity(self, name: str, az: str, random_suffix: str) -> Identity:
        return Identity(node_id=f"{name}.{random_suffix}", name=name, az=az)

    def store_identity(self, identity: Identity) -> None:
        pass

    def load_peers(self) -> list[Peer]:
        return []

    def store_peers(self, peers: Iterable[Peer]) -> None:
        pass

    def load_keys(self) -> bytes | None:
        return None

    def store_keys(self, content: bytes) -> None:
        pass


class _DiscardedLog:
    """Acknowledges each batch and drops it: only a restart reads the log's files."""

    def __init__(self) -> None:
        self._call_soon = asyncio.get_running_loop().call_soon
        self._segments: list[int] = []

    def append(self, data: bytes, on_durable: Callable[[], None], receipt: bytes) -> None:
        self._call_soon(on_durable)

    def roll(self, segment: int) -> None:
        self._segments.append(segment)

    def segments(self) -> Sequence[int]:
        return list(self._segments)

    def remove(self, segment: int) -> None:
        self._segments.remove(segment)

    def is_removing(self) -> bool:
        return False

    def read(self, segment: int) -> bytes:
        raise AssertionError("a log in memory is never recovered")

    def rewrite_tail(self, segment: int, offset: int, data: bytes) -> None:
        raise AssertionError("a log in memory is never recovered")

    def check_next(self) -> None:
        pass

    def close(self) -> None:
        pass
