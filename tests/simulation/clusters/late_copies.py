"""Writes whose first copy arrives when the second one has long been answered.

That takes a connection that breaks at the right moment (`Network.strand`), and a condition that holds by then and
did not before: too rare to be met often. Here a write is sent as one that was sent before, and when it is answered,
in whatever way, its first copy comes after all.

Each step of a transaction gets that too. Or the first answer to a transaction in one request (JOINT) is lost, and
it is sent again.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import structs

from proto.wire.messages import Answer, OutcomeUnknown, Unavailable, Write, Written, WrongPartition
from proto.wire.transaction_messages import COMMIT, DECIDE, JOINT, PREPARE
from runtime.cluster.groups import OnAnswer
from runtime.cluster.pending_request import WrongPartitionInDoubt
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.world import World

if TYPE_CHECKING:
    from tests.simulation.clusters.processes import RouterProcess

SHARE = 0.15
JOINT_SHARE = 0.4
TIMEOUT_S = 1.0


class LateCopies:
    """Of some of the writes of all routers."""

    def __init__(self, world: World) -> None:
        self._world = world

    def take(
        self, router: "RouterProcess", call: Callable[..., Any], request: Write, on_answer: OnAnswer
    ) -> tuple[Write, OnAnswer]:
        """What is sent instead, and who hears the answer."""
        world = self._world
        is_joint = request.others is not None
        if not request.request_id and request.step is None:
            return request, on_answer
        if is_joint and world.rng.random() < SHARE:
            return request, self._lose_answer(router, call, request, on_answer)
        if world.rng.random() >= (JOINT_SHARE if is_joint else SHARE):
            return request, on_answer
        first, life = request, router.life

        def come() -> None:
            if router.life != life or not router.is_running:
                return
            world.stats["late copies"] += 1
            world.log("LATE", router.name, first.group, first.request_id.hex())
            client = router.product.client

            def ask() -> None:
                copy = structs.replace(first, id=client.next_id(), timeout_ms=int(TIMEOUT_S * 1000))
                call(copy, partial(_count, first), client.now() + TIMEOUT_S)

            router.post(ask)

        def answered(answer: Answer) -> None:
            world.after(world.rng.choice((0.02, 0.2, 1.0, 4.0)) * world.rng.random(), come)
            _behind_a_first_copy(on_answer, answer)

        if request.step is not None:  # its coordinator knows a second attempt by the id
            request = structs.replace(request, id=router.product.client.next_id())
        return structs.replace(request, is_repeated=bool(request.request_id)), answered

    def _lose_answer(
        self, router: "RouterProcess", call: Callable[..., Any], request: Write, on_answer: OnAnswer
    ) -> OnAnswer:
        """Who drops the answer to a request, and sends it again a little later."""
        client = router.product.client
        deadline = client.now() + request.timeout_ms / 1000
        second = partial(_behind_a_first_copy, on_answer)

        def again() -> None:
            self._world.stats["lost answers to joint transactions"] += 1
            call(structs.replace(request, id=client.next_id(), is_repeated=True), second, deadline)

        def lose(answer: Answer) -> None:
            if isinstance(answer, Written):
                took_effect("the answer to a transaction that was done was lost")
            client.call_later(self._world.rng.choice((0.02, 0.5)) * self._world.rng.random(), again)

        return lose


def _count(copy: Write, answer: Answer) -> None:
    """Count a late copy if a leader has answered it."""
    if isinstance(answer, Unavailable | OutcomeUnknown):
        return
    if copy.step is None:
        took_effect("a leader got a late copy of a write")
    elif copy.step.kind == PREPARE:
        took_effect("a leader got a late PREPARE")
    elif copy.step.kind == DECIDE:
        took_effect("a leader got a late DECIDE")
    elif copy.step.kind == COMMIT:
        took_effect("a leader got a late COMMIT")
    elif copy.step.kind == JOINT:
        took_effect("a leader got a late JOINT")


def _behind_a_first_copy(on_answer: OnAnswer, answer: Answer) -> None:
    """Pass an answer on as a client does that knows of an earlier attempt: it never says that none was executed."""
    if isinstance(answer, Unavailable):
        answer = OutcomeUnknown(answer.id, "a first copy is out")
    elif isinstance(answer, WrongPartition):
        answer = WrongPartitionInDoubt(*structs.astuple(answer))
    on_answer(answer)
