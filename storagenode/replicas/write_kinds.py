"""The kinds of `Write`, and the rules of each (pure).

The message has no field for its kind. A leader works it out once, when it takes the write, and keeps it in the
`PendingWrite`. A new kind needs a row here, a case in `kind_of`, and one in `Evaluator.evaluate`.
"""

from dataclasses import dataclass
from typing import Final

from proto.wire import transaction_messages as steps
from proto.wire.feed_messages import CAUSE_CLIENT, CAUSE_LOAD
from proto.wire.messages import Write


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class WriteKind:
    """The rules of one kind of write. Kinds are compared by identity.

    Attributes:
        is_of_client: Unless it ends a transaction, overload may shed it, and a closing partition refuses it.
        is_throttled: It is refused while its partition is at the limit of its throughput.
        yields_to_indexes: Its first copy is refused while a global index is too far behind.
        fills_table: A job sends it to a table that is being filled. It passes a fence. If it meets a bug, its
            sender is told to try again, because the job would leave refused items out.
        has_parts: Its log entry changes more than items (`leading.draft.EntryPart`).
    """

    is_of_client: bool = False
    is_throttled: bool = False
    yields_to_indexes: bool = False
    fills_table: bool = False
    has_parts: bool = False


CLIENT: Final = WriteKind(is_of_client=True, is_throttled=True, yields_to_indexes=True)
"""Actions that are all done, or none."""
EACH: Final = WriteKind(is_of_client=True, is_throttled=True, yields_to_indexes=True)
"""Actions of which each is done or refused by itself, as in BatchWriteItem."""
PREPARE: Final = WriteKind(
    is_of_client=True, is_throttled=True, yields_to_indexes=True, has_parts=True
)
"""The step that puts an intent on the items of a transaction's participant."""
DECISION: Final = WriteKind(is_of_client=True, yields_to_indexes=True, has_parts=True)
"""The steps DECIDE and TRY, at a transaction's primary partition."""
LATER_STEP: Final = WriteKind(is_of_client=True, has_parts=True)
"""Any other step. It yields to nothing, since items with intents may wait for it."""
JOINT: Final = WriteKind(is_of_client=True, has_parts=True)
"""A whole transaction over partitions of one group. Where one of them cannot take it, it is done in steps."""
EXPIRY: Final = WriteKind()
"""The deletion of an expired or erased item that no other region has."""
VERSIONED: Final = WriteKind(has_parts=True)
"""Another region's writes, or an expiry in a global table: each is done if its version is newer than the item's."""
INDEX_ENTRIES: Final = WriteKind(has_parts=True)
"""A batch of changes for a global index."""
LOAD: Final = WriteKind(yields_to_indexes=True, fills_table=True)
"""The puts of a restore or an import."""
COPY_ROUND: Final = WriteKind(yields_to_indexes=True, fills_table=True, has_parts=True)
"""A part of a round in which a live table is copied (`proto.wire.copy_messages`)."""

_OF_STEP: Final = {steps.PREPARE: PREPARE, steps.DECIDE: DECISION, steps.TRY: DECISION}


def kind_of(request: Write) -> WriteKind:
    """Return the kind of a write."""
    if request.batch is not None:
        return COPY_ROUND if request.cause == CAUSE_LOAD else INDEX_ENTRIES
    if request.step is not None:
        return JOINT if request.others is not None else _OF_STEP.get(request.step.kind, LATER_STEP)
    if request.versions is not None:
        return VERSIONED
    if request.cause == CAUSE_CLIENT:
        return EACH if request.each else CLIENT
    return LOAD if request.cause == CAUSE_LOAD else EXPIRY
