"""A connection for clients that take large answers as fast as they can."""

import asyncio
import json
from collections import Counter
from typing import Final
from urllib.parse import urlsplit

from router.transports.recognition import target_of

UNPROCESSED_BYTES_MAX: Final = 64 << 10
TIMEOUT_S: Final = 30.0
PAUSE_S: Final = 0.05
"""Before a request that failed is sent again, as an SDK waits."""

Tally = Counter[str]


class Raw:
    """One connection that says as little as possible and does not look at what it gets."""

    def __init__(self, endpoint: str) -> None:
        parts = urlsplit(endpoint)
        self._host, self._port = parts.hostname, parts.port
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None

    async def send(self, operation: str, body: bytes) -> None:
        """Send a request."""
        if self._writer is None:
            self._reader, self._writer = await asyncio.open_connection(
                self._host, self._port, limit=1 << 20
            )
        head = (
            f"POST / HTTP/1.1\r\nHost: {self._host}\r\nX-Amz-Target: {target_of(operation)}\r\n"
            f"Content-Type: application/x-amz-json-1.0\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        self._writer.write(head.encode() + body)
        await self._writer.drain()

    async def receive(self) -> tuple[int, int, bytes]:
        """Status, length and end of the answer's body."""
        assert self._reader is not None
        head = await self._reader.readuntil(b"\r\n\r\n")
        left = length = int(head.lower().partition(b"content-length:")[2].split(b"\r\n", 1)[0])
        end = b""
        while left:
            piece = await self._reader.read(min(left, 256 << 10))
            if not piece:
                raise ConnectionError("closed within an answer")
            left -= len(piece)
            end = (end + piece)[-UNPROCESSED_BYTES_MAX:]
        return int(head.split(b" ", 2)[1]), length, end

    def close(self) -> None:
        """Close; the next request opens it anew."""
        if self._writer is not None:
            self._writer.close()
        self._writer = self._reader = None

    async def call(self, tally: Tally, operation: str, body: bytes) -> bytes | None:
        """One request; the end of its answer if that was 200, else None after a pause."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await self.send(operation, body)
                status, length, end = await self.receive()
        except (OSError, EOFError, TimeoutError) as error:
            self.close()
            tally[type(error).__name__] += 1
            await asyncio.sleep(PAUSE_S)
            return None
        if status != 200:
            code = json.loads(end or b"{}").get("__type", "").rpartition("#")[2]
            tally[f"{status} {code}".strip()] += 1
            await asyncio.sleep(PAUSE_S)
            return None
        tally["200"] += 1
        tally["bytes"] += length
        return end
