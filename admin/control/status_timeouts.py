"""How long the control plane waits for a storage node's status: briefly for a stopped one, longer for a slow one.

An overloaded node must not count as silent, since only the moves that need its status can relieve it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

import grpc

TIMEOUT_S_MIN: Final = 1.0
"""It is short: a new table waits for every node, and a stopped one never answers."""
TIMEOUT_S_MAX: Final = 8.0
MARGIN: Final = 4
"""A timeout, as a multiple of the time that the node's last answer took."""

_Answer = TypeVar("_Answer")


class StatusTimeouts:
    """Fits each node's timeout to its answers. After a timeout, one patient call in the background tries again."""

    def __init__(self) -> None:
        self._timeouts_s: dict[str, float] = {}
        self._probes: dict[str, asyncio.Task[None]] = {}

    async def call(self, node: str, ask: Callable[[float], Awaitable[_Answer]]) -> _Answer:
        """Return `ask(timeout_s)`, a gRPC call to the named node that changes nothing."""
        timeout_s = self._timeouts_s.get(node, TIMEOUT_S_MIN)
        try:
            return await self._timed(node, ask, timeout_s)
        except grpc.aio.AioRpcError as error:
            if (
                self._timeouts_s.get(node) == timeout_s
            ):  # else it has answered another call meanwhile
                del self._timeouts_s[node]
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED and node not in self._probes:
                self._probes[node] = asyncio.create_task(self._probe(node, ask))
            raise

    def close(self) -> None:
        """Cancel the calls in the background."""
        for probe in self._probes.values():
            probe.cancel()

    async def _timed(
        self, node: str, ask: Callable[[float], Awaitable[_Answer]], timeout_s: float
    ) -> _Answer:
        now = asyncio.get_running_loop().time
        began = now()
        answer = await ask(timeout_s)
        self._timeouts_s[node] = min(max(MARGIN * (now() - began), TIMEOUT_S_MIN), TIMEOUT_S_MAX)
        return answer

    async def _probe(self, node: str, ask: Callable[[float], Awaitable[object]]) -> None:
        try:
            with suppress(grpc.aio.AioRpcError):
                await self._timed(node, ask, TIMEOUT_S_MAX)
        finally:
            del self._probes[node]
