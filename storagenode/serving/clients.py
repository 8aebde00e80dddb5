"""Notices that clients use this node or a neighbour, and has the node's jobs give way to them.

A neighbour counts because a job's entries load its followers, and because its clients' writes wait for this node's
log. It says so in its batches of Raft, and passes on nothing that it has only heard.

After a sign, nothing is looked at for `LOOK_S`. So a request costs no more than the test of a flag.
"""

from collections.abc import Callable, Iterable
from typing import Final

from proto.wire.messages import Message, Query
from raft.group import Environment
from runtime.jobs.scheduler import Scheduler
from storagenode.network.peers import Peers
from storagenode.serving.backlog import may_wait

LOOK_S: Final = 0.25
"""How long one sign stands for all. It is longer than the time between heartbeats, and half of `GIVE_WAY_S`."""


class Clients:
    """The signs of clients on one node. Whether it has some itself is kept in `Peers.has_clients`.

    Attributes:
        are_near: Whether a neighbour has lately said that it has some.
    """

    def __init__(
        self,
        environment: Environment,
        jobs: Scheduler,
        peers: Peers,
        is_history: Callable[[int], bool],
    ) -> None:
        """Create; `is_history` says whether a group belongs to the history, which routers write by themselves."""
        self.are_near = False
        self._environment = environment
        self._jobs = jobs
        self._peers = peers
        self._is_history = is_history

    def look_at(self, messages: Iterable[Message]) -> None:
        """Look for a client's request among a router's messages."""
        if any(map(self._is_of_client, messages)):
            self._peers.has_clients = True
            self._jobs.give_way()
            self._environment.call_later(LOOK_S, self._forget_own)

    def note_near(self) -> None:
        """Record that a neighbour has clients."""
        self.are_near = True
        self._jobs.give_way()
        self._environment.call_later(LOOK_S, self._forget_near)

    def _is_of_client(self, message: Message) -> bool:
        if type(message) is Query and message.passes_fence:
            return False  # a region's admin has the role of a router in the stretch cluster
        return may_wait(message) and not self._is_history(message.group)

    def _forget_own(self) -> None:
        self._peers.has_clients = False

    def _forget_near(self) -> None:
        self.are_near = False
