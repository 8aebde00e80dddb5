"""The node's held log: committed entries that have left memory, and that some replica still needs.

Each group has a chain of files without a gap, which ends at the entry that its journal stands on. Memory has one
record for each file. `compaction.py` decides what is held.

Held entries lie below their replica's checkpoint, so nothing but time is lost with them: whoever needed them
takes a snapshot. They are therefore given up whenever they are in the way, or cannot be written or read. The
oldest files of a chain always go first, because no entry before a gap is of use.

The exception is what an owner *requires* (`RaftGroup.require_log`). That is given up only if it cannot be read.
"""

import errno
import logging
from bisect import bisect_right
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import TypeVar

from raft import held_format
from raft.group import HeldStorage, LogCipher
from raft.held_format import Block, HeldFile
from raft.journal import GroupJournal
from raft.wire import INDEX, NO_LIMIT, TERM

log = logging.getLogger(__name__)

_T = TypeVar("_T")
# These errors say nothing about a file, so a read that meets one gives nothing up.
_SHORTAGES = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)
_LAST_INDEX = attrgetter("last_index")


@dataclass(frozen=True, slots=True)
class Room:
    """How much of the disk the held log may take.

    Attributes:
        bytes_max: Its share of the disk.
        free_bytes_min: The free space that it leaves, even within its share.
        free_bytes: Measures the free space; None if that is not known.
    """

    bytes_max: int = 0
    free_bytes_min: int = 0
    free_bytes: Callable[[], int | None] = lambda: None


class Chain:
    """The held files of one journal.

    Attributes:
        files: The durable files, oldest first.
        size_bytes: Their size.
        writing: The next file, while it is being written. The journal still has its entries.
        floor: No entry up to this index may be in a file, unless it is required.
        required_index: The entries after this one are required.
        has_failed: Whether the last write has failed.
    """

    __slots__ = (
        "files",
        "floor",
        "has_failed",
        "journal",
        "required_index",
        "size_bytes",
        "writing",
    )

    def __init__(self, journal: GroupJournal) -> None:
        self.journal = journal
        self.files: list[HeldFile] = []
        self.size_bytes = 0
        self.writing: HeldFile | None = None
        self.floor = 0
        self.required_index = NO_LIMIT
        self.has_failed = False

    @property
    def spare_count(self) -> int:
        """The number of files before the first one that is required."""
        return bisect_right(self.files, self.required_index, key=_LAST_INDEX)

    @property
    def base_index(self) -> int:
        """The index of the entry after which all others can be read, from the files or the journal."""
        return self.files[0].previous_index if self.files else self.journal.first_index

    @property
    def base_term(self) -> int:
        """The term of the entry at `base_index`."""
        return self.files[0].previous_term if self.files else self.journal[0][TERM]


class HeldLog:
    """The held files of all groups. All calls and callbacks are on the loop.

    Attributes:
        room: What it may take of the disk.
        size_bytes: The size of all files, those being written included.
        given_up_bytes: The size of the files that went although a replica needed them.
    """

    def __init__(
        self,
        storage: HeldStorage | None = None,
        room: Room | None = None,
        cipher: LogCipher | None = None,
    ) -> None:
        """Create. Without a storage, nothing is held."""
        self.room = room or Room()
        self.size_bytes = 0
        self.given_up_bytes = 0
        self._storage = storage
        self._cipher = cipher
        self._chains: dict[int, Chain] = {}
        self._sizes: dict[HeldFile, int] = {}
        self._removing_bytes = 0
        self._is_stopped = False

    def recover(self, journals: Mapping[int, GroupJournal]) -> None:
        """Find each journal's chain by the names of the files, and remove all other files.

        Those are left by a crash. Two logs that agree on an entry's index and term agree on all before it, so a
        chain that fits belongs to the journal's history.
        """
        sizes = {} if self._storage is None else dict(self._storage.sizes())
        found = filter(None, map(held_format.parse_name, sorted(sizes)))
        by_end = {(f.group, f.replica_id, f.last_index, f.last_term): f for f in found}
        for group, journal in journals.items():
            chain, (_, index, term) = self.chain_of(journal), journal[0]
            while (file := by_end.pop((group, journal.replica_id, index, term), None)) is not None:
                chain.files.append(file)
                chain.size_bytes += self._set_size(file, sizes.pop(file.name))
                index, term = file.previous_index, file.previous_term
            chain.files.reverse()
        self._unlink(sizes)

    def stop(self) -> None:
        """Begin no further work, and call nobody back."""
        self._is_stopped = True

    def close(self) -> None:
        """Stop, and wait for the work that has begun."""
        self.stop()
        if self._storage is not None:
            self._storage.close()

    # one group

    def chain_of(self, journal: GroupJournal) -> Chain:
        """Return a journal's chain. The group's earlier journal, if any, must have been forgotten."""
        chain = self._chains.setdefault(journal.group, Chain(journal))
        assert chain.journal is journal
        return chain

    def forget(self, group: int) -> None:
        """Remove a group's chain."""
        if (chain := self._chains.pop(group, None)) is not None:
            self.clear(chain)

    def clear(self, chain: Chain) -> None:
        """Remove all files of a chain, also the one that is being written."""
        self._cut(chain, len(chain.files))
        self._cancel(chain)

    def _cancel(self, chain: Chain) -> None:
        if chain.writing is not None:
            self._remove([chain.writing])
            chain.writing = None

    def release(self, chain: Chain, index: int) -> None:
        """Remove the files that have no entry after `index`, and those that reach below the floor."""
        self._cut(chain, bisect_right(chain.files, index, key=_LAST_INDEX))
        while chain.spare_count and chain.files[0].previous_index < chain.floor:
            self._give_up(chain, 1, "it was kept only while it was required")

    def extend(
        self,
        chain: Chain,
        blocks: list[Block],
        size_bytes: int,
        on_end: Callable[[], None],
        *,
        is_required: bool,
    ) -> bool:
        """Write the chain's next file, of about `size_bytes`; without room, give the chain up and return False.

        `on_end` is called when the file has joined the chain, or never will. But if required entries cannot be
        written, it is not: they stay in the journal, and the next checkpoint tries again.
        """
        if self._storage is None:
            return False
        journal, (_, last, last_term) = chain.journal, blocks[-1].entries[-1]
        previous, previous_term = blocks[0].entries[0][INDEX] - 1, blocks[0].previous_term
        assert chain.writing is None
        assert not chain.files or chain.files[-1].last_index == previous
        if not self.make_room(size_bytes) and not is_required:
            self._give_up(chain, len(chain.files), "there is no room")
            return False
        chain.writing = file = HeldFile(
            journal.group, journal.replica_id, previous, previous_term, last, last_term
        )
        self._set_size(file, size_bytes)

        def written(size: int | None) -> None:
            if chain.writing is file:
                chain.has_failed = size is None
                if size is None and chain.required_index < last:
                    self._cancel(chain)
                    return
                if size is None:
                    self._give_up_to(chain, last, "a file cannot be written")
                else:
                    chain.writing = None
                    chain.files.append(file)
                    chain.size_bytes += size
                    self._set_size(file, size)
            on_end()

        self._run(lambda disk: held_format.write_file(disk, self._cipher, file, blocks), written)
        return True

    def read(self, chain: Chain, index: int, on_read: Callable[[Block | None], None]) -> None:
        """Read the entries after `index`, which a file must have. If it is damaged, it is given up."""
        file = chain.files[bisect_right(chain.files, index, key=_LAST_INDEX)]
        assert file.previous_index <= index

        def work(disk: HeldStorage) -> Block | OSError:
            try:
                return held_format.read_after(disk, self._cipher, file, index)
            except OSError as error:
                if error.errno in _SHORTAGES:
                    return error
                raise

        def done(result: Block | OSError | None) -> None:
            if result is None:
                self._lose(chain, file)
            on_read(result if isinstance(result, Block) else None)

        self._run(work, done)

    # the whole node

    def make_room(self, further_bytes: int = 0) -> bool:
        """Give files up until the rest fits the room, with `further_bytes` more; return whether it does.

        The longest chain pays, so one busy group cannot cost the quiet ones a snapshot each.
        """
        limit = self._limit_bytes()
        fits = further_bytes <= limit
        while self.size_bytes > max(limit - further_bytes * fits, 0):
            spare = (chain for chain in self._chains.values() if chain.spare_count)
            longest = max(spare, key=attrgetter("size_bytes"), default=None)
            if longest is None:
                return False  # all the rest is required, or being written
            self._give_up(longest, 1, "there is no room")
        return fits

    def _limit_bytes(self) -> int:
        room, free = self.room, self.room.free_bytes()
        if free is None:
            return room.bytes_max
        return min(
            room.bytes_max, free + self.size_bytes + self._removing_bytes - room.free_bytes_min
        )

    def _required_bytes(self) -> int:
        chains = self._chains.values() if self.size_bytes else ()
        return sum(self._sizes[f] for chain in chains for f in chain.files[chain.spare_count :])

    @property
    def is_full(self) -> bool:
        """Whether required entries take all the room, or cannot be written."""
        return self._required_bytes() >= self._limit_bytes() or any(
            chain.has_failed and chain.required_index < NO_LIMIT for chain in self._chains.values()
        )

    def available_bytes(self) -> int | None:
        """Yield to a disk that has filled, and return the free space that it has once all files are given up."""
        if self.size_bytes:
            self.make_room()
        free = self.room.free_bytes()
        spare = self.size_bytes + self._removing_bytes - self._required_bytes()
        return None if free is None else free + spare

    def give_up(self, reason: str = "it was asked for") -> None:
        """Hold none of the entries that exist now. Required ones go as soon as they no longer are."""
        for chain in self._chains.values():
            self._give_up_to(chain, chain.journal.last_index, reason)

    def renew(self, on_end: Callable[[bool], None]) -> None:
        """Write each file again under the newest key, one at a time, so that other work gets in between.

        `on_end` gets False if that has failed for a required file. Any other file is given up in that case.
        """
        files = list(self._sizes)

        def go_on() -> None:
            while files and files[-1] not in self._sizes:
                files.pop()
            if not files:
                self.when_done(lambda: on_end(True))
                return
            file = files.pop()
            self._run(
                lambda disk: held_format.rewrite_file(disk, self._cipher, file),
                lambda size: rewritten(file, size),
            )

        def rewritten(file: HeldFile, size: int | None) -> None:
            chain = self._chains.get(file.group)
            if chain is not None and file in self._sizes and file != chain.writing:
                if size is None and chain.required_index < file.last_index:
                    on_end(False)
                    return
                if size is None:
                    self._lose(chain, file)
                else:
                    chain.size_bytes += self._set_size(file, size)
            go_on()

        go_on()

    def when_done(self, function: Callable[[], None]) -> None:
        """Call once all writes and removals that were begun so far are durable."""
        if self._storage is None:
            function()
        else:
            self._run(lambda _: None, lambda _: function())

    # files

    def _set_size(self, file: HeldFile, size: int) -> int:
        """Record a file's size, and return by how much it has grown."""
        growth = size - self._sizes.get(file, 0)
        self._sizes[file] = size
        self.size_bytes += growth
        return growth

    def _lose(self, chain: Chain, file: HeldFile) -> None:
        count = bisect_right(chain.files, file.last_index, key=_LAST_INDEX)
        self._give_up(chain, count, f"{file.name} cannot be used")

    def _give_up_to(self, chain: Chain, floor: int, reason: str) -> None:
        chain.floor = max(chain.floor, floor)
        self._give_up(chain, chain.spare_count, reason)
        if chain.writing is not None and chain.writing.last_index <= chain.required_index:
            self._cancel(chain)

    def _give_up(self, chain: Chain, count: int, reason: str) -> None:
        if size := self._cut(chain, count):
            self.given_up_bytes += size
            extra = {"group": chain.journal.group, "bytes": size, "reason": reason}
            log.info("held log given up: a replica that lacks it takes a copy", extra=extra)

    def _cut(self, chain: Chain, count: int) -> int:
        """Remove a chain's first files, and return their size."""
        if not count:
            return 0
        size = self._remove(chain.files[:count])
        del chain.files[:count]
        chain.size_bytes -= size
        return size

    def _remove(self, files: list[HeldFile]) -> int:
        size = self._unlink({file.name: self._sizes.pop(file) for file in files})
        self.size_bytes -= size
        return size

    def _unlink(self, sizes: dict[str, int]) -> int:
        size = sum(sizes.values())

        def removed(_: None) -> None:
            self._removing_bytes -= size

        if sizes:
            self._removing_bytes += size
            self._run(lambda disk: disk.remove(sizes), removed)
        return size

    def _run(self, work: Callable[[HeldStorage], _T], then: Callable[[_T | None], None]) -> None:
        """Do `work` off the loop, after all earlier work. `then` gets its result, or None if it has failed."""
        storage = self._storage
        assert storage is not None
        result: _T | None = None

        def attempt() -> None:
            nonlocal result
            try:
                result = work(storage)
            except Exception as error:  # noqa: BLE001 - the root of a thread; a snapshot makes up for any failure
                log.warning("a file of the held log has failed", extra={"reason": repr(error)})

        def report() -> None:
            if not self._is_stopped:
                then(result)

        if not self._is_stopped:
            storage.run(attempt, report)
