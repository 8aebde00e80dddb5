"""Messages of transactions that span partitions, and what both sides of the protocol must know.

A transaction is carried out by a *coordinator* (a router, or a node that found it abandoned) in the partitions of
its items. The partition of its smallest key is the *primary partition*: what is decided there holds. The others are
its *participants*.

    PREPARE   to the participants: conditions are checked, the outcome is kept beside the items, which nobody else
              may change: an *intent*
    DECIDE    to the primary, once all have prepared: its own actions are done, and that the participants are to do
              theirs is remembered, in one log entry. Without participants it is all there is
    TRY       to the primary, when a participant has refused: what would it have said?
    COMMIT    to the participants: what was prepared is done. They say so twice: once they have *received* it, and
              nobody sees the items as they were any more, and once it is done. If a recovery has cost the intent,
              the answer is the refusal PART_LOST
    CANCEL    what was prepared is forgotten
    FORGET    to the primary, once all have done it
    ASK       to the primary, by whoever has heard nothing for long: what became of it? What is not decided by then
              never will be
    JOINT     to the primary, instead of all that, with the actions of all partitions. If they are in one shared
              group, one log entry does everything; else the answer is APART

A transaction with a token has one more participant, the *token partition*. Its intent reserves the token, and its
part is to remember the token. It is never the primary.

A decision is stamped later than all its intents, and every participant learns that time with COMMIT. So all parts
of a transaction have one time, and a restore to any moment has all of them or none (docs/decisions/0016).

Every step may be repeated, late, or come from several coordinators at once: docs/decisions/0009 says why.
docs/testing/transactions.pml is a model of the protocol.
"""

from typing import Final, Literal, TypeAlias

import msgspec

PREPARE: Final = 0
DECIDE: Final = 1
TRY: Final = 2
COMMIT: Final = 3
CANCEL: Final = 4
FORGET: Final = 5
ASK: Final = 6
JOINT: Final = 7
StepKind: TypeAlias = Literal[0, 1, 2, 3, 4, 5, 6, 7]

ABANDONED_S: Final = 1.0
"""How long a participant waits for its coordinator before it asks the primary."""

CHANGING: Final = 0
"""The version reported for an item that a possibly committed transaction is about to change."""

COMMITTED: Final = 0
CANCELLED: Final = 1
REPEATED: Final = 2
APART: Final = 3
TransactionOutcome: TypeAlias = Literal[0, 1, 2, 3]
"""What is known of a transaction. REPEATED: the same request was done before under its token. APART: this
copy of a JOINT was not done, and the transaction needs intents."""

DONE_BEFORE: Final = "TransactionDoneBefore"
"""The code of a participant's refusal: the same request was done under its token. The participant is the token's
token partition, or its table had the primary in another cluster. Clients never see the code."""

PART_LOST: Final = "TransactionPartLost"
"""The code with which a participant refuses COMMIT: its intent is gone, and it cannot show that its part is done.
That happens only after `quorate recover`. Clients never see the code."""

NOT_WHOLE: Final = b"not done in full"
"""Stands in the place of a digest, for a transaction that must never be reported as done."""

TOKEN_CHECK: Final = b'{"":0}'
"""The body of the one action, a CHECK, with which a token partition takes part. No item or key is like it."""


class Participant(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What a transaction has prepared in one partition.

    Attributes:
        intent: Number of the intent.
        keys: Keyspace keys of the items: they say where the partition is, also when it was split meanwhile.
    """

    intent: int
    keys: list[bytes]


class TransactionStep(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """The role of a `Write` in a transaction.

    Attributes:
        kind: Which step it is.
        transaction: The unique id, 16 bytes: 8 of its router, then 8 that count up.
        keys: Keyspace keys of its items in this partition, for steps without actions.
        intent: The intent that is meant; 0: any (CANCEL).
        primary: Smallest key of the transaction.
        token: The key under which primary and token partition remember that it was done: 16 bytes made of the
            client's token, if any.
        digest: The digest of the client's request, 16 bytes: under a token only the same request is done, and once.
            A storage node's CANCEL or FORGET may have `NOT_WHOLE` here, which the partition then remembers.
        participants: All participants (DECIDE).
        timestamp: The time of the newest intent (DECIDE), of the decision (COMMIT), of the asker's intent (ASK), or
            the primary's floor (CANCEL); 0: not known. The partition's further entries are later.
        oldest_intent_us: The time of the oldest intent (DECIDE). 0: not known.
    """

    kind: StepKind
    transaction: bytes = b""
    keys: list[bytes] = []
    intent: int = 0
    primary: bytes = b""
    token: bytes = b""
    digest: bytes = b""
    participants: list[Participant] = []
    timestamp: int = 0
    oldest_intent_us: int = 0


class TransactionAt(msgspec.Struct, array_like=True, tag=38, gc=False, frozen=True):
    """Answer to a step that finds the transaction in another state than it was sent for; nothing was done by it.

    `participants` are those of `transaction` that may still have to do what was decided at `timestamp`. With
    CANCELLED, a `timestamp` is the primary's floor: it decides only transactions whose intents are all later.
    """

    id: int
    outcome: TransactionOutcome
    participants: list[Participant] = []
    transaction: bytes = b""
    timestamp: int = 0


class StepReceived(msgspec.Struct, array_like=True, tag=49, gc=False, frozen=True):
    """An early answer to COMMIT or CANCEL, which may precede the final one.

    From now on nobody meets the intent, nor sees items as they were before a commit.
    """

    id: int


class GetTogether(msgspec.Struct, array_like=True, tag=17, gc=False, frozen=True):
    """Read items of one partition as they are together at one moment, from its leader.

    Attributes:
        keys: Keyspace keys.
        size_max: Stop when the items read have more bytes than this (by DynamoDB's rule).
        only_versions: Return no items.
    """

    id: int
    group: int
    keys: list[bytes]
    timeout_ms: int = 0
    size_max: int = 0
    only_versions: bool = False


class Together(msgspec.Struct, array_like=True, tag=39, gc=False, frozen=True):
    """Answer to `GetTogether`.

    Attributes:
        records: The items (`items.py`), None where there is none; empty when `only_versions`. Fewer than keys:
            `size_max` was passed.
        versions: Each item's version (also of an absent one): the same number again means that it has not changed
            in between. `CHANGING` (0): a transaction is about to change it.
    """

    id: int
    records: list[bytes | None]
    versions: list[int]
    position: int = 0
