"""Copies a live table into other partitions, in rounds.

A round reads changes from the feeds of the source's partitions, then pages of its items, and writes the last value
that it has seen of each key. The next round begins when all of that is written. A page is newer than the changes
that were read before it, and whatever happens after a page was read is in a later round's changes. So the target
equals the source once the scan is over and the feeds are read to their ends.

Rounds are numbered, and a partition takes no write of an earlier round than it has seen. A copier begins with a
round to all partitions, under a higher number than any copier before it. From then on it is the only writer.

If the two sides have different secrets, each key is translated, and their orders differ.

A replica of a global table is copied with its versions and tombstones, which decide about other regions' writes.
Its feeds lack those, so they only say which keys to read again. The key of a tombstone cannot be translated from a
digest. But such a source has only just joined, and has exchanged nothing: it is copied as a regional table is.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from admin.control.conversions.progress import Progress, begun, followed
from admin.control.conversions.sides import Side
from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import KEYSPACE_SIZE
from datamodel.items.plain_keys import converted_key
from proto.wire.copy_messages import (
    TOKENS_DONE,
    AskCopy,
    CopyReport,
    TokenCursor,
    round_batch,
)
from proto.wire.feed_messages import FeedBatch
from proto.wire.messages import CHECK, DELETE, PUT, Action
from proto.wire.region_messages import Entry, Version

log = logging.getLogger(__name__)

ROUND_BYTES: Final = 4 << 20
"""Bytes after which a round asks for nothing more. Between regions, smaller rounds would mostly wait."""
ACTION_BYTES: Final = 400
"""What an action counts for beside its body, which is about its memory. A round so has some ten thousand."""
FEEDS_AT_ONCE: Final = 32
"""Feeds that are read at a time. A page of each, at most 1 MB, can come on top of `ROUND_BYTES`."""
ROUND_PAGES_MAX: Final = 16
"""Pages of items that a round reads one after the other. Changes wait meanwhile."""
ROUND_TOKENS: Final = 5_000
"""Older tokens that a round asks for, from all partitions together."""
PARTITION_TOKENS_MIN: Final = 20
PARTITION_TOKENS_MAX: Final = 1_000
"""Bounds of a partition's share of those. Its leader reads them in one turn of its loop."""


class CopyIsSpoilt(Exception):
    """The target may have tombstones that the source has lost, which no round can take back."""


@dataclass(slots=True)
class _Round:
    """What one round writes: the last action on each item, by its key in the source.

    Attributes:
        versions: By the keys in the target. A deletion without one is older than every write.
    """

    target_key: Callable[[bytes, bytes], bytes]
    actions: dict[bytes, Action] = field(default_factory=dict)
    versions: dict[bytes, Version] = field(default_factory=dict)
    size_bytes: int = 0

    @property
    def is_full(self) -> bool:
        return self.size_bytes >= ROUND_BYTES

    def put(self, key: bytes, body: bytes, size: int) -> None:
        self.actions[key] = Action(PUT, self.target_key(key, body), body, size)
        self.size_bytes += len(body) + ACTION_BYTES

    def delete(self, key: bytes, old: bytes = b"") -> None:
        self.actions[key] = Action(DELETE, self.target_key(key, old), b"{}")
        self.size_bytes += ACTION_BYTES

    def take(self, entries: Iterable[Entry]) -> None:
        for whole_key, version, body in entries:
            key = whole_key[KEYSPACE_SIZE:]
            if body is None:
                self.delete(key)
            else:
                self.put(key, body, item_size(decode_item(body)))
            self.versions[self.actions[key].key] = version


class Copier:
    """One admin's turn at a copy. After an exception it must not be used again.

    Attributes:
        progress: What the target has.
        stored: What the job has stored of that. The source keeps the changes behind it.
        reports: What the source's partitions said at the beginning of the last round.
        translates: Whether the target has other keys than the source.
    """

    def __init__(self, source: Side, target: Side, progress: Progress, writer: int) -> None:
        """Go on from a stored progress. `writer` is higher than that of every earlier copier of this target."""
        self.progress = self.stored = progress
        self.reports: Mapping[int, CopyReport] = {}
        self.translates = source.secret != target.secret
        self._has_versions = source.is_replica and not source.secret
        self._source = source
        self._target = target
        self._writer = writer
        self._rounds = 0
        self._timestamp = 0
        self._token_cursors: dict[int, TokenCursor] = {}

    @property
    def has_all(self) -> bool:
        """Whether the target has all items and tokens that the source had at the beginning of the last round."""
        has_tokens = all(each.token_cursor.after == TOKENS_DONE for each in self.reports.values())
        return bool(self.reports) and has_tokens and self.progress.has_all(self.reports)

    async def write_to_all(self) -> None:
        """Shut earlier rounds out of all partitions of the target, and move their clocks past the source's."""
        await self._target.write_to_all(self._next_batch())

    def _next_batch(self) -> FeedBatch:
        self._rounds += 1
        return round_batch(self._writer, self._rounds, self._timestamp)

    async def copy_round(self) -> None:
        """Read and write one round. Raises `CopyIsSpoilt` if the copy must begin anew, in new partitions."""
        reports = await self._source.survey(self._question)
        self._timestamp = max(self._timestamp, *(each.timestamp for each in reports.values()))
        progress = followed(self.progress, reports)
        if progress is None:
            log.warning(
                "a conversion has lost track of changes, and compares all items",
                extra={"table": self._source.name},
            )
            progress = begun(reports, sweeps=True)
        if progress.sweeps and self._has_versions:
            raise CopyIsSpoilt
        if progress.sweeps and self.translates:
            await self._empty_target(progress, reports)
            return
        taken = _Round(self._target_key)
        progress = await self._take_changes(taken, progress, reports)
        # A copy that gave way to the clients whose writes it follows could fall behind for good.
        catches_up = progress.scan_from is None or 2 * taken.size_bytes >= ROUND_BYTES
        progress = await self._take_pages(taken, progress)
        tokens = [
            Action(CHECK, self._target_key(each.primary[KEYSPACE_SIZE:]), each.token + each.digest)
            for report in reports.values()
            for each in report.tokens
            if not (self.translates and self._source.secret)  # `primary` is only a key
        ]
        versions = taken.versions if self._has_versions else None
        actions = [*taken.actions.values(), *tokens]
        await self._target.write(actions, self._next_batch(), versions, catches_up=catches_up)
        self._token_cursors = {group: each.token_cursor for group, each in reports.items()}
        self.progress, self.reports = progress, reports

    def _target_key(self, key: bytes, body: bytes = b"") -> bytes:
        """Return the target's whole key for one of the source without its keyspace. A digest needs the item."""
        target = self._target
        if self.translates:
            key = target.key_of(body) if self._source.secret else converted_key(target.secret, key)
        return target.keyspace + key

    async def _empty_target(self, progress: Progress, reports: Mapping[int, CopyReport]) -> None:
        """Delete a page of the target's items, and begin the copy anew after the last.

        This is the sweep of two sides whose orders differ, so that their pages cannot be compared.
        """
        assert progress.scan_from is not None, "the sweep ends with its last page"
        items, end = await self._target.scan(progress.scan_from)
        deletions = [Action(DELETE, self._target.keyspace + item.key, b"{}") for item in items]
        await self._target.write(deletions, self._next_batch())
        self.progress = replace(begun(reports, sweeps=end is not None), scan_from=end or b"")
        self.reports = reports

    def _question(self, group: int) -> AskCopy:
        share = ROUND_TOKENS // max(len(self.progress.positions), 1)
        return AskCopy(
            0,
            group,
            self.stored.positions.get(group, 0),
            self._token_cursors.get(group, TokenCursor()),
            min(max(share, PARTITION_TOKENS_MIN), PARTITION_TOKENS_MAX),
        )

    async def _take_changes(
        self, taken: _Round, progress: Progress, reports: Mapping[int, CopyReport]
    ) -> Progress:
        """Add the changes that the partitions have reported, as many as fit; those furthest behind first."""
        positions = dict(progress.positions)
        changed: set[bytes] = set()

        def lag(group: int) -> int:
            return reports[group].position - positions[group]

        behind = sorted(filter(lambda group: lag(group) > 0, positions), key=lag)

        async def read() -> None:
            while behind and not taken.is_full:
                group = behind.pop()
                page = await self._source.read_feed(group, positions[group])
                if page.trimmed or page.position <= positions[group]:
                    continue  # the next report tells what has happened
                for record in page.records:
                    key = record.key[KEYSPACE_SIZE:]
                    changed.add(key)
                    if record.new is not None:
                        taken.put(key, record.new, item_size(decode_item(record.new)))
                    elif record.old is not None:
                        taken.delete(key, record.old)
                    else:  # a filler, or the deletion of what was not there
                        taken.size_bytes += ACTION_BYTES
                    self._timestamp = max(self._timestamp, record.timestamp)
                positions[group] = page.position
                if lag(group) > 0:
                    behind.insert(0, group)

        readers = (read() for _ in range(min(len(behind), FEEDS_AT_ONCE)))
        for failure in await asyncio.gather(*readers, return_exceptions=True):
            if failure is not None:
                raise failure
        if self._has_versions:
            # What is not found was deleted, and its tombstone is forgotten already.
            for key in list(taken.actions):
                taken.delete(key)
            taken.take(await self._source.read_entries(changed))
        return replace(progress, positions=positions)

    async def _take_pages(self, taken: _Round, progress: Progress) -> Progress:
        """Add the next pages of items: at least one, so that a busy table's scan goes on too."""
        start = progress.scan_from
        for _ in range(ROUND_PAGES_MAX):
            if start is None:
                break
            start = await self._take_page(taken, start, sweeps=progress.sweeps)
            if taken.is_full:
                break
        return replace(progress, scan_from=start)

    async def _take_page(self, taken: _Round, start: bytes, *, sweeps: bool) -> bytes | None:
        """Add the page that begins at a key, and return the next page's key; None at the end."""
        if self._has_versions:
            entries, end = await self._source.scan_entries(start)
            taken.take(entries)
            return end
        items, end = await self._source.scan(start)
        if sweeps:
            old_items, old_end = await self._target.scan(start)
            end = min((each for each in (end, old_end) if each is not None), default=None)
            for old in old_items:
                if end is None or old.key < end:
                    # Probe: a copy sweeps the items that its target had before.
                    taken.delete(old.key)
        for item in items:
            if end is None or item.key < end:
                taken.put(*item)
        return end
