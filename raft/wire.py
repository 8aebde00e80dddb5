"""Raft's messages between two nodes: typed, bounded, never unpickled.

    batch   := msgpack array [version, [message, ...]]
    message := msgpack array [tag, group, source, target, ...]       (one struct of this module)

Tags are never reused. A batch that does not decode to exactly these types is refused whole; which of its
contents make sense is `guard.py`'s to decide. `source` and `target` are replica ids inside `group`.
"""

from collections.abc import Callable, Sequence
from typing import Annotated, Final, TypeAlias

import msgspec

WIRE_VERSION = 1

# No index, term or id of ours gets near the limit; below it, sums of two still fit the log's 64 bits.
Natural: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]
# An index beyond all others.
NO_LIMIT = 1 << 62
# An entry as it stands in a log: command (first byte is its type), index, term. It is a plain tuple, as the core
# has it, so the positions of its fields have names.
Entry: TypeAlias = tuple[bytes, int, int]
COMMAND: Final = 0
INDEX: Final = 1
TERM: Final = 2


class Append(msgspec.Struct, array_like=True, tag=1, gc=False, frozen=True):
    """Leader to follower: the entries after (`previous_index`, `previous_term`), if any.

    `previous_index` 0 verifies nothing: it is a heartbeat, and its `commit` moves nothing. `sequence` and `sent_at`
    (the leader's own clock) come back in the ack; `sequence` 0 asks for no ack. `follower_lease_ms` and
    `election_timeout_ms` are what the leader requests (see `timing.py`). All members and learners have the log up
    to `common_index` (`compaction.py`).
    """

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    commit: Natural
    sequence: Natural
    sent_at: float
    previous_index: Natural
    previous_term: Natural
    entries: list[Entry]
    follower_lease_ms: Natural = 0
    election_timeout_ms: Natural = 0
    common_index: Natural = NO_LIMIT


# What an ack says. A success claims that everything below `next_index` is durable and equal to the leader's.
ACK_RECEIVED = 0
ACK_SUCCESS = 1
ACK_RESET = 2


class Ack(msgspec.Struct, array_like=True, tag=2, gc=False, frozen=True):
    """Follower to leader: the answer to the append (or notice) of this term with this sequence.

    `follower_lease_ms` is the lease that the follower has granted; 0 stands for the longest. `applied_index`
    paces what it is sent from the held log (`catch_up.py`).
    """

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    sequence: Natural
    sent_at: float
    next_index: Natural
    kind: Natural
    follower_lease_ms: Natural = 0
    applied_index: Natural = NO_LIMIT


class VoteRequest(msgspec.Struct, array_like=True, tag=3, gc=False, frozen=True):
    """Candidate to voter. `is_transfer`: the leader itself asked for this election."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    last_index: Natural
    last_term: Natural
    is_transfer: bool


class VoteGrant(msgspec.Struct, array_like=True, tag=4, gc=False, frozen=True):
    """Voter to candidate: my vote of `term` is durably yours."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural


class PreVoteRequest(msgspec.Struct, array_like=True, tag=5, gc=False, frozen=True):
    """Candidate to voter: would you vote for me in `term`? It changes nothing on either side."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    round: Natural
    last_index: Natural
    last_term: Natural


class PreVoteAnswer(msgspec.Struct, array_like=True, tag=6, gc=False, frozen=True):
    """Voter to candidate: the answer to a round of pre-votes; `term` is the voter's current one."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    round: Natural
    is_granted: bool


class TimeoutNow(msgspec.Struct, array_like=True, tag=7, gc=False, frozen=True):
    """Leader to its chosen successor: stand for election at once."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural


class StaleTerm(msgspec.Struct, array_like=True, tag=8, gc=False, frozen=True):
    """The reply to a message of an older term: the current term is `term`."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural


class SnapshotNotice(msgspec.Struct, array_like=True, tag=9, gc=False, frozen=True):
    """Leader to follower: the entries that you lack are compacted; fetch a snapshot at or past (index, term)."""

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    index: Natural
    index_term: Natural
    sequence: Natural
    sent_at: float


class CommitRequest(msgspec.Struct, array_like=True, tag=10, gc=False, frozen=True):
    """Follower to leader: a request waits here for `index`; report its commit at once, without the usual delay.

    The message claims nothing, and changes no replicated state.
    """

    group: Natural
    source: Natural
    target: Natural
    term: Natural
    index: Natural


Message: TypeAlias = (
    Append
    | Ack
    | VoteRequest
    | VoteGrant
    | PreVoteRequest
    | PreVoteAnswer
    | TimeoutNow
    | StaleTerm
    | SnapshotNotice
    | CommitRequest
)


class Batch(msgspec.Struct, array_like=True, gc=False):
    """All messages that one turn has for one peer."""

    version: int
    messages: list[Message]


class BadBatch(Exception):
    """The peer sent bytes that are no batch of this protocol."""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Batch).decode


def encode_batch(messages: Sequence[Message]) -> bytes:
    """Bytes of one batch."""
    return _encode((WIRE_VERSION, messages))


def decode_batch(payload: bytes) -> list[Message]:
    """The messages of one batch.

    Raises:
        BadBatch: Not a batch of this version, or anything in it is of another type than declared.
    """
    try:
        batch = _decode(payload)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise BadBatch(str(error)) from error
    if batch.version != WIRE_VERSION:
        raise BadBatch(f"wire version {batch.version}, expected {WIRE_VERSION}")
    return batch.messages


def without_entries(payload: bytes, is_exempt: Callable[[int], bool]) -> bytes:
    """Return a batch without the appends that carry entries, but for exempt groups'. Raft takes them for lost."""
    try:
        messages = decode_batch(payload)
    except BadBatch:
        return payload  # the host reports it
    return encode_batch(
        [m for m in messages if not (type(m) is Append and m.entries) or is_exempt(m.group)]
    )
