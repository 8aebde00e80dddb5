"""Decides from a replicator's count of writes whether the writers of a table have stopped. Pure."""

from dataclasses import dataclass


@dataclass(slots=True)
class Quiet:
    """Watches one replicator until a table's stream has been quiet for `quiet_s`.

    A replicator answers a drain when it has applied what was written before the asking. One answer is not enough:
    a writer may be between two writes, and AWS may show a record late. So the stream counts as quiet only when the
    count of writes has stood still for `quiet_s`, and a drain that was asked after that has found nothing new.

    The count leaves out deletions by time to live, which go on when the writers have stopped. All times are of
    the caller's monotonic clock.

    Attributes:
        quiet_s: How long the count must stand still.
        writes: The last count that was seen.
        changed_at: When that count was first seen.
        asked_at: When the drain that is under way was asked; None if none is.
        is_quiet: Whether the stream is quiet. A later write takes that back.
        has_seen_writer: Whether a write has arrived after a drain was answered, and so was made after the stop.
    """

    quiet_s: float
    writes: int
    changed_at: float
    asked_at: float | None = None
    is_quiet: bool = False
    has_seen_writer: bool = False
    _has_asked: bool = False
    _has_drained: bool = False

    def see(self, now: float, writes: int, *, is_drained: bool) -> None:
        """Note the replicator's count, and whether it has answered the drain that is under way."""
        if writes != self.writes:
            self.writes, self.changed_at, self.is_quiet = writes, now, False
            self.has_seen_writer = self._has_drained
        if is_drained and self.asked_at is not None:
            self.is_quiet = self.asked_at >= self.changed_at + self.quiet_s
            self.asked_at, self._has_drained = None, True

    def should_ask(self, now: float) -> bool:
        """Whether to ask for a drain now. The first only hurries the replicator; later ones can be the proof."""
        if self.is_quiet:
            return False
        proof_from = self.changed_at + self.quiet_s
        # A drain that is under way and was asked too early proves nothing, so a new one replaces it.
        is_proof_under_way = self.asked_at is not None and self.asked_at >= proof_from
        return not self._has_asked or (now >= proof_from and not is_proof_under_way)

    def asked(self, now: float) -> None:
        """Note that a drain is being asked for, in place of any earlier one."""
        self.asked_at, self._has_asked, self.is_quiet = now, True, False
