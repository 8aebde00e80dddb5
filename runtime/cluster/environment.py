"""The cluster client's interfaces to the clock, timers and dialling, and their real implementations."""

import asyncio
from collections.abc import Callable
from typing import Any, Final, Protocol, TypeAlias

from proto.wire.link import Connect, LinkDialer, LinkHandler, Wrap, unwrapped
from proto.wire.messages import Hello

TICK_S: Final = 0.02
"""The unit in which the client times its attempts (`routing.wheel`)."""


class Timer(Protocol):
    """A pending call."""

    def cancel(self) -> None:
        """Cancel the call."""


class Environment(Protocol):
    """Clock and scheduling, as the client needs them (`raft.group.Environment` fits)."""

    def now(self) -> float:
        """Seconds, monotonic."""

    def call_soon(self, function: Callable[[], None]) -> object:
        """Run at the end of this loop turn."""

    def call_later(self, delay_s: float, function: Callable[[], None]) -> Timer:
        """Run after a delay."""


class Dialer(Protocol):
    """Keeps a link to one address (`proto.wire.link.LinkDialer`, or the simulator's)."""

    @property
    def failures(self) -> int:
        """Connections that could not be made, or have ended, since a link was last up."""

    def start(self) -> None:
        """Begin dialling."""

    def hurry(self) -> None:
        """Dial without the usual pause, because the peer is known to be back."""

    def stop(self) -> None:
        """Close the link and dial no more."""


Dial: TypeAlias = Callable[[str, LinkHandler], Dialer]


class LoopEnvironment:
    """`Environment` on a running asyncio loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, now: Callable[[], float]) -> None:
        self.now = now
        self.call_soon: Callable[..., Any] = loop.call_soon
        self.call_later: Callable[..., Timer] = loop.call_later


def tcp_dial(
    hello: Callable[[], Hello],
    loop: asyncio.AbstractEventLoop,
    wrap: Wrap = unwrapped,
    connect: Connect | None = None,
) -> Dial:
    """Dial real addresses on `loop`."""
    return lambda address, handler: LinkDialer(address, hello, handler, loop, wrap, connect)


class _IdleTimer:
    """A placeholder timer that means 'started, nothing scheduled'."""

    def cancel(self) -> None:
        """Do nothing: no call is pending."""


IDLE: Timer = _IdleTimer()
