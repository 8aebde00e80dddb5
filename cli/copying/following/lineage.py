"""The shards of a stream as a tree: which may be read, how far each is, and how current the whole is. Pure.

A shard is *waiting* until its parent is done, then *being read*, then *done* when a page has come without a next
iterator and its records are applied. Invariants:

- An item's records lie in one line of descent, and a shard is read only after its parent is done. So shards that
  are read at the same time share no key, and each item's changes are applied in order.
- A position moves only after the records up to it are applied, and never back.
- A listing only adds. What it leaves out proves nothing, as DescribeStream has been seen to list no shards at all.
- A done shard is remembered until its records have left the stream. Else a listing would bring it back as new.
"""

import copy
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from cli.client.replicator_state import ShardPosition
from cli.copying.following.changes import Record

OLDEST: Final = "0"
"""As `ShardPosition.first`: the shard is read from its oldest record, whose sequence number is not known."""


class Listed(NamedTuple):
    """A shard as DescribeStream lists it: its id, its parent's or empty, and its first sequence number.

    `opened_at` is a time that none of its records precedes.
    """

    shard_id: str
    parent: str
    first: str
    is_closed: bool
    opened_at: float = 0.0


class Lineage:
    """The positions in all known shards of one stream."""

    def __init__(self, positions: Mapping[str, ShardPosition], replay_from: float) -> None:
        """Go on from stored positions. Without any, the first listing is entered at the time `replay_from`."""
        self._shards = {name: copy.copy(each) for name, each in positions.items()}
        self._replay_from = replay_from
        self._children: dict[str, list[str]] = {}
        for name, shard in self._shards.items():
            self._children.setdefault(shard.parent, []).append(name)

    def __getitem__(self, shard_id: str) -> ShardPosition:
        return self._shards[shard_id]

    def __len__(self) -> int:
        return len(self._shards)

    def positions(self) -> dict[str, ShardPosition]:
        """Return a copy of the positions, to be stored."""
        return {name: copy.copy(each) for name, each in self._shards.items()}

    def missing_parents(self, listing: Sequence[Listed]) -> set[str]:
        """Return the parents of new shards that are neither listed nor known."""
        listed = {each.shard_id for each in listing}
        parents = {each.parent for each in listing if each.shard_id not in self._shards}
        # When Quorate up to 1.0.0rc1 splits a partition whose shard is empty, the new shard names that one's
        # parent, which may be long gone.
        passed = {each.parent for each in self._shards.values()}
        return parents - listed - self._shards.keys() - passed - {""}

    def add(self, listing: Sequence[Listed], created_at: float) -> None:
        """Learn the new shards of a listing. The caller has made sure that `missing_parents` hold nothing to apply.

        `created_at` is the time at which the stream was switched on.
        """
        is_first = not self._shards
        # A stream that began after `replay_from` is read whole. That also serves emulators without AT_TIMESTAMP.
        is_entered_by_time = is_first and created_at < self._replay_from
        begins_at = max(self._replay_from, created_at)
        new = [each for each in listing if each.shard_id not in self._shards]
        for each in {each.shard_id: each for each in new}.values():
            parent = self._shards.get(each.parent)
            # Of a parent that is new too, nothing has been read.
            since = begins_at if is_first or parent is None else parent.current_at
            self._shards[each.shard_id] = ShardPosition(
                parent=each.parent,
                first="" if is_entered_by_time else each.first or OLDEST,
                record_at=created_at if is_first or parent is None else since,
                current_at=since if is_first else max(since, each.opened_at),
                is_old=is_first and each.is_closed,
            )
            self._children.setdefault(each.parent, []).append(each.shard_id)

    def readable(self) -> list[str]:
        """Return the shards that are being read."""
        return [
            name
            for name, shard in self._shards.items()
            if not shard.is_done
            and ((parent := self._shards.get(shard.parent)) is None or parent.is_done)
        ]

    def children_of(self, shard_id: str) -> int:
        """Return the number of a shard's known children."""
        return len(self._children.get(shard_id, ()))

    def is_within(self, shard_id: str, shards: Container[str]) -> bool:
        """Return whether a shard is one of `shards`, or descends from one."""
        while shard_id in self._shards and shard_id not in shards:
            shard_id = self._shards[shard_id].parent
        return shard_id in shards

    def childless(self) -> list[str]:
        """Return the done shards whose children have not been listed yet. Changes may wait in those."""
        return [
            name
            for name, shard in self._shards.items()
            if shard.is_done and name not in self._children
        ]

    def current_at(self) -> float:
        """Return the time before which all changes have been applied."""
        edge = (*self.readable(), *self.childless())
        return min((self._shards[name].current_at for name in edge), default=self._replay_from)

    def unseen(self, shard_id: str, records: list[Record]) -> list[Record]:
        """Return those of a page's records that lie after the shard's position."""
        # Sequence numbers differ in length, so their texts sort wrongly.
        after = int(self._shards[shard_id].after or -1)
        if not records or int(records[0].dynamodb.sequence_number) > after:
            return records
        return [each for each in records if int(each.dynamodb.sequence_number) > after]

    def advance(self, shard_id: str, last: Record, now: float) -> None:
        """Note that a shard's records up to `last` have been applied."""
        shard, change = self._shards[shard_id], last.dynamodb
        assert not shard.is_done, "a done shard is not read"
        assert int(change.sequence_number) > int(shard.after or -1), "positions never go back"
        shard.after, shard.record_at = change.sequence_number, change.approximate_creation_date_time
        self.reach(shard_id, min(shard.record_at, now))

    def reach(self, shard_id: str, at: float) -> None:
        """Note that a shard's changes before a time have been applied."""
        shard = self._shards[shard_id]
        shard.current_at = max(shard.current_at, at)

    def finish(self, shard_id: str) -> None:
        """Note that a shard has ended and is applied, which lets its children be read."""
        shard = self._shards[shard_id]
        for name in self._children.get(shard_id, ()):
            self.reach(name, shard.current_at)
            child = self._shards[name]
            # Once an item's older image is applied, no later one may be skipped for the sake of its time.
            if (shard.after or shard.first) and not child.first:
                child.first = OLDEST
        self._shards[shard_id] = ShardPosition(
            parent=shard.parent, current_at=shard.current_at, is_done=True
        )

    def prune(self, listed: Iterable[str], before: float) -> None:
        """Forget the done shards that are not listed, and whose last record is older than the time `before`."""
        for name in self._shards.keys() - set(listed):
            shard, children = self._shards[name], self._children.get(name, ())
            # A parent goes first, so that it never looks childless.
            if (
                shard.is_done
                and children
                and shard.current_at < before
                and shard.parent not in self._shards
            ):
                del self._shards[name], self._children[name]
                self._children.pop(shard.parent, None)
