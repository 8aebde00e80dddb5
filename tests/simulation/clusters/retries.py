"""Retries of writes that come to the part of a split partition which has not done them.

A router that finds the old partition gone from a node looks at its map again, and asks whoever has the key by
then, under the id of the first attempt. Here that happens to writes that were answered: one that is done again is
seen.
"""

from collections import deque

from msgspec import structs

from proto.wire.messages import DELETE, Answer, Write, Written
from proto.wire.places import Child
from runtime.cluster.groups import OnAnswer
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import RouterProcess

KEPT = 60
AGE_S = 2.0
"""A router has given up a write long before it is forgotten."""
TIMEOUT_S = 1.0


class Retries:
    """Keeps the newest writes that were done, and sends some of them again behind a split."""

    def __init__(self, cluster: Cluster) -> None:
        self._world = cluster.world
        self._routers = cluster.routers
        self._done: deque[tuple[float, Write]] = deque(maxlen=KEPT)
        self._sent_again: set[bytes] = set()
        for router in cluster.routers:
            router.on_write = self._watched

    def _watched(self, request: Write, on_answer: OnAnswer) -> OnAnswer:
        """Take note of it when it is done. (A deletion may do nothing: that is not remembered.)"""
        actions, sent_at = request.actions, self._world.now
        if (
            not request.request_id
            or request.step is not None
            or any(action.kind == DELETE for action in actions)
            or request.request_id in self._sent_again
        ):
            return on_answer

        def answered(answer: Answer) -> None:
            if isinstance(answer, Written) and not answer.reasons:
                self._done.append((sent_at, request))
            on_answer(answer)

        return answered

    def send(self, group: int, child: Child) -> None:
        """A group has just been split: ask its child for what the group has done."""
        rng = self._world.rng
        for sent_at, request in self._done:
            is_old = self._world.now - sent_at > AGE_S
            is_there = all(child.start <= each.key < child.end for each in request.actions)
            if request.group == group and is_there and not is_old:
                self._world.after(0.02 + 0.6 * rng.random(), self._send, request, child)

    def _send(self, request: Write, child: Child) -> None:
        router: RouterProcess = self._world.rng.choice(self._routers)
        if not router.is_running:
            return
        client = router.product.client
        if not client.replicas(child.group):
            return  # it has not heard of the split
        self._sent_again.add(request.request_id)
        self._world.stats["retries behind a split"] += 1
        self._world.log("AGAIN", router.name, child.group, request.request_id.hex())

        def answered(answer: Answer) -> None:
            if isinstance(answer, Written):
                took_effect("the child of a split answered a write that its parent had done")

        def ask() -> None:
            again = structs.replace(
                request, id=client.next_id(), group=child.group, timeout_ms=int(TIMEOUT_S * 1000)
            )
            client.call(again, answered, client.now() + TIMEOUT_S)

        router.post(ask)
