"""What an admin and partitions say to each other while a live table is copied into another cluster.

Parts of `proto.wire.messages`, whose rules hold here.
docs/decisions/0020 says how the copy works.

The admin reads the source with `Query` and `ReadFeed`, and asks the leaders of both sides where they stand
(`AskCopy`). It writes in numbered rounds. Such a `Write` has CAUSE_LOAD and the batch of `round_batch`. Its PUTs
and DELETEs are items. Each of its CHECKs carries a transaction's token and digest as its body, under the
transaction's smallest key.
"""

import struct
from typing import Final

import msgspec

from proto.wire.feed_messages import FeedBatch
from proto.wire.places import Child
from proto.wire.region_messages import Repairs

ROUNDS_SOURCE: Final = 0
"""The source under which a partition remembers the last round. It is the catalog's group, which feeds nobody."""
TOKEN_SIZE: Final = 16
TOKENS_DONE: Final = b"\xff"
"""`TokenCursor.after` once all stored tokens have been read."""

_ROUND: Final = struct.Struct(">QQ")


def round_batch(writer: int, number: int, timestamp: int) -> FeedBatch:
    """Return the batch of a round's writes. A partition refuses them once it has taken one of a later round.

    Args:
        writer: Orders the writers of a table: all rounds of a higher one are later.
        number: Orders the rounds of one writer.
        timestamp: Microseconds. These writes, and all that the partition takes after them, get later times.
    """
    return FeedBatch(ROUNDS_SOURCE, timestamp, 0, upto_key=_ROUND.pack(writer, number))


class Token(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A transaction that was done under a client's token: its smallest key, the token and the request's digest."""

    primary: bytes
    token: bytes
    digest: bytes


class TokenCursor(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """How far a partition's tokens have been read.

    Attributes:
        timestamp: The time of the log entry up to which new tokens have been read; 0 at first.
        after: The engine key up to which older tokens have been read.
    """

    timestamp: int = 0
    after: bytes = b""


class AskCopy(msgspec.Struct, array_like=True, tag=24, gc=False, frozen=True):
    """Ask the leader of a table's partition where it stands, as the source or the target of a copy.

    Attributes:
        copied: The copy needs no feed records up to this position any more.
        tokens: Report the tokens behind this cursor; None: report none.
        tokens_max: Maximum number of older tokens in the answer.
    """

    id: int
    group: int
    copied: int = 0
    tokens: TokenCursor | None = None
    tokens_max: int = 0


class CopyReport(msgspec.Struct, array_like=True, tag=55, gc=False, frozen=True):
    """Answer to `AskCopy`: the partition's state at a moment after the request was sent.

    Attributes:
        rules_version: The version of the rules in force.
        is_final: Whether it is fenced, and has neither an intent nor a decision of a transaction. Its items then
            change no more, and no partition of another table needs to ask it for an outcome.
        timestamp: The time of its newest log entry, microseconds.
        position: The position of the newest record of its feed.
        trimmed: The position up to which the records are gone.
        indexed: The position up to which all global indexes have the changes.
        split_position: The position behind which its feed continues its parent's.
        children: The partitions that were split off from it.
        item_count: Its items; None while that is an estimate.
        tokens: The tokens that were asked for.
        token_cursor: Where to go on with the tokens.
        repairs, forgotten_us: See `FeedState`.
    """

    id: int
    rules_version: int
    is_final: bool
    timestamp: int
    position: int
    trimmed: int
    indexed: int
    split_position: int
    children: list[Child]
    item_count: int | None
    tokens: list[Token] = []
    token_cursor: TokenCursor = TokenCursor()
    repairs: Repairs = Repairs()
    forgotten_us: int | None = None
