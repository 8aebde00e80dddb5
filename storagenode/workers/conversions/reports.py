"""Tells the admin that copies a table where a partition stands, and keeps the feed records that it still needs."""

from collections.abc import Callable
from typing import Final
from weakref import WeakKeyDictionary

from proto.wire.copy_messages import AskCopy, CopyReport, Token, TokenCursor
from proto.wire.feed_messages import TableRules
from proto.wire.link import Link
from storagenode.engines.engine import Engine
from storagenode.feed.consumers import Images, Kind
from storagenode.replicas.failures import DAMAGE, UNREADABLE
from storagenode.replicas.replica import Replica
from storagenode.workers.conversions.tokens import next_tokens

BACKLOG_MAX: Final = 2_000_000
"""Changes that a partition keeps for a copy that has stalled, as many as for a region that is away. A copy that
falls further behind compares all items instead."""


class CopyReports:
    """Answers `AskCopy` for the partitions that are led here. It is also the consumer that stands for copies."""

    def __init__(
        self,
        engine: Engine,
        flush: Callable[[], None],
        hurry_indexes: Callable[[Replica], None],
    ) -> None:
        """Create; it is to join the node's `consumers`.

        Args:
            engine: The store.
            flush: Brings what is applied into it.
            hurry_indexes: Makes a partition's global indexes confirm its changes now.
        """
        self._engine = engine
        self._flush = flush
        self._hurry_indexes = hurry_indexes
        self._copied: WeakKeyDictionary[Replica, int] = WeakKeyDictionary()

    @staticmethod
    def images(rules: TableRules) -> Images | None:
        """Return what a copy needs: the whole item after each change."""
        return Images(Kind.ITEM_CHANGE, old=frozenset()) if rules.is_copied else None

    def needs_from(self, replica: Replica) -> int | None:
        """Return the oldest change that the copy may need. A new leader keeps all, until it has been told."""
        rules = replica.feed.rules
        if rules is None or not rules.is_copied:
            return None
        oldest = replica.flushed_feed_position - BACKLOG_MAX
        return max(self._copied.get(replica, 0), replica.feed.trimmed, oldest) + 1

    def changed(self, replica: Replica) -> None:
        """Stop noting tokens for a copy that is over."""
        if replica.feed.rules is None or not replica.feed.rules.is_copied:
            replica.transactions.recent_tokens = None

    def answer(self, replica: Replica, link: Link, request: AskCopy) -> None:
        """Answer once this replica is sure to lead: a deposed leader could show a fence that has been lifted."""

        def confirmed(has_led: bool) -> None:
            if has_led and replica.status.serves:
                try:
                    link.send(self._report(replica, request))
                    return
                except UNREADABLE as error:
                    if isinstance(error, DAMAGE):
                        replica.fail(error)
            link.send(replica.status.refusal(request.id))

        if replica.leadership is None:
            confirmed(False)
        else:
            replica.leadership.unlogged.when_certain(0, confirmed)

    def _report(self, replica: Replica, request: AskCopy) -> CopyReport:
        self._flush()
        self._copied[replica] = max(self._copied.get(replica, 0), request.copied)
        feed, rules = replica.feed, replica.feed.rules
        if rules is not None and rules.is_loading and replica.indexed < replica.feed_position:
            self._hurry_indexes(replica)  # clients may be waiting for the commit point
        if replica.status.fence and replica.leadership is not None:
            # A decision is forgotten with the next log entry, and behind a fence no write brings one.
            replica.deciding.ask_entry()
        tokens: list[Token] = []
        cursor = TokenCursor()
        if request.tokens is not None:
            tokens, cursor = next_tokens(replica, self._engine, request.tokens, request.tokens_max)
        return CopyReport(
            request.id,
            0 if rules is None else rules.version,
            bool(replica.status.fence) and not replica.transactions,
            replica.timestamp,
            replica.feed_position,
            feed.trimmed,
            replica.indexed,
            feed.split_position,
            [each.child for each in replica.past_splits],
            None if replica.is_estimated else replica.item_count,
            tokens,
            cursor,
            feed.repairs,
            feed.forgotten_us,
        )
