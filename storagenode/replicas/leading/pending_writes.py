"""Writes on their way through a leader: waiting, proposed, answered. `leadership` moves them along."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import TypeAlias

import msgspec

from catalog.rows import CATALOG_GROUP
from datamodel.errors import InternalServerError
from proto.wire.link import Link
from proto.wire.messages import (
    RESULTS_FORGOTTEN,
    ActionResult,
    Answer,
    OutcomeUnknown,
    Reason,
    Refused,
    Unavailable,
    Write,
    Written,
)
from proto.wire.overload import ends_transaction
from storagenode.replicas.evaluation import Effect, Refusal
from storagenode.replicas.request_memory import REFUSED
from storagenode.replicas.write_kinds import WriteKind
from storagenode.transactions.transaction_state import size_of

REQUEST_OVERHEAD_BYTES = 64
"""Approximate bytes of a request and its outcome in the queue and the entry, beside keys and bodies."""

TOO_LARGE = Refusal("ValidationException", "The outcome of the write is too large for the log", [])
FAILED = Refusal(InternalServerError.code, "", [])
"""The refusal of a write whose evaluation has met a bug (`failures`)."""
NOT_LOADING = Refusal("ResourceInUseException", "The table is not being filled", [])
"""The refusal of a job's put that comes when clients may have written the item."""
LATE_ROUND = Refusal("ResourceInUseException", "The table has taken a later round of its copy", [])
"""The refusal of a copy's write that could undo a later one."""


@dataclass(slots=True)
class Misplaced:
    """The result for an index batch that does not begin where its source's last one ended."""

    source: int


@dataclass(frozen=True, slots=True)
class Reply:
    """An answer to a step that changes nothing, built once the proposals that it depends on are committed."""

    make: Callable[[int, int], Answer]
    """Builds the answer from the request's id and the position that is applied then."""


@dataclass(frozen=True, slots=True)
class Outside:
    """A key that went to another partition, or is behind a fence, with everything proposed so far."""

    key: bytes


Evaluated: TypeAlias = Effect | Refusal | Misplaced | Reply | Outside
"""The result of evaluating a write. Anything but an effect that changes something is answered directly."""


class OldItems(Enum):
    """How far the items that a write changes are fetched from the disk (`held_writes`)."""

    LOADING = auto()
    LOADED = auto()
    REFUSED = auto()


class PendingWrite(msgspec.Struct, eq=False):
    """A write request until its answer.

    Attributes:
        also: Retries that arrived meanwhile and get the same answer.
        partial: What it did if some of its actions failed, or why it was refused, where the log has to know.
        is_repeated: An earlier copy of the request may still arrive.
        is_unlogged: Its answer is on its way, and the log does not know of it.
        old_items: None unless they were found to be cold.
    """

    link: Link
    request: Write
    kind: WriteKind
    deadline: float
    size_bytes: int
    is_repeated: bool
    arrived: float = 0.0
    also: list[tuple[Link, int]] | None = None
    partial: Effect | Refusal | None = None
    is_unlogged: bool = False
    old_items: OldItems | None = None

    @property
    def is_sheddable(self) -> bool:
        """Whether this is new work for a client, as opposed to the catalog's, a worker's or a transaction's end."""
        request = self.request
        return (
            self.kind.is_of_client
            and request.group != CATALOG_GROUP
            and not ends_transaction(request)
        )

    def is_abandoned(self, now: float) -> bool:
        """Whether nobody waits for it: its deadline has passed, or it has one and all its links have gone."""
        if self.deadline < now:
            return True
        if self.link.is_up or not (self.request.timeout_ms and self.is_sheddable):
            return False
        return not any(link.is_up for link, _ in self.also or ())

    def listen(self, link: Link, request: Write) -> None:
        """Register a retry for the same answer, if the outcome can still be remembered or need not be."""
        if request.is_repeated and self.is_unlogged:
            link.send(Unavailable(request.id, "an earlier copy is being refused"))
            return
        self.is_repeated |= request.is_repeated
        if self.also is None:
            self.also = []
        self.also.append((link, request.id))

    def weigh(self, effect: Evaluated) -> tuple[Evaluated, bool]:
        """Return the effect to log for this write, and whether it needs a log entry at all.

        A write that is refused, or changes nothing, normally needs no entry. But if it was sent before with an
        unknown outcome, the earlier copy may arrive when its condition holds, and would take effect after its own
        refusal. So in that case the result is logged under the request's id, as a successful write is.
        """
        self.partial = None
        if self.is_repeated and self.request.request_id and isinstance(effect, Effect | Refusal):
            step = self.request.step
            if step is not None and step.participants:
                pass  # its coordinator rules an earlier copy out (`ASK`)
            elif isinstance(effect, Refusal):
                self.partial = effect
                return Effect(results=refused_results(effect, len(self.request.actions))), True
            else:
                return effect, True
        return effect, isinstance(effect, Effect) and bool(
            effect.mutations
            or self.request.batch is not None
            or effect.transaction is not None
            or effect.versions
        )

    def written(
        self, results: list[ActionResult], position: int, feed_position: int, timestamp: int
    ) -> None:
        """Answer the request and its retries with success."""
        answer = Written(self.request.id, results, position, feed_position, timestamp=timestamp)
        self.link.send(answer)
        if self.also is not None:
            for link, request_id in self.also:
                link.send(msgspec.structs.replace(answer, id=request_id))

    def answer(self, make: Callable[[int], Answer]) -> None:
        """Send the request and its retries the answer that `make` builds for a request id."""
        self.link.send(make(self.request.id))
        if self.also is not None:
            for link, request_id in self.also:
                link.send(make(request_id))


def queued_bytes(request: Write) -> int:
    """Estimate the bytes that a write takes in the queue."""
    size = REQUEST_OVERHEAD_BYTES
    for action in request.actions:
        size += len(action.body) + len(action.key)
    if request.others is not None:
        size += sum(map(queued_bytes, request.others))
    return size


def written_answer(
    effect: Effect | Refusal, position: int, feed_position: int, request_id: int
) -> Answer:
    """The answer to a write that did this, or was refused for good."""
    if isinstance(effect, Refusal):
        return Refused(request_id, effect.code, effect.message, effect.reasons, position)
    return Written(request_id, effect.results, position, feed_position, effect.reasons or [])


def unlogged_answer(
    effect: Effect | Refusal | Reply, position: int, feed_position: int, request_id: int
) -> Answer:
    """The answer to a write that needed no log entry."""
    if isinstance(effect, Reply):
        return effect.make(request_id, position)
    if isinstance(effect, Refusal):
        return Refused(request_id, effect.code, effect.message, effect.reasons, position)
    return Written(
        request_id, effect.results, position, feed_position, effect.reasons or [], is_idle=True
    )


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(tuple[str, str, list[Reason]]).decode


def refused_results(refusal: Refusal, actions: int) -> list[ActionResult]:
    """Return the results that the request memory keeps for a refusal: one more than there are actions.

    A refusal that carries items keeps nothing, since they can be large.
    """
    if any(reason.item is not None for reason in refusal.reasons):
        return []
    said = _encode((refusal.code, refusal.message, refusal.reasons))
    return [ActionResult(0, 0)] * actions + [ActionResult(REFUSED, 0, said)]


def _refusal_in(results: list[ActionResult]) -> Refusal | None:
    last = results[-1] if results else None
    if last is None or last.old_size != REFUSED or last.attributes is None:
        return None
    return Refusal(*_decode(last.attributes))


def remembered_answer(
    request_id: int, results: list[ActionResult], position: int, feed_position: int
) -> Answer:
    """The answer to a write that had its outcome before `position`; empty results were too large to remember."""
    refusal = _refusal_in(results)
    if refusal is not None:
        return written_answer(refusal, position, feed_position, request_id)
    if results:
        return Written(request_id, results, position, feed_position)
    return OutcomeUnknown(request_id, RESULTS_FORGOTTEN)


def entry_bytes(effect: Effect) -> int:
    """Estimate the bytes that an effect takes in a log entry, never too low."""
    size = REQUEST_OVERHEAD_BYTES
    for key, body, _ in effect.mutations:
        size += len(key) + 24 + (0 if body is None else len(body))
    for result in effect.results:
        size += 24 + (0 if result.attributes is None else len(result.attributes))
        if result.index_units or result.global_units:
            size += 12 * (1 + len(result.index_units or ()) + len(result.global_units or ()))
    for change in effect.changes:
        size += 30 + len(change.old or b"") + len(change.new or b"") + 5 * len(change.indexes)
    for key, _, _ in effect.expiries:
        size += len(key) + 24
    for key, _, _ in effect.versions or ():
        size += len(key) + 24
    if effect.transaction is not None:
        size += size_of(effect.transaction)
    return size
