"""Transactions over partitions of one shared group: each is evaluated in all of them at once, and is one log entry.

Nothing is prepared, so there are no intents. Every partition gets a share with its own outcomes, all shares have
one time, and the group commits all of them or none. The primary partition's share also has the request id and the
token, so the primary alone answers a retry, wherever the other partitions are by then.

Whatever is unusual is left to the protocol with intents: the answer is `APART`, and nothing is done.
docs/decisions/0009 says why that is safe.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol, TypeAlias, cast

from msgspec.structs import replace

from proto.wire.large_actions import STEP_BYTES
from proto.wire.messages import ActionResult, OutcomeUnknown, Reason, Refused, Write, Written
from proto.wire.overload import DEADLINE_PASSED, DISK_BUSY, QUEUE_FULL, QUEUE_OLD
from proto.wire.transaction_messages import APART, TransactionAt
from raft.group import Environment, Group, LogIndex, Outcome
from runtime.time_slice import ENTRY_SLICES, TimeSlice
from storagenode.engines.engine import WouldBlock
from storagenode.replicas.evaluation import NO_FAILURE, Effect, Refusal
from storagenode.replicas.failures import DAMAGE, UNREADABLE
from storagenode.replicas.leading.draft import Proposal
from storagenode.replicas.leading.held_writes import keys_read_by
from storagenode.replicas.leading.leadership import Leadership
from storagenode.replicas.leading.pending_writes import (
    FAILED,
    Evaluated,
    OldItems,
    PendingWrite,
    entry_bytes,
)
from storagenode.replicas.leading.transactions import TOKEN_REFUSALS
from storagenode.replicas.leading.writing import QUEUE_BYTES_MAX, QUEUE_REQUESTS_MAX
from storagenode.replicas.shedding import BACKLOG_MIN, StandingQueue
from storagenode.replicas.splits import outside

EASY_PART: Final = 8
"""Further transactions wait for the next entry once 1/`EASY_PART` of `STEP_BYTES` is used."""
LARGEST_PART: Final = 2
"""A transaction whose outcome exceeds 1/`LARGEST_PART` of `STEP_BYTES` uses intents instead."""

OnOutcome: TypeAlias = Callable[[Outcome, LogIndex], None]


class SharedLog(Group, Protocol):
    """The log of a partition in a shared group."""

    def propose_together(self, proposals: Sequence[tuple[Group, bytes, OnOutcome]]) -> bool:
        """Propose payloads of partitions of the group in one entry. False if none was taken."""


@dataclass(slots=True, eq=False)
class _Joint:
    """One transaction within a shared group, until it is answered.

    Attributes:
        primary: The leadership at which it arrived.
        pending: Its request.
        has_waited: Whether it has let a partition's own entry go first.
        members: The leaderships of its partitions, the primary first, once it is evaluated.
        results: What all its actions did, once it is in an entry.
        cold_at: The member at which it met a cold item.
    """

    primary: Leadership
    pending: PendingWrite
    has_waited: bool = False
    members: Sequence[Leadership] = ()
    results: list[ActionResult] | None = None
    cold_at: Leadership | None = None


class SharedLeading:
    """What the leaderships of one shared group's partitions have in common, for one term of its leader.

    Attributes:
        leaderships: By partition.
        time_slice: The time that they have, all together, to evaluate the next entry.
    """

    def __init__(
        self, environment: Environment, call_next: Callable[[Callable[[], None]], None]
    ) -> None:
        """Create the shared state for one term of the group's leader.

        Args:
            environment: Clock and timers.
            call_next: Calls a function once, in its turn, when the group takes shares.
        """
        self.leaderships: dict[int, Leadership] = {}
        self.time_slice = TimeSlice(environment.now, ENTRY_SLICES)
        self._now = environment.now
        self._call_next = call_next
        self._queue: deque[_Joint] = deque()
        self._held: dict[_Joint, None] = {}  # wait for the disk
        self._queued_bytes = 0
        self._standing = StandingQueue()

    def take(self, primary: Leadership, pending: PendingWrite) -> None:
        """Queue a transaction that is new to its primary, or refuse it when the queue is full or stays old."""
        size = self._queued_bytes + pending.size_bytes
        if len(self._queue) + len(self._held) >= QUEUE_REQUESTS_MAX or size > QUEUE_BYTES_MAX:
            primary.writes.give_up(pending, QUEUE_FULL)
            return
        if (
            self._queue
            and len(primary.writes.by_request_id) > BACKLOG_MIN  # tables share this queue
            and self._standing.refuses(self._queue[0].pending.arrived, pending.arrived)
        ):
            primary.writes.give_up(pending, QUEUE_OLD)
            return
        self._queued_bytes = size
        self._queue.append(_Joint(primary, pending))
        if len(self._queue) == 1:
            self._call_next(self._propose)

    def end(self) -> None:
        """Answer the queued transactions, because the term is over."""
        self._queue.extend(self._held)
        self._held.clear()
        while self._queue:
            _refuse(self._queue.popleft())

    def _propose(self) -> None:
        """Put queued transactions into one entry."""
        queue, entry = self._queue, _JointEntry()
        now = self._now()
        waiting, cold, is_first = [], [], True
        while queue and entry.has_room and (is_first or not self.time_slice.is_over()):
            joint, is_first = queue.popleft(), False
            if joint.primary.is_over:
                _refuse(joint)
            elif joint.pending.is_abandoned(now):
                joint.primary.writes.give_up(joint.pending, DEADLINE_PASSED)
            elif joint.pending.old_items is OldItems.REFUSED:
                joint.primary.writes.give_up(joint.pending, DISK_BUSY)
            else:
                try:
                    if not self._try(joint, entry):
                        waiting.append(joint)
                        continue
                except WouldBlock:
                    cold.append(joint)
                    continue
            self._queued_bytes -= joint.pending.size_bytes
        queue.extendleft(reversed(waiting))
        for joint in cold:
            self._hold(joint)
        entry.propose()
        if queue:
            self._call_next(self._propose)

    def _hold(self, joint: _Joint) -> None:
        """Keep a transaction out of the queue until its items were read from the disk."""
        request = joint.pending.request
        # The others may read the token too.
        others = [replace(part, step=request.step) for part in request.others or ()]
        parts = zip(joint.members, (request, *others), strict=True)
        keys = [key for member, part in parts for key in keys_read_by(part, member.transactions)]
        self._held[joint] = None
        (joint.cold_at or joint.primary).held.load(
            joint.pending, keys, partial(self._loaded, joint)
        )

    def _loaded(self, joint: _Joint) -> None:
        if joint in self._held:  # else the term is over
            del self._held[joint]
            self._queue.append(joint)
            if len(self._queue) == 1:
                self._call_next(self._propose)

    def _try(self, joint: _Joint, entry: "_JointEntry") -> bool:
        """Add a transaction to the entry, or answer that it cannot be done here. False if it must wait a turn.

        Raises:
            WouldBlock: It needs an item that is cold.
        """
        request = joint.pending.request
        members, busy = [], []
        for part in (request, *(request.others or ())):
            member = self.leaderships.get(part.group)
            is_begun = member in entry.members
            if member is None or member in members or not _can_take(member, part, is_begun):
                _send_apart(joint)
                return True
            members.append(member)
            if member.has_earlier(part.actions, is_begun):
                busy.append(member)
        if not busy:
            joint.members = members
            entry.take(joint)
        elif joint.has_waited:
            _send_apart(joint)
        else:
            joint.has_waited = True
            for member in busy:
                member.ask_entry()
            return False
        return True


def _can_take(member: Leadership, part: Write, is_begun: bool) -> bool:
    """Whether a partition has all keys of its part, and would take them as a client's write.

    Its rules and its group do not change while an entry is built, so they count only until its share `is_begun`.
    """
    feed = member.feed
    if not is_begun and (feed.is_closing or feed.is_fenced or not member.group.accepts_proposals):
        return False
    has_keys = outside(part, member.owner.start, member.splitting.upper) is None
    return has_keys and not feed.is_behind(member.draft.feed_position)


def _refuse(joint: _Joint) -> None:
    joint.primary.writes.finish(joint.pending, joint.primary.owner.status.refusal)


def _send_apart(joint: _Joint) -> None:
    joint.primary.writes.finish(joint.pending, partial(TransactionAt, outcome=APART))


class _JointEntry:
    """The shares of one entry, from the first transaction in them to their outcomes.

    Attributes:
        has_room: Whether it takes another transaction.
        members: The leaderships whose shares are begun; with position and feed position, once committed.
    """

    def __init__(self) -> None:
        self.has_room = True
        self.members: dict[Leadership, tuple[int, int]] = {}
        self._done: list[_Joint] = []
        self._afterwards: list[Callable[[], None]] = []
        self._size_bytes = self._bytes_max = self._unsettled = 0

    def take(self, joint: _Joint) -> None:
        """Evaluate a transaction, and add what it does."""
        request = joint.pending.request
        parts = (request, *(request.others or ()))
        evaluated = self._evaluate(joint, parts)
        if evaluated is not None:
            effects = [each for each in evaluated if isinstance(each, Effect)]
            if len(effects) == len(parts):
                self._add(joint, parts, effects)
            else:
                joint.pending.is_unlogged = True
                rests_on = [member.evaluator.depends_on for member in joint.members]
                self._afterwards.append(partial(_answer_unlogged, joint, evaluated, rests_on))
        self.has_room = self._size_bytes < self._bytes_max // EASY_PART

    def _evaluate(self, joint: _Joint, parts: Sequence[Write]) -> list[Evaluated] | None:
        """What each part would do; None when the transaction was answered instead."""
        step = joint.pending.request.step
        assert step is not None
        evaluated: list[Evaluated] = []
        for member, part in zip(joint.members, parts, strict=True):
            if member not in self.members:
                self.members[member] = (0, 0)
                self._bytes_max = min(member.group.payload_bytes_max, STEP_BYTES)
                is_begun = member.begin(self._bytes_max)
                assert is_begun, "a part holds an entry back, and wants none"
            member.held.may_wait = joint.pending.old_items is not None
            try:
                if evaluated:
                    evaluated.append(member.evaluator.evaluate_beside(part, step))
                else:
                    evaluated.append(member.evaluator.evaluate(part, joint.pending.kind))
            except WouldBlock:
                joint.cold_at = member
                raise
            except UNREADABLE as error:
                reason = "the table's key is not available"
                if isinstance(error, DAMAGE):
                    reason = "replica out of service"
                    # Not now: a replica that fails hands the group over, and the others' shares would be refused.
                    self._afterwards.append(partial(member.owner.fail, error))
                joint.primary.writes.give_up(joint.pending, reason)
                return None
            except Exception as error:  # noqa: BLE001  # evaluation changes nothing, so the others go on
                member.failures.note(part, error)
                evaluated.append(FAILED)
            finally:
                member.held.may_wait = True
        return evaluated

    def _add(self, joint: _Joint, parts: Sequence[Write], effects: list[Effect]) -> None:
        size_bytes = sum(map(entry_bytes, effects))
        if size_bytes > self._bytes_max // LARGEST_PART:
            _send_apart(joint)
            return
        self._size_bytes += size_bytes
        # The primary remembers the results of all. It is not charged for the others'.
        others = [result for effect in effects[1:] for result in effect.results]
        joint.primary.owner.status.load.count_joint(others)
        joint.results = effects[0].results = effects[0].results + others
        for member, part, effect in zip(joint.members, parts, effects, strict=True):
            member.add(part, effect, None)
        self._done.append(joint)

    def propose(self) -> None:
        """Finish the shares with one timestamp and propose them. Then answer transactions that need no entry."""
        proposals: list[tuple[Group, bytes, OnOutcome]] = []
        self._stamp()
        for member in self.members:
            proposal = member.to_proposal()
            if proposal is not None:
                settled = partial(self._settled, member, proposal)
                proposals.append((member.group, proposal.payload, settled))
        self._unsettled = len(proposals)
        if proposals and not cast("SharedLog", proposals[0][0]).propose_together(proposals):
            for _, _, on_outcome in proposals:
                on_outcome(Outcome.REJECTED, LogIndex(0))
        for call in self._afterwards:
            call()

    def _stamp(self) -> None:
        """Give all shares one timestamp, later than any that their partitions have used or received."""
        timestamp = max((member.draft.timestamp for member in self.members), default=0)
        for member in self.members:
            member.draft.timestamp = timestamp

    def _settled(
        self, member: Leadership, proposal: Proposal, outcome: Outcome, index: LogIndex
    ) -> None:
        member.settled(proposal, outcome, index)
        self.members[member] = (index, proposal.entry.feed_position)
        self._unsettled -= 1
        if self._unsettled:
            return
        for joint in self._done:
            if outcome is Outcome.COMMITTED:
                self._answer(joint)
            else:
                reason = f"leadership lost, proposal {outcome.value}"
                joint.primary.writes.finish(joint.pending, partial(OutcomeUnknown, reason=reason))

    def _answer(self, joint: _Joint) -> None:
        (position, feed_position), *others = [self.members[member] for member in joint.members]
        results = joint.results or []
        send = partial(
            joint.primary.writes.finish,
            joint.pending,
            lambda id_: Written(id_, results, position, feed_position, others=others),
        )
        for member in joint.members:
            if member.is_owed(reached := self.members[member][1]):
                member.debt.hold(reached, joint.pending.deadline, send)
                return
        send()


def _answer_unlogged(joint: _Joint, evaluated: list[Evaluated], rests_on: list[int]) -> None:
    """Answer a transaction that changes nothing, once everything that it has read is committed."""
    primary, pending, first = joint.primary, joint.pending, evaluated[0]
    primary.owner.status.load.add(writes=1)  # it costs no less than a small item's write
    if not isinstance(first, Effect | Refusal):  # done before under its token, or given up
        primary.unlogged.answer(pending, first, rests_on[0])
        return
    refused = _refusal(pending.request, evaluated)
    left, is_certain = len(joint.members), True

    def confirmed(is_confirmed: bool) -> None:
        nonlocal left, is_certain
        left, is_certain = left - 1, is_certain and is_confirmed
        if left:
            return
        if not is_certain:
            _refuse(joint)
            return
        position, *others = [member.owner.status.position for member in joint.members]
        answer = replace(refused, position=position, others=others)
        primary.writes.finish(pending, lambda id_: replace(answer, id=id_))

    for member, number in zip(joint.members, rests_on, strict=True):
        member.unlogged.when_certain(number, confirmed)


def _refusal(request: Write, evaluated: list[Evaluated]) -> Refused:
    """Return the token's refusal or a failure if there is one, else a reason for each action of all parts."""
    reasons: list[Reason] = []
    for part, each in zip((request, *(request.others or ())), evaluated, strict=True):
        if not isinstance(each, Refusal):
            reasons += [NO_FAILURE] * len(part.actions)
        elif each in TOKEN_REFUSALS or each is FAILED:
            return Refused(0, each.code, each.message)
        else:
            reasons += each.reasons or [Reason(each.code, each.message)] * len(part.actions)
    return Refused(0, "TransactionCanceledException", "", reasons)
