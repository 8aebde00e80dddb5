"""Runs a node's vector searches, and keeps the vectors that they need in memory.

A range is the part of a vector index that one search reads in one partition. It is in one of these states:

    absent     Nothing is in memory. Its first search begins to load it.
    loading    Its entries are read from the engine, step by step. Searches wait, and fail with `SearchBusy` after
               `WAIT_S`, while loading goes on. Then: loaded.
    loaded     It is searched, and sorted into lists in the background.
    too large  It alone has exceeded the memory budget. Searches are refused for `TOO_LARGE_S`. Then: absent.

A loading or loaded range becomes absent when another needs its memory, when a step fails, when it falls too far
behind the writes, or when its replica's state is replaced.

Invariants:

- A search sees exactly the entries of one snapshot of the engine. The keys that change in a range are noted, and
  each step begins by reading them again from the snapshot that it then works on.
- Steps run one at a time in a thread, searches and upkeep in turn. So vectors take at most one core, and never
  block the event loop.
- After each step of upkeep, the ranges fit into the budget.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias, TypeVar

from datamodel.errors import ValidationError
from datamodel.items.key_encoding import HASH_SIZE, KEYSPACE_SIZE, table_id_of
from datamodel.items.vectors import VectorSpec
from proto.wire.messages import Query
from proto.wire.vector_messages import Match
from storagenode.engines.engine import DATA, Engine, Mutation, View
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.reads.vectors.numpy_import import import_numpy

if TYPE_CHECKING:
    from storagenode.replicas.reads.vectors.ranges import VectorRange

log = logging.getLogger(__name__)

WAITING_MAX: Final = 1000
"""The most searches that wait for the thread.

Few more could run within `WAIT_S`, so further ones are refused at once.
"""
WAIT_S: Final = 0.7
"""How long a search waits for its turn. Soon after, its client would repeat it."""
CHANGES_PER_STEP: Final = 500
"""The number of changed keys at which a range is updated in the background. Its next search so has few to read."""
CHANGES_MAX: Final = 100_000
"""The number of changed keys at which a range is dropped.

Updates are then not keeping up, and the noted keys, which the budget does not count, would grow without limit.
"""
TOO_LARGE_S: Final = 60.0
"""How long searches of a range that did not fit into memory are refused without another attempt.

Each attempt evicts all other ranges before it fails, so it must be rare. But the range may shrink.
"""
RANGE_OVERHEAD_BYTES: Final = 8192
"""An estimate of the memory of an empty range, so that very many small ranges count against the budget too."""

_PREFIX_SIZE: Final = len(DATA) + KEYSPACE_SIZE + HASH_SIZE  # all keys of a range have one hash

Outcome: TypeAlias = tuple[list[Match], int] | Exception
"""The nearest entries and the number of vectors compared, or why a search failed."""
_Result = TypeVar("_Result")


class SearchBusy(Exception):
    """A search cannot run now: too many wait, or its range is not in memory yet."""


@dataclass(eq=False, slots=True)
class _Cached:
    """A range in memory.

    While a step runs, only its thread may use `vectors`. The event loop owns all other fields.

    Attributes:
        owner: The replica that has the range.
        vectors: None until the first step.
        changed: The keys written since the last step began, as an ordered set.
        size_bytes: The memory that is counted for it in the budget.
    """

    owner: object
    spec: VectorSpec
    start: bytes
    end: bytes
    vectors: "VectorRange | None" = None
    changed: dict[bytes, None] = field(default_factory=dict)
    size_bytes: int = 0


class _Search(NamedTuple):
    cached: _Cached
    query: Query
    done: Callable[[Outcome], None]
    until: float


class VectorSearches:
    """Runs the searches of all replicas of a node.

    Attributes:
        bytes_max: The memory budget.
        size_bytes: The memory that ranges take.
        evictions: Ranges that were dropped for lack of memory.
    """

    def __init__(
        self,
        engine: Engine,
        apply_round: ApplyRound,
        now: Callable[[], float],
        spawn: Callable[[Awaitable[None]], object],
        bytes_max: int,
    ) -> None:
        self.bytes_max = bytes_max
        self.size_bytes = self.evictions = 0
        self._engine, self._round, self._now, self._spawn = engine, apply_round, now, spawn
        self._ranges: dict[_Cached, None] = {}  # least recently searched first
        self._by_prefix: dict[bytes, list[_Cached]] = {}
        self._upkeep: dict[_Cached, None] = {}  # in the order of their turns
        self._too_large: dict[tuple[bytes, bytes], float] = {}  # refused until then
        self._waiting: deque[_Search] = deque()
        self._is_working = False

    @property
    def unsettled(self) -> int:
        """The number of ranges that are being loaded or sorted."""
        return len(self._upkeep)

    def search(self, owner: object, query: Query, done: Callable[[Outcome], None]) -> None:
        """Queue a search of one of a replica's ranges, and call `done` with its outcome.

        The replica `owner` must call `drop` before its entries change other than by its log, as by a snapshot.
        """
        assert query.nearest is not None
        bounds = DATA + query.start, DATA + query.end
        if bounds in self._too_large and self._now() < self._too_large[bounds]:
            done(self._refusal())
            return
        if len(self._waiting) >= WAITING_MAX:
            done(SearchBusy())
            return
        others = self._by_prefix.setdefault(bounds[0][:_PREFIX_SIZE], [])
        cached = next((each for each in others if (each.start, each.end) == bounds), None)
        if cached is None:
            others.append(cached := _Cached(owner, query.nearest.spec, *bounds))
            self._upkeep[cached] = None
            self._round.on_written = self._note
        self._ranges[cached] = self._ranges.pop(cached, None)
        self._waiting.append(_Search(cached, query, done, self._now() + WAIT_S))
        self._wake()

    def drop(self, owner: object) -> None:
        """Forget the ranges of a replica."""
        for cached in [each for each in self._ranges if each.owner is owner]:
            self._drop(cached, SearchBusy())

    def drop_table(self, table_id: int) -> None:
        """Forget the ranges of a table."""
        for cached in [
            each for each in self._ranges if table_id_of(each.start[len(DATA) :]) == table_id
        ]:
            self._drop(cached, SearchBusy())

    def _drop(self, cached: _Cached, reason: Exception) -> None:
        """Forget a range, and fail the searches that wait for it with `reason`."""
        if cached not in self._ranges:
            return
        del self._ranges[cached]
        self._upkeep.pop(cached, None)
        self.size_bytes -= cached.size_bytes
        prefix = cached.start[:_PREFIX_SIZE]
        if others := [each for each in self._by_prefix.pop(prefix) if each is not cached]:
            self._by_prefix[prefix] = others
        if not self._ranges:
            self._round.on_written = None
        refused = [each for each in self._waiting if each.cached is cached]
        self._waiting = deque(each for each in self._waiting if each.cached is not cached)
        for search in refused:
            search.done(reason)

    def _note(self, mutations: Sequence[Mutation]) -> None:
        """Remember which keys of the ranges in memory were just written.

        This runs only while there are such ranges.
        """
        for key, _ in mutations:
            for cached in self._by_prefix.get(key[:_PREFIX_SIZE], ()):
                if cached.start <= key < cached.end:
                    cached.changed[key] = None
                    if len(cached.changed) >= CHANGES_MAX:
                        self._drop(cached, SearchBusy())
                    elif len(cached.changed) >= CHANGES_PER_STEP:
                        self._upkeep[cached] = None
                        self._wake()

    # --- steps ---

    def _wake(self) -> None:
        if not self._is_working:
            self._is_working = True
            self._spawn(self._work())

    async def _work(self) -> None:
        """Alternate between a step of upkeep and a search, so that neither starves the other."""
        while self._waiting or self._upkeep:
            if self._upkeep:
                cached = next(iter(self._upkeep))
                has_more = await self._step(cached, _keep_up)
                if cached in self._upkeep:
                    del self._upkeep[cached]
                    if has_more or len(cached.changed) >= CHANGES_PER_STEP:
                        self._upkeep[cached] = None
            if (search := self._next_search()) is not None:
                if search.cached.changed:
                    self._upkeep[search.cached] = None
                search.done(await self._step(search.cached, partial(_search, search.query)))
        self._is_working = False

    def _next_search(self) -> _Search | None:
        """Fail the searches that have waited too long, and take the oldest one whose range is loaded."""
        while self._waiting and self._waiting[0].until <= self._now():
            self._waiting.popleft().done(SearchBusy())
        for place, search in enumerate(self._waiting):
            if search.cached.vectors is not None and search.cached.vectors.is_loaded:
                del self._waiting[place]
                return search
        return None

    async def _step(
        self, cached: _Cached, work: Callable[["VectorRange", View], _Result]
    ) -> _Result | Exception:
        """Bring a range up to date in the thread, then do `work` on it. A failure drops the range."""
        changed, cached.changed = cached.changed, {}
        snapshot = self._engine.snapshot()

        def run() -> _Result:
            vectors = cached.vectors = cached.vectors or _new_range(cached)
            vectors.update(snapshot, changed)
            return work(vectors, snapshot)

        running = asyncio.ensure_future(asyncio.get_running_loop().run_in_executor(None, run))
        # The snapshot is closed only when the thread has finished with it, even if this task is cancelled.
        running.add_done_callback(lambda _: snapshot.close())
        try:
            result = await asyncio.shield(running)
        except Exception as error:  # noqa: BLE001 - the replica judges it, now or with its next search
            self._drop(cached, error)
            return error
        if cached in self._upkeep:
            self._make_room(cached)
        return result

    def _make_room(self, cached: _Cached) -> None:
        """Count a range's memory anew, and drop the least recently searched others until it fits."""
        assert cached.vectors is not None
        size = RANGE_OVERHEAD_BYTES + cached.vectors.file.size_bytes()
        self.size_bytes += size - cached.size_bytes
        cached.size_bytes = size
        if size > self.bytes_max:
            log.warning(
                "vector searches are refused because their vectors do not fit into --vector-memory-mb",
                extra={"loaded": len(cached.vectors.file)},
            )
            now = self._now()
            self._too_large = {
                bounds: until for bounds, until in self._too_large.items() if until > now
            }
            self._too_large[cached.start, cached.end] = now + TOO_LARGE_S
            self.evictions += 1
            self._drop(cached, self._refusal())
        while self.size_bytes > self.bytes_max:
            self.evictions += 1
            self._drop(next(each for each in self._ranges if each is not cached), SearchBusy())

    def _refusal(self) -> ValidationError:
        return ValidationError(
            f"The vectors to search need more than the {self.bytes_max >> 20} MB that a storage node has for them. "
            "Raise --vector-memory-mb, or divide the index by a HASH attribute"
        )


def _new_range(cached: _Cached) -> "VectorRange":
    if reason := import_numpy():
        raise ValidationError(
            "Vector search needs numpy, which a storage node cannot import "
            f"(see docs/run/vector-search.md): {reason[:300]}"
        )
    from storagenode.replicas.reads.vectors.ranges import VectorRange

    return VectorRange(cached.spec, cached.start, cached.end)


def _keep_up(vectors: "VectorRange", view: View) -> bool:
    """Do a step of loading or sorting. Return whether more may be needed."""
    if vectors.is_loaded:
        return vectors.file.improve()
    vectors.load(view)
    return True


def _search(query: Query, vectors: "VectorRange", view: View) -> Outcome:
    try:
        return vectors.search(view, query)
    except ValidationError as error:  # the request's fault: the range stays
        return error
