"""The timeouts of status calls, which are fitted to each storage node's answers.

An overloaded node must not count as silent, since only the moves that need its status can relieve it. Nor must a
node with many replicas, whose full report takes a thousand times as long as its other answers.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from enum import IntEnum
from typing import Final, TypeAlias, TypeVar

import grpc

from proto.control_pb2 import NodeStatusRequest

STATUS_TIMEOUT_S_MIN: Final = 1.0
"""Timeout of a status call. It is short: a new table waits for every node, and a stopped one never answers."""
STATUS_TIMEOUT_S_MAX: Final = 8.0
STATUS_MARGIN: Final = 4
"""Between those two, the timeout is this multiple of the time that the node's last such answer took."""
STATUS_S_PER_REPLICA: Final = 0.0005
"""A report of all replicas gets at least this long for each. An idle node needs a fifth of it."""

_Answer = TypeVar("_Answer")


class _Extent(IntEnum):
    """The replicas that a call asks for, in the order of the answers' usual lengths."""

    SOME = 0
    CHANGED = 1
    """After a node's restart these are all."""
    ALL = 2


_Kind: TypeAlias = tuple[str, _Extent]
"""A node's name, and the extent of a call to it."""


def _extent_of(request: NodeStatusRequest) -> _Extent:
    if request.groups:
        return _Extent.SOME
    return _Extent.CHANGED if request.since.life else _Extent.ALL


class StatusTimeouts:
    """Gives a call the time that the node's last answers of that or a smaller extent suggest.

    After a timeout, one patient call in the background tries again, and so fits the timeout anew.
    """

    def __init__(self, replicas_per_node: Callable[[], float]) -> None:
        self._replicas_per_node = replicas_per_node
        self._timeouts_s: dict[_Kind, float] = {}
        self._probes: dict[_Kind, asyncio.Task[None]] = {}

    async def call(
        self, node: str, request: NodeStatusRequest, ask: Callable[[float], Awaitable[_Answer]]
    ) -> _Answer:
        """Return `ask(timeout_s)`, which sends the request to the named node."""
        extent = _extent_of(request)
        kind, smaller = (node, extent), [(node, each) for each in _Extent if each <= extent]
        fitted = {each: self._timeouts_s[each] for each in smaller if each in self._timeouts_s}
        replicas = self._replicas_per_node() if extent is _Extent.ALL else 0
        timeout_s = _bounded(max((replicas * STATUS_S_PER_REPLICA, *fitted.values())))
        try:
            return await self._timed(kind, ask, timeout_s)
        except grpc.aio.AioRpcError as error:
            for each, used_s in fitted.items():
                # Another timeout means that the node has answered another call meanwhile.
                if self._timeouts_s.get(each) == used_s:
                    del self._timeouts_s[each]
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED and kind not in self._probes:
                self._probes[kind] = asyncio.create_task(self._probe(kind, ask))
            raise

    def close(self) -> None:
        """Cancel the calls in the background."""
        for probe in self._probes.values():
            probe.cancel()

    async def _timed(
        self, kind: _Kind, ask: Callable[[float], Awaitable[_Answer]], timeout_s: float
    ) -> _Answer:
        now = asyncio.get_running_loop().time
        began = now()
        answer = await ask(timeout_s)
        self._timeouts_s[kind] = _bounded(STATUS_MARGIN * (now() - began))
        return answer

    async def _probe(self, kind: _Kind, ask: Callable[[float], Awaitable[object]]) -> None:
        try:
            with suppress(grpc.aio.AioRpcError):
                await self._timed(kind, ask, STATUS_TIMEOUT_S_MAX)
        finally:
            del self._probes[kind]


def _bounded(timeout_s: float) -> float:
    return min(max(timeout_s, STATUS_TIMEOUT_S_MIN), STATUS_TIMEOUT_S_MAX)
