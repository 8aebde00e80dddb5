"""What the state of replicators says about two tables: which way changes flow, and whether a repair is safe."""

import math
import threading
from functools import partial
from typing import Final

from cli.base.failures import CommandFailed
from cli.client.definitions import are_replicas
from cli.client.endpoints import Refused
from cli.client.moves import row_if_allowed, row_of
from cli.client.replicator_state import Identity, Key, Phase, Row, identity_of
from cli.client.staging import refuse_masked, refuse_original
from cli.copying.comparing.lags import ReplicatorsLag
from cli.copying.comparing.reading import Table

CHECKED_S: Final = 0.5
"""How long a check of a repair holds. A switch needs longer from its first note to its end: a drain takes 1 s."""


class Replicators:
    """The rows that replicators keep for the source and for the target.

    Methods raise `CommandFailed` or `Stopped`.
    """

    def __init__(self, source: Table, target: Table) -> None:
        self._source = source
        self._target = target
        self._now = target.endpoint.timing.monotonic_s
        self._lock = threading.Lock()
        self._checked_at = -math.inf

    def lag(self) -> ReplicatorsLag | None:
        """Return the lag of the replicator between the tables, in either direction; None if no state tells of one.

        Raises `CommandFailed` while it is still loading, because scans would then be paid for nothing.
        """
        for filled, other in ((self._target, self._source), (self._source, self._target)):
            row = row_if_allowed(filled.endpoint, filled.description)
            if row is None or not _follows(row, other):
                continue
            if row.state.progress.phase is Phase.LOADING:
                raise CommandFailed(
                    f"the follower has not finished loading {filled.name}: wait for it, or give --lag"
                )
            return ReplicatorsLag(
                partial(row_of, filled.endpoint, filled.description), filled.endpoint.timing
            )
        return None

    def is_target_filled(self) -> bool:
        """Return whether a running replicator fills the target from the source."""
        target = self._target
        row = row_if_allowed(target.endpoint, target.description)
        if row is None or not row.is_held(target.endpoint.timing.now_s()):
            return False
        return _follows(row, self._source)

    def skipped_keys(self) -> list[Key]:
        """Return the keys that a replicator between the tables has gone past, in either direction."""
        pairs = (self._target, self._source), (self._source, self._target)
        return [
            key
            for filled, other in pairs
            if (row := row_if_allowed(filled.endpoint, filled.description)) and _follows(row, other)
            for key in row.state.skipped_keys
        ]

    def check_marks(self) -> None:
        """Raise if a repair would unmask a staging table, or overwrite a table with its staging copy."""
        source, target = self._source, self._target
        refuse_masked(target.endpoint, target.description)
        refuse_original(source.endpoint, source.description, target.endpoint, target.description)

    def check_repair(self) -> None:
        """Raise if the target may have writes that the source lacks, which a repair would destroy."""
        source, target = self._source, self._target
        began = self._now()
        try:
            reason = _reason_against(
                row_of(target.endpoint, target.description),
                row_if_allowed(source.endpoint, source.description),
                source,
                target,
            )
        except Refused as refusal:
            reason = f"it cannot be told whether a switch has made it the written side ({refusal})"
        if reason:
            raise CommandFailed(f"{target.name} at {target.endpoint.url} is not repaired: {reason}")
        self._checked_at = began

    def guard_repair(self) -> None:
        """Do `check_repair` unless that was done a moment ago. Threads call it before each write of a repair."""
        with self._lock:
            if self._now() >= self._checked_at + CHECKED_S:
                self.check_repair()


def _reason_against(row: Row | None, sources_row: Row | None, source: Table, target: Table) -> str:
    is_alike = source.endpoint.is_aws == target.endpoint.is_aws
    if is_alike and are_replicas(source.description, target.description):
        return "both are replicas of one global table, so each write would reach the source too"
    if sources_row is not None and _follows(sources_row, target):
        return "it is the written side, which the other table follows. Exchange --from and --to"
    if row is None:
        return ""
    if row.state.progress.phase is Phase.ENDED:
        return "a switch has made it the written side. Exchange --from and --to"
    if row.is_end_asked or row.note or row.state.is_skipping:
        return "a switch is under way"
    if not row.state.source.is_same(_identity(source)):
        return f"it follows another table, {row.state.source.name} at {row.state.source.url}"
    return ""


def _follows(row: Row, source: Table) -> bool:
    state = row.state
    is_active = state.progress.phase is not Phase.ENDED and not state.is_skipping
    return is_active and state.source.is_same(_identity(source))


def _identity(table: Table) -> Identity:
    return identity_of(table.endpoint.url, table.description)
