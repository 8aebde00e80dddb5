"""A request that a cluster client has sent, and the classes of answers that it can get."""

from collections.abc import Callable
from math import inf
from typing import Final

import msgspec

from proto.wire.answer_sizes import TooLarge
from proto.wire.archive_messages import ArchiveReport
from proto.wire.copy_messages import CopyReport
from proto.wire.erasure_messages import ErasurePage
from proto.wire.feed_messages import FeedAt, FeedDescription, FeedPage
from proto.wire.full_disks import is_for_full_disks
from proto.wire.messages import (
    Behind,
    Message,
    NotLeader,
    OutcomeUnknown,
    Page,
    Refused,
    StatsReply,
    Unavailable,
    Value,
    Values,
    Written,
    WrongPartition,
)
from proto.wire.region_messages import RepairPage, Versions
from proto.wire.throughput_messages import Portions, UseReply
from proto.wire.transaction_messages import Together, TransactionAt
from runtime.cluster.environment import TICK_S
from runtime.cluster.groups import GroupRequest, NodeLink, OnAnswer
from runtime.cluster.timeline import Cause, Timeline, Wait

FINAL: Final = frozenset({
    Value, Values, Together, Written, TransactionAt, Page, FeedPage, FeedDescription, FeedAt, StatsReply, Refused,
    Portions, UseReply, Versions, TooLarge, ArchiveReport, CopyReport, RepairPage, ErasurePage,
})  # fmt: skip
"""Answers that end a request."""
POSITIONED: Final = frozenset({Value, Values, Together, Written, Page, Refused})
"""Answers that carry a position in their group's log."""
TRANSIENT: Final = frozenset({NotLeader, WrongPartition, Unavailable, OutcomeUnknown, Behind})
"""Answers that report a transient failure instead of a result."""
TIMED_ATTEMPTS_MAX: Final = 6
"""Attempts of one request that get a wait of their own in its timeline. All further ones share one, because
thousands of requests retry at once while a partition has no leader.
"""


class WrongPartitionInDoubt(WrongPartition, frozen=True):
    """A `WrongPartition` for a write of which an earlier attempt may have been executed. It is never sent.

    A part of the same partition would recognise the write by its id. Another cluster would execute it again.
    """


class PendingRequest(msgspec.Struct, eq=False):
    """One request until its final answer."""

    request: GroupRequest  # as last sent; its id names the current attempt
    on_answer: OnAnswer
    deadline: float
    leader: bool
    timeline: Timeline | None = None  # of the client's request that this one is for
    node: NodeLink | None = None  # where the current attempt is; None while backing off
    attempts: int = 0
    sent_tick: int = 0
    avoid: NodeLink | None = None  # do not try this one next if there is another
    backoffs: int = 0
    redirects: int = 0
    hurried: int = 0  # back-offs that the search for a leader has cut short
    is_sought: bool = False  # the search for a leader lists it
    tokens: int = 0  # what its last repeat took from the retry budget
    was_overdue: bool = False  # the current attempt
    uncertain: bool = False  # an abandoned attempt may have been executed
    is_forgotten: bool = False  # one was executed, and the group has forgotten its result
    has_met_full_disks: bool = False  # in the last answer that refused it
    old_ids: list[int] | None = None
    behind_since: float | None = None  # when the first replica was not up to date enough for it
    is_waived: bool = False  # it now accepts an older state
    wait: Wait | None = None  # its last one in the timeline; None while it is on the fast path

    def note_attempt(self, node: NodeLink, now: float) -> None:
        """Note in the timeline that an attempt is sent to a node, off the fast path."""
        if self.timeline is not None:
            self.timeline.append(self.request.group)
            if self.attempts < TIMED_ATTEMPTS_MAX:
                self._begin_wait(Cause.NODE, now, node.address)
            else:
                self.note_backoff(now)

    def note_backoff(self, now: float) -> None:
        """Note in the timeline that the request backs off."""
        cause = Cause.FULL_DISKS if self.has_met_full_disks else Cause.BACKOFF
        if self.wait is not None and self.wait.cause is cause:
            self.wait.ended = inf
        else:
            self._begin_wait(cause, now)

    def note_late(self) -> None:
        """Give an attempt that was sent on the fast path its wait. Only the tick of its sending is known."""
        if self.wait is None and self.node is not None:
            self._begin_wait(Cause.NODE, self.sent_tick * TICK_S, self.node.address)

    def note_outcome(self, outcome: str, now: float) -> None:
        """Note in the timeline how the attempt, or the whole request, has ended."""
        self.note_late()
        if self.wait is not None and self.wait.ended == inf:
            self.wait.ended, self.wait.outcome = now, outcome

    def note_failure(self, answer: Message, now: float) -> None:
        """Note a transient failure of the attempt. Nodes give only fixed texts as reasons for `Unavailable`."""
        self.has_met_full_disks = is_for_full_disks(answer)
        reason = f": {answer.reason}" if isinstance(answer, Unavailable) else ""
        self.note_outcome(type(answer).__name__ + reason, now)

    def _begin_wait(self, cause: Cause, now: float, address: str = "") -> None:
        if self.timeline is None:
            return
        if self.wait is not None:
            self.wait.ended = min(self.wait.ended, now)
        self.wait = Wait(cause, now, inf, self.request.group, address)
        self.timeline.append(self.wait)


class WrappedRequest(PendingRequest, kw_only=True):
    """A pending request whose every attempt is passed through `wrap` for its node."""

    wrap: Callable[[NodeLink, GroupRequest], Message]
