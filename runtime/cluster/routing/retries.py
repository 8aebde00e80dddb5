"""Decides whether a request on items is repeated when that would add to the work of nodes that are alive.

A node that answers other requests late has a queue, and the request is in it: a copy would only lengthen some
queue. If the node answers others promptly, this one may be lost, or stuck on a bad disk. It is then repeated, as
far as a retry budget like Finagle's allows. A request that may not be repeated goes on waiting, and does not fail.

Repeats after a redirect, a lost link or a node's silence are never decided here, so a failover needs no budget.
"""

from collections.abc import Callable
from typing import Final

from proto.wire.full_disks import DISKS_FULL
from proto.wire.messages import Get, GetEach, Query, Write
from proto.wire.overload import BUSY, BUSY_OR_FAULTY
from proto.wire.transaction_messages import GetTogether
from runtime.cluster.groups import NodeLink
from runtime.cluster.pending_request import PendingRequest
from runtime.cluster.routing.in_flight import is_essential
from runtime.cluster.routing.wheel import TICK_S, Wheel

TOKENS_MAX: Final = 100.0
TOKENS_PER_S: Final = 10.0
TOKENS_PER_REQUEST: Final = 0.1
"""The budget is a token bucket, which time and requests fill. A repeat takes one token."""
PAGE_TOKENS: Final = 10
"""What the repeat of a page takes instead. A node makes only a few full pages in a second."""
QUEUED_TICKS: Final = 100
"""How long a node counts as having a queue (2 s) after an answer that took half of an attempt's time."""
QUEUED_S_MAX: Final = 5.0
"""An attempt that is older counts as lost even there. Only the cluster's own callers wait so long."""
OTHER_REPLICAS: Final = 2
"""The further replicas that an eventual read asks when a disk or a link is busy."""

_ON_ITEMS: Final = frozenset({Get, GetEach, GetTogether, Query, Write})


class Retries:
    """The retry budget of one cluster client, and the rules for spending it."""

    def __init__(self, wheel: Wheel, count_sent: Callable[[], int]) -> None:
        """Create a full budget. `count_sent` returns the number of requests so far, so none has to report here."""
        self._wheel = wheel
        self._count_sent = count_sent
        self._tokens = TOKENS_MAX
        self._filled_tick = self._filled_sent = 0

    def note_late_answer(self, call: PendingRequest, node: NodeLink) -> None:
        """Note that a node has answered the overdue attempt of a request."""
        if (node.received_tick - call.sent_tick) * TICK_S >= self._wheel.attempt_timeout_s / 2:
            node.queued_until_tick = node.received_tick + QUEUED_TICKS

    def refund(self, call: PendingRequest) -> None:
        """Give back the tokens of a repeat that was answered promptly, and so has met no overload."""
        self._tokens += call.tokens

    def may_repeat(self, call: PendingRequest, node: NodeLink) -> bool:
        """Whether an attempt that has timed out on a node that is alive is repeated now. If so, it is paid for."""
        if not _is_limited(call):
            return True
        tick = self._wheel.tick
        if tick < node.queued_until_tick and (tick - call.sent_tick) * TICK_S < QUEUED_S_MAX:
            return False
        return self._withdraw(call)

    def is_final(self, call: PendingRequest, reason: str) -> bool:
        """Whether an `Unavailable` ends a request, so that its client is throttled or told of full disks.

        Only a client's request has a timeline. The cluster's own callers back off and go on. So does a write of
        which an earlier copy may be executed, because both errors promise that nothing was done.
        """
        request = call.request
        is_refusal = reason == DISKS_FULL or (reason in BUSY and _is_limited(call))
        if not is_refusal or call.timeline is None:
            return False
        if isinstance(request, Write) and (call.uncertain or request.is_repeated):
            return False
        if reason not in BUSY_OR_FAULTY:
            return True
        has_other_replica = not call.leader and call.attempts <= OTHER_REPLICAS
        return not (has_other_replica or self._withdraw(call))

    def _withdraw(self, call: PendingRequest) -> bool:
        tick, sent = self._wheel.tick, self._count_sent()
        earned = (tick - self._filled_tick) * TICK_S * TOKENS_PER_S
        earned += (sent - self._filled_sent) * TOKENS_PER_REQUEST
        self._tokens = min(self._tokens + earned, TOKENS_MAX)
        self._filled_tick, self._filled_sent = tick, sent
        price = PAGE_TOKENS if type(call.request) is Query else 1
        if self._tokens < price:
            return False
        self._tokens -= price
        call.tokens = price
        return True


def _is_limited(call: PendingRequest) -> bool:
    return type(call.request) in _ON_ITEMS and not is_essential(call.request)
