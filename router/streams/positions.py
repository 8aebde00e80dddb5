"""Decides where a call that follows a stream reads each shard from, and in which order. Pure."""

from collections.abc import Mapping, Sequence
from typing import Final

from datamodel.errors import TrimmedDataAccessError
from router.streams.stream_access import Shard
from runtime.streams.stream_ids import (
    parse_sequence_number,
    parse_shard_id,
    sequence_number,
    shard_id,
)

COMPLETE: Final = {shard_id(0, 0, 0, {}): sequence_number(0, 0, 0)}
"""The entry among a client's positions which says that they cover the whole stream.

It has the form of a position in group 0, which has no stream. So clients store it with the others, and routers that
do not know it pass it on.
"""


def latest_positions(shards: Sequence[Shard]) -> dict[str, str]:
    """Return the positions behind all records that these shards have now. Ancestors need none."""
    parents = {shard.parent for shard in shards}
    return {s.name: s.sequence_number(s.newest) for s in shards if s.name not in parents}


def first_positions(shards: Sequence[Shard]) -> dict[str, str]:
    """Return the positions before all records of a new stream."""
    return {s.name: s.sequence_number(s.shard.first - 1) for s in shards if s.parent is None}


class Positions:
    """The progress of one call.

    A shard that the client names goes on behind its position, and its ancestors count as read. Any other shard is
    read from its beginning, once its parent has ended. All shards of earlier parts count as ancestors.

    A client with `COMPLETE` is owed every record of the shards that it does not name, since they come behind its
    positions. For any other client, such a shard may have been trimmed before its first call, and so begins at its
    oldest record. `complete` turns that client into one of the first kind.

    A client that keeps only `resume_after` never gets `COMPLETE`. But it has a position in an open shard without
    records only if it began at `LATEST`, and is then owed every record too.

    Attributes:
        ended: The ids of the shards that are read to their end.
    """

    def __init__(self, after: Mapping[str, str]) -> None:
        """Go on behind these sequence numbers, by shard id.

        Raises:
            ResourceNotFoundError, ValidationError: One is no shard's id, or no sequence number of its shard.
        """
        self.ended: set[str] = set()
        self._begun: set[str] = set()
        self._after: dict[tuple[int, int, int | None], int] = {}
        self._reached: dict[int, int] = {}  # the newest position that the client has, by group
        self._entered: set[tuple[int, int]] = set()  # the shards in which it has one
        self._is_complete = self._is_owed_all = COMPLETE.keys() <= after.keys()
        self._skippable: dict[str, int] = {}  # the newest position from before the call, by shard
        for text, number in after.items():
            name = parse_shard_id(text)
            self._after[name] = position = parse_sequence_number(number, name.group)
            self._entered.add((name.group, name.first))
            self.reach(name.group, position)

    def enter(self, shard: Shard) -> None:
        """Note that the client has records of a shard, so that none of its children's may be skipped."""
        self._entered.add((shard.group, shard.shard.first))

    def reach(self, group: int, position: int) -> None:
        """Note that the client needs nothing more of a group up to a position."""
        self._reached[group] = max(position, self._reached.get(group, 0))

    def begin(self, shards: Sequence[Shard]) -> list[Shard]:
        """Return those of a stream's shards whose reading begins now.

        Raises:
            TrimmedDataAccessError: A shard is gone whose end the client has not read.
        """
        parents = {shard.name: shard.parent for shard in shards}
        for shard in shards:
            before_first = shard.shard.first - 1
            has_ended_empty = shard.shard.last == before_first
            if self._named(shard) == before_first and not has_ended_empty:
                self._is_owed_all = True
            parent = None if self._named(shard) is None else shard.parent
            while parent is not None and parent not in self.ended:
                self.ended.add(parent)
                parent = parents.get(parent)
            if self._named(shard) is not None:
                self.ended.update(shard.earlier)
        due = []
        for shard in shards:
            if shard.name in self._begun or shard.name in self.ended:
                continue
            if not self.ended.issuperset(shard.earlier):
                continue
            if shard.parent is not None and shard.parent not in self.ended:
                # If a parent goes while it is being read, its next read tells what was missed.
                if shard.parent in parents or shard.parent in self._begun:
                    continue
                parents_end = shard.shard.first - 1
                assumed = 0 if self._is_owed_all else parents_end
                if self._reached.get(shard.shard.parent_group, assumed) < parents_end:
                    raise TrimmedDataAccessError
            self._begun.add(shard.name)
            due.append(shard)
        return due

    def check_parts(self, shards: Sequence[Shard]) -> None:
        """Raise `TrimmedDataAccessError` if the client has positions only in a part of the stream that is gone."""
        groups = self._reached.keys() - {0}  # without that of `COMPLETE`
        if groups and shards and groups.isdisjoint(each.group for each in shards):
            raise TrimmedDataAccessError

    def complete(self, shards: Sequence[Shard], due: Sequence[Shard]) -> dict[str, str]:
        """Return the positions that the client lacks to cover the whole stream. It lacks none afterwards.

        Args:
            shards: All shards of the stream.
            due: What `begin` has returned for them.
        """
        if self._is_complete:
            return {}
        if not self._is_owed_all:
            self._skippable = {shard.name: shard.newest for shard in shards}
        self._is_complete = self._is_owed_all = True
        lacking = dict(COMPLETE)
        for shard in due:
            if self._named(shard) is None:
                position = self.start_of(shard)[0] - 1
                lacking[shard.name] = shard.sequence_number(position)
                self.reach(shard.group, position)
        return lacking

    def has_read(self, shards: Sequence[Shard]) -> bool:
        """Whether these shards are read to their end, and also those that were begun and are no longer listed."""
        return self._begun <= self.ended and all(each.name in self.ended for each in shards)

    def start_of(self, shard: Shard) -> tuple[int, int]:
        """Return the first position to read in a shard, and the last one that may be skipped if it is trimmed.

        A busy stream is trimmed all the time, so a call must be able to skip records from before its beginning. It
        may not if the client has read what came before them, because it would then have a gap.
        """
        if (position := self._named(shard)) is not None:
            return position + 1, 0
        parent = shard.shard.parent_group, shard.shard.parent_first
        skippable = 0 if parent in self._entered else self._skippable.get(shard.name, 0)
        return max(shard.shard.first, min(shard.oldest, skippable + 1)), skippable

    def _named(self, shard: Shard) -> int | None:
        """Return the position that the client has given for a shard, under either form of its id."""
        names = ((shard.group, shard.shard.first, time) for time in (None, shard.shard.opened_ms))
        return max((self._after[name] for name in names if name in self._after), default=None)
