"""Answers to writes that need no log entry: refusals, what changes nothing, and what is for another partition.

Such an answer is a strong read: it waits for the proposal that it rests on, and then needs leadership confirmed.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from proto.wire.feed_messages import FeedAt
from proto.wire.link import Link
from proto.wire.messages import Answer, Write, WrongPartition
from storagenode.replicas.leading.draft import Proposal
from storagenode.replicas.leading.feed import NO_BATCH
from storagenode.replicas.leading.owner import WriteOwner
from storagenode.replicas.leading.pending_writes import (
    Evaluated,
    Misplaced,
    Outside,
    PendingWrite,
    remembered_answer,
    unlogged_answer,
)
from storagenode.replicas.write_kinds import kind_of

_NEVER: Final = float("inf")


class UnloggedAnswers:
    """Answers one leadership's writes that need no log entry."""

    def __init__(
        self,
        owner: WriteOwner,
        proposals: Mapping[int, Proposal],
        confirm: Callable[[Callable[[bool], None]], None],
        finish: Callable[[PendingWrite, Callable[[int], Answer]], None],
    ) -> None:
        """Create the answerer of one leadership.

        Args:
            owner: The replica, with its applied state.
            proposals: Proposals without outcome, by number.
            confirm: Reports whether this replica leads.
            finish: Answers a write.
        """
        self._status = owner.status
        self._owner = owner
        self._proposals = proposals
        self._confirm = confirm
        self._finish = finish

    def answer(self, pending: PendingWrite, effect: Evaluated, depends_on: int) -> None:
        """Answer a refusal, or a write without effect, once the proposal that it depends on is committed."""

        def finish(confirmed: bool) -> None:
            if not confirmed:
                self._finish(pending, self._status.refusal)
                return
            position = self._status.position
            if isinstance(effect, Outside):
                self._redirect(pending, effect.key)
            elif isinstance(effect, Misplaced):
                at = self._owner.sources.get(effect.source, NO_BATCH)
                self._finish(
                    pending,
                    lambda id_: FeedAt(
                        id_, at.upto, at.upto_key, at.scanned, at.skipped, at is NO_BATCH
                    ),
                )
            else:
                feed_position = self._owner.feed_position
                self._finish(pending, partial(unlogged_answer, effect, position, feed_position))

        self.when_certain(depends_on, finish)

    def when_certain(self, depends_on: int, finish: Callable[[bool], None]) -> None:
        """Report to `finish` whether proposal `depends_on` is committed and the leadership lasts beyond it."""
        proposal = self._proposals.get(depends_on)
        if proposal is not None:
            proposal.dependents.append(
                lambda committed: self._confirm(finish) if committed else finish(False)
            )
        else:
            # Met no proposal; or its own batch's, which was not taken: then `confirm` says no.
            self._confirm(finish)

    def answer_outside(self, link: Link, request: Write, key: bytes) -> None:
        """Answer a write with a key that went to another partition: it may have been done before."""
        self._redirect(
            PendingWrite(link, request, kind_of(request), _NEVER, 0, request.is_repeated), key
        )

    def _redirect(self, pending: PendingWrite, key: bytes) -> None:
        request_id, group = pending.request.request_id, pending.request.group
        results = self._owner.memory.results_of(pending.request) if request_id else None
        if results is None and self._owner.memory.may_have_forgotten(request_id):
            results = []  # a redirect would tell the sender that nothing was done
        if results is None:
            self._owner.redirects.tell(
                key,
                lambda child: self._finish(pending, lambda id_: WrongPartition(id_, group, child)),
            )
        else:
            at = self._status.position
            feed_position = self._owner.feed_position
            self._finish(pending, lambda id_: remembered_answer(id_, results, at, feed_position))
