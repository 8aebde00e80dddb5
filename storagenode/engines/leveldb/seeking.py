"""The cursor of Queries and Scans, which seeks past the dead records that earlier cursors had to step over.

It times its first steps, and those from a stop key or an anchor on. After a slow one it enters what it has read
into the `range_cache`. The clock decides only how a record is found, never which. It uses plyvel's raw iterator,
which reports a read error at the step that meets it: so a block that cannot be read is never cached as empty.
"""

from collections.abc import Iterator
from typing import Any, Final

from runtime.process.leveldb_binding import plyvel
from storagenode.engines.engine import EngineFailure, Range, Taken, take_singly
from storagenode.engines.leveldb.cursors import StopKeyCursor, StopKeyWatch, failure
from storagenode.engines.range_cache import STEPS_MAX, CachedRange, Hit, RangeCache, behind
from storagenode.engines.stop_keys import STOP_VALUE

SLOW_STEP_S: Final = 0.00005
"""A step that takes this long may have passed some hundred dead records."""
SLOW_IN_A_ROW: Final = 2
"""A step after the first becomes a seek when it was slow in this many cursors in a row. Among live records a seek
costs more than a step, and on a busy machine any step is slow now and then."""
FAR_STEP_FACTOR: Final = 4
"""A sampled cursor also watches its later steps, since the old values of a key have no stop keys among them. The
first that takes so many times `SLOW_STEP_S` makes an anchor."""


class SeekingCursor(StopKeyCursor):
    """A cursor of `View.walk` over the current state, in either direction."""

    __slots__ = (
        "_above",
        "_anchor",
        "_cache",
        "_end",
        "_found",
        "_hit",
        "_hits",
        "_is_paused",
        "_is_reverse",
        "_is_watching",
        "_iterator",
        "_journal",
        "_journal_length",
        "_last",
        "_now",
        "_prefix",
        "_slow_steps",
        "_start",
        "_step",
        "_timed_steps",
    )

    def __init__(
        self,
        database: Any,
        bounds: Range,
        stop_keys: StopKeyWatch,
        cache: RangeCache,
        *,
        prefix: bytes,
        reverse: bool,
    ) -> None:
        """Open a cursor over a range whose `range_cache.prefix_of` is `prefix`."""
        super().__init__(stop_keys, pauses=True)
        self._start, self._end = start, end = bounds
        self._cache, self._prefix, self._is_reverse = cache, prefix, reverse
        hits, journal, self._journal_length = cache.look_up(prefix, start, end, reverse)
        try:
            self._iterator = iterator = database.raw_iterator(verify_checksums=True)
        except plyvel().Error as error:
            raise failure(error) from error
        if journal is None or not cache.is_unchanged(journal, self._journal_length):
            # Another thread writes, and the iterator may or may not show that.
            hits, journal = {}, None
        hit = hits.pop(None, None)
        self._hit, self._hits, self._journal = hit, hits, journal
        self._anchor: bytes | None = None
        self._last = b""  # the key that was returned last
        self._slow_steps = hit.slow_steps if hit else {}
        self._step = iterator.prev if reverse else iterator.next
        self._found: list[bytes] | None = []  # None once the steps are no longer timed
        self._is_watching = cache.takes_sample()
        if self._is_watching or (hit and self._ends_before(hit, len(hit.keys))):
            self._timed_steps = STEPS_MAX
        else:
            self._timed_steps = 1 + max([0, *self._slow_steps])
        self._now = stop_keys.now
        self._above = end  # no key exists from `end` to here
        self._is_paused = False

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def __next__(self) -> tuple[bytes, Any]:
        found, iterator, began = self._found, self._iterator, 0.0
        try:
            if found is None and self._is_watching and self._journal is not None:
                began = self._now()
                self._step()
                if self._now() - began >= FAR_STEP_FACTOR * SLOW_STEP_S:
                    # Probe: a slow step far from a cursor's origin makes an anchor.
                    found, self._is_watching = self._begin_again(None), False
            elif found is None:
                self._step()
            else:
                began = self._now()
                if self._is_paused or (found and self._hit is None):
                    self._step()
                else:
                    self._move(len(found))
            pair: tuple[bytes, Any] | None = iterator.item() if iterator.valid() else None
            if pair is not None and (
                pair[1] == STOP_VALUE or not self._start <= pair[0] < self._end
            ):
                if found is None and self._journal is not None and pair[1] == STOP_VALUE:
                    found, began = self._begin_again(None), self._now()
                pair = self._pass_stop_keys()
            if found is not None:
                if (took_s := self._now() - began) >= SLOW_STEP_S:
                    self._enter(found, pair, took_s)
                elif self._slow_steps and self._slow_steps.get(len(found), 0) < SLOW_IN_A_ROW:
                    self._slow_steps.pop(len(found), None)
        except plyvel().Error as error:
            raise failure(error) from error
        if pair is None:
            raise self._finish()
        self._last = pair[0]
        if found is not None:
            self._is_paused = pair[1] is None
            if self._is_paused:
                return pair
            found.append(pair[0])
            if len(found) >= self._timed_steps or self._journal is None:
                self._found = None
        if self._hits and pair[0] in self._hits:
            # Probe: a cursor comes to the anchor of a cached range.
            self._begin_again(self._hits[pair[0]])
        return pair

    def _begin_again(self, hit: Hit | None) -> list[bytes]:
        """Make the last live key the anchor, and time the steps from there. Returns what has been found since."""
        self._anchor, self._above = self._last, self._last + b"\0"
        self._hit, self._slow_steps = hit, hit.slow_steps if hit else {}
        self._found, self._timed_steps = [self._last], STEPS_MAX
        return self._found

    def _move(self, number: int) -> None:
        """Move towards the record that has `number` others before it, with a seek where that is quicker."""
        hit = self._hit
        seeks = not number or self._slow_steps.get(number, 0) >= SLOW_IN_A_ROW
        if hit is None:
            self._begin_at(self._end if self._is_reverse else self._start)
        elif self._ends_before(hit, number):
            raise self._finish()
        elif not seeks or number > len(hit.keys):
            self._step()
        elif number == len(hit.keys):
            # Probe: a cursor seeks the far end of a cached range.
            self._begin_at(hit.edge)
        else:
            # Probe: a cursor seeks a key that the range cache lists.
            # A key that is missing here would shift all others by a place.
            self._iterator.seek(key := hit.keys[number])
            if not self._iterator.valid() or self._iterator.key() != key:
                raise EngineFailure("the engine lacks a record that was written to it")

    def _ends_before(self, hit: Hit, number: int) -> bool:
        """Whether the cache knows that the range has only `number` records."""
        if number < len(hit.keys):
            return not self._start <= hit.keys[number] < self._end
        return hit.edge <= self._start if self._is_reverse else hit.edge >= self._end

    def _begin_at(self, bound: bytes) -> None:
        """Go to the first record from `bound` on or, in reverse, to the last one below it."""
        iterator = self._iterator
        iterator.seek(bound)
        if not self._is_reverse:
            return
        is_last = not iterator.valid()
        if bound == self._end:
            # So the cached range also serves a Query whose upper bound grows, such as the present time.
            self._above = b"\xff" if is_last else iterator.key()
        if is_last:
            iterator.seek_to_last()
        else:
            iterator.prev()

    def _pass_stop_keys(self) -> tuple[bytes, Any] | None:
        """Pass stop keys, and return the record or pause that the iterator comes to. None at the range's end."""
        iterator = self._iterator
        while iterator.valid():
            key, value = iterator.item()
            if not self._start <= key < self._end:
                break
            if value != STOP_VALUE:
                return key, value
            if self._pauses_at(key):
                return key, None
            self._leave(key)
        return None

    def _leave(self, stop_key: bytes) -> None:
        """Move on from a stop key. Behind a deleted anchor, the next live key is known."""
        for anchor, (keys, edge, _) in self._hits.items():
            assert anchor is not None
            to = keys[0] if keys else edge
            if to < stop_key <= anchor if self._is_reverse else anchor <= stop_key < to:
                # Probe: a cursor seeks past the dead records behind a deleted anchor.
                (self._iterator.seek if keys else self._begin_at)(to)
                return
        self._step()

    def _enter(self, found: list[bytes], pair: tuple[bytes, Any] | None, cost_s: float) -> None:
        """Count a slow step, and cache the range from the origin or anchor to the iterator, unless it is cached."""
        hit, number = self._hit, len(found)
        self._slow_steps[number] = self._slow_steps.get(number, 0) + 1
        if (journal := self._journal) is None or (hit is not None and number < len(hit.keys)):
            return
        keys = sorted(found if pair is None or pair[1] is None else [*found, pair[0]])
        if pair is not None:
            lowest, highest = pair[0], pair[0] + b"\0"
        elif self._iterator.valid():
            outside = self._iterator.key()
            lowest, highest = outside + b"\0", outside
        else:
            lowest, highest = b"", b"\xff"
        origin = self._anchor or self._start
        start, end = (lowest, self._above) if self._is_reverse else (origin, highest)
        read = CachedRange(
            max(start, self._prefix),
            min(end, behind(self._prefix)),
            keys,
            is_reverse=self._is_reverse,
            cost_s=cost_s,
            slow_steps=self._slow_steps,
            anchor=self._anchor,
        )
        self._cache.enter(self._prefix, read, journal, self._journal_length)

    def _finish(self) -> StopIteration:
        self._found = self._journal = None
        self._step = _stop
        return StopIteration()

    def take(self, records_max: int, bytes_max: int) -> Taken:
        """Return the next records (see `Cursor.take`)."""
        return take_singly(self, records_max, bytes_max)

    def skip_to(self, key: bytes) -> None:
        """Continue with the first key that is not below `key`. Reverse cursors do not support this."""
        if self._is_reverse:
            raise NotImplementedError
        # It begins anew, and without the cache, which is of a later state by now.
        self._hit = self._journal = None
        self._found, self._hits, self._slow_steps, self._is_paused = [], {}, {}, False
        self._start, self._step = max(key, self._start), self._iterator.next

    def close(self) -> None:
        """Release LevelDB's iterator."""
        self._journal = None
        self._iterator.close()


def _stop() -> None:
    raise StopIteration
