"""Lists a partition's tokens, so that a transaction which is repeated after a conversion is still done only once.

Tokens are not in the change feed. The stored ones are read page by page, and the leader notes in memory those that
are added meanwhile. If it has no such notes, because it is new or they have grown too many, the pages begin again.
"""

from contextlib import closing

from proto.wire.copy_messages import TOKENS_DONE, Token, TokenCursor
from storagenode.engines.engine import View, primary_and_token, token_range
from storagenode.replicas.replica import Replica
from storagenode.transactions.transaction_state import RecentTokens, token_digest


def next_tokens(
    replica: Replica, view: View, cursor: TokenCursor, count_max: int
) -> tuple[list[Token], TokenCursor]:
    """Return the tokens that were added behind a cursor, a page of older ones, and the cursor behind them all.

    Raises:
        EngineFailure, Corruption: They cannot be read.
    """
    transactions, after = replica.transactions, cursor.after
    recent = transactions.recent_tokens
    if recent is None or not 0 < recent.since <= cursor.timestamp:
        # (A partition without any log entry has the time 0, which stands for a new cursor.)
        recent, after = RecentTokens(replica.timestamp or 1, []), b""
    else:
        added = [each for each in recent.added if each[0] > cursor.timestamp]
        recent = RecentTokens(cursor.timestamp, added)
    transactions.recent_tokens = recent
    tokens = [Token(each.primary, each.token, each.digest) for _, each in recent.added]
    older, after = ([], after) if after == TOKENS_DONE else _page(replica, view, after, count_max)
    return tokens + older, TokenCursor(replica.timestamp or 1, after)


def _page(replica: Replica, view: View, after: bytes, count_max: int) -> tuple[list[Token], bytes]:
    """Return stored tokens behind an engine key, and the key to go on from."""
    tokens: list[Token] = []
    newest = replica.transactions.generation
    for generation in range(max(newest - 1, 0), newest + 1):
        start, end = token_range(generation, replica.start, replica.end)
        start = max(start, after + b"\0")
        if start >= end:
            continue
        with closing(view.walk(start, end)) as records:
            for key, record in records:
                if record is not None:
                    tokens.append(Token(*primary_and_token(key), token_digest(record)))
                if record is None or len(tokens) >= count_max:
                    return tokens, key
    return tokens, TOKENS_DONE
