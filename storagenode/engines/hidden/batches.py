"""Builds one batch for LevelDB: it places mutations in their buckets, and rearranges the buckets that need it.

A write reads no bucket, so nobody knows how full one is. Writes are counted in memory instead, and now and then the
writer *inspects* a bucket: it reads it, and

    divides it if it is full. A writer that ascends or descends leaves the old records where they are;
    joins it to a neighbour if it is empty or thin;
    relabels it after many writes, so that its records leave their dead versions behind.

Records and directory change in the same batch. All reads are blocking steps, so the loop waits for no disk.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import pairwise
from os.path import commonprefix
from typing import Final, NamedTuple, TypeAlias

import msgspec

from storagenode.engines.engine import Mutation, WriteStep, pieces
from storagenode.engines.hidden import cursors, labels
from storagenode.engines.hidden.directories import SMALL, Generation, Page, label_beside
from storagenode.engines.hidden.drafts import Draft, Entry
from storagenode.engines.hidden.formats import END, FENCE_VALUE, FIRST, RECORDS, ROOT
from storagenode.engines.hidden.layout import Layout
from storagenode.engines.hidden.views import State

FULL: Final = 20
"""The weight from which a bucket is divided. A Query reads whole buckets, but small ones need large directories."""
FILL: Final = 16
"""The weight of the buckets that a long run of new records is divided into."""
THIN: Final = 4
"""The weight below which a shrinking bucket is joined to its neighbour."""
WEIGHT_BYTES: Final = 768
HEAVIEST: Final = 5
"""A record weighs 1, and 1 more for each `WEIGHT_BYTES` of its value, up to this."""
DELETION_WEIGHT: Final = 2
INSPECTED_EVERY: Final = 10
LITTERED: Final = 256
"""The weights of writes after which a bucket is inspected, and after which it is relabelled."""
COUNTS_MAX: Final = 50_000
SAMPLED: Final = 8
"""Counts get lost. So this many in 256 of the first writes to a bucket have it inspected."""
REPORTED_MAX: Final = 1024
STEP_BUCKETS: Final = 64
"""How many reported buckets one batch inspects, and how many it moves to make room among labels."""

_HEAD_BEGIN: Final = len(RECORDS) + 2
_Changes: TypeAlias = dict[bytes, bytes | None]
"""Values by encrypted tail."""


class Cold(Exception):
    """A page is needed that is not in memory. The argument is its key in LevelDB."""


def weight_of(value: bytes | None) -> int:
    """Return what a mutation counts for."""
    if value is None:
        return DELETION_WEIGHT
    return 1 if len(value) < WEIGHT_BYTES else min(1 + len(value) // WEIGHT_BYTES, HEAVIEST)


def _total_weight(values: Iterable[bytes | None]) -> int:
    total = 0
    for value in values:  # mostly one, for which a comprehension would cost twice as much
        total += 1 if value and len(value) < WEIGHT_BYTES else weight_of(value)
    return total


class Ledger:
    """What the writer knows of the buckets, in memory only. None of it is needed for a right answer.

    Attributes:
        counts: The weight of the writes to each bucket.
        reported: The buckets that want an inspection.
        moves: Buckets with their new labels, which make room where labels have run out.
        moved_records: Since the store was opened.
    """

    def __init__(self) -> None:
        self.counts: dict[bytes, int] = {}
        self.reported: dict[bytes, None] = {}
        self.moves: deque[tuple[bytes, bytes]] = deque()
        self.moved_records = 0

    def report(self, bucket: bytes) -> None:
        """Ask for an inspection. Any thread may."""
        if len(self.reported) < REPORTED_MAX:
            self.reported[bucket] = None

    def count(self, bucket: bytes, weight: int, tail: bytes) -> bool:
        """Count writes, one of which has this encrypted tail. Returns whether it is time for an inspection."""
        if not (before := self.counts.get(bucket, 0)):
            if len(self.counts) >= COUNTS_MAX:
                self.counts.clear()
            if tail[0] < SAMPLED * weight:
                self.report(bucket)
        self.counts[bucket] = before + weight
        return before % INSPECTED_EVERY + weight >= INSPECTED_EVERY

    def hasten(self, bucket: bytes, weight: int) -> None:
        """Have a bucket inspected after writes of this weight, at the latest."""
        before = self.counts.get(bucket, 0)
        self.counts[bucket] = before + max(INSPECTED_EVERY - before % INSPECTED_EVERY - weight, 0)


class _Bucket(NamedTuple):
    """A bucket under inspection.

    Attributes:
        base: What all buckets of its head begin with.
        old: The records that LevelDB has, by encrypted tail.
        marks: Its stop keys and fences, likewise.
    """

    generation: Generation
    base: bytes
    label: bytes
    old: dict[bytes, bytes]
    marks: dict[bytes, bytes]


class Batch:
    """One batch in the making. Nobody else may write hidden keys until it is written.

    Attributes:
        mutations: What LevelDB is to get, once `finish` is done.
        pages: The pages that change with it, by their keys in LevelDB.
        layout: The layout after it. A conversion replaces it.
        renews_bounds: Whether each inspected bucket gets a lower bound that quotes none but its own live keys.
    """

    def __init__(self, state: State, ledger: Ledger) -> None:
        self.mutations: list[Mutation] = []
        self.pages: dict[bytes, Page | None] = {}
        self.layout, self.renews_bounds = state.layout, False
        self._state, self._ledger = state, ledger
        self._loaded: dict[bytes, bytes | None] = {}
        self._changes: dict[bytes, _Changes] = {}
        self._wanted: dict[bytes, None] = {}
        self._inspected: dict[bytes, _Bucket] = {}
        self._drafts: dict[bytes, tuple[Generation, Draft]] = {}
        self._fences: dict[bytes, None] = {}
        self._joined: Counter[bytes] = Counter()
        self._crowded: _Bucket | None = None

    # --- reading ---

    def _from_memory(self, place: bytes) -> bytes | None:
        if place not in self._loaded:
            raise Cold(place)
        return self._loaded[place]

    def _load(self, place: bytes) -> bytes | None:
        self._loaded[place] = sealed = self._state.level.get(place)
        return sealed

    def _load_pages(self, keys: Iterable[tuple[Generation, bytes, int]]) -> None:
        for generation, key, size in keys:
            generation.bucket(key, size, self._load, self._state.epoch)

    def _when_loaded(self, work: Callable[[], None]) -> Iterator[WriteStep]:
        """Do work that changes nothing before it has all of its pages."""
        while True:
            try:
                return work()
            except Cold as cold:
                place = cold.args[0]
            yield partial(self._load_one, place)

    def _load_one(self, place: bytes) -> None:
        self._load(place)

    def _parse(self, bucket: bytes) -> _Bucket | None:
        """Return an empty `_Bucket` for these bytes, unless their generation is over."""
        for generation in (*self.layout[:2], *self._state.layout[:2]):
            if isinstance(generation, Generation) and bucket.startswith(generation.records):
                end = _HEAD_BEGIN + (self._state.heads.size_of(bucket[_HEAD_BEGIN:]) or 0)
                return _Bucket(generation, bucket[:end], bucket[end:], {}, {})
        return None

    def _stored_pages(
        self, bucket: _Bucket, read: Callable[[bytes], bytes | None]
    ) -> Callable[[bytes], Page]:
        head = bucket.base[_HEAD_BEGIN:]
        return partial(bucket.generation.page, head, read=read, epoch=self._state.epoch)

    def _read_buckets(self) -> None:
        """Read the buckets that are to be inspected, and their pages. Blocks."""
        with closing(self._state.level.raw(False, False)) as raw:
            for name in sorted(self._wanted):
                if (bucket := self._parse(name)) is None:
                    continue
                # A reported label may be gone. It must not be inspected, since this batch could use it again.
                if Draft(self._stored_pages(bucket, self._load)).entry(bucket.label) is None:
                    continue
                marks, old, size = bucket.marks, bucket.old, len(name)
                for key, value in raw.read(name, name + END):
                    (marks if value in cursors.MARKS else old)[key[size:]] = value
                self._inspected[name] = bucket

    # --- placing ---

    def add(self, mutations: Sequence[Mutation], layout: Layout) -> Iterator[WriteStep]:
        """Add mutations of true keys, at the places that they have in a layout."""
        cold: list[tuple[Generation, bytes, int]] = []
        waiting: _Changes = {}
        for piece in pieces(mutations):
            self._place(piece, layout, cold, waiting)
            yield None
        if cold:
            yield partial(self._load_pages, cold)
        for at, (generation, key, size) in enumerate(cold):
            yield from self._when_loaded(partial(self._put, generation, key, size, waiting[key]))
            if at % STEP_BUCKETS == 0:
                yield None

    def _put(self, generation: Generation, key: bytes, size: int, value: bytes | None) -> None:
        bucket = generation.bucket(key, size, self._from_memory, self._state.epoch)
        self._changes.setdefault(bucket, {})[generation.cipher.encrypt_tail(key, size)] = value

    def _place(
        self,
        mutations: Sequence[Mutation],
        layout: Layout,
        cold: list[tuple[Generation, bytes, int]],
        waiting: _Changes,
    ) -> None:
        """Place mutations. Those without pages in memory are left `cold`, with their last values `waiting`."""
        heads, (new, old, bound, _) = self._state.heads, layout
        for mutation in mutations:
            key, value = mutation
            generation, size = new if key < bound else old, heads.size_of(key)
            if size is None and generation is not None:
                self.mutations.append(heads.begin(key))
                size = heads.size_of(key)
            if generation is None or not size:
                self.mutations.append(mutation)
            elif key in waiting:
                waiting[key] = value
            else:
                try:
                    self._put(generation, key, size, value)
                except Cold:
                    cold.append((generation, key, size))
                    waiting[key] = value

    def inspect(self, buckets: Iterable[bytes]) -> None:
        """Have these buckets inspected, whatever is written to them."""
        self._wanted.update(dict.fromkeys(buckets))

    def finish(self) -> Iterator[WriteStep]:
        """Inspect the buckets that are due, and complete `mutations` and `pages`."""
        ledger = self._ledger
        for at, (name, changes) in enumerate(self._changes.items(), 1):
            if ledger.count(name, _total_weight(changes.values()), next(iter(changes))):
                self._wanted[name] = None
            if at % STEP_BUCKETS == 0:
                yield None
        self.inspect(
            ledger.reported.popitem()[0] for _ in range(min(len(ledger.reported), STEP_BUCKETS))
        )
        moves = [ledger.moves.popleft() for _ in range(min(len(ledger.moves), STEP_BUCKETS))]
        self.inspect(name for name, _ in moves)
        if self._wanted:
            yield self._read_buckets
        for name, label in moves:
            if name in self._inspected:
                yield from self._when_loaded(partial(self._move, name, label))
                yield None
        for name in list(self._inspected):
            yield from self._when_loaded(partial(self._rearrange, name))
            yield None
        for at, (name, changes) in enumerate(self._changes.items(), 1):
            for tail, value in changes.items():
                self.mutations.append((name + tail, value))
            if at % STEP_BUCKETS == 0:
                yield None
        self.mutations += [(key, FENCE_VALUE) for key in self._fences]
        yield from self._write_pages()
        # Drafts read pages through this batch. That cycle would keep all its records until a full collection.
        self._drafts.clear()
        if self.layout != self._state.layout:
            self.mutations.append(self.layout.record())

    def _write_pages(self) -> Iterator[WriteStep]:
        for base, (generation, draft) in self._drafts.items():
            head = base[_HEAD_BEGIN:]
            for number, page in draft.changed.items():
                place = generation.pages + head + number
                self.pages[place] = page
                if page is None or page is SMALL:
                    self.mutations.append((place, None))
                else:
                    sealed = generation.cipher.seal(msgspec.msgpack.encode(page), place)
                    self.mutations.append((place, sealed))
                # The fence is written only once, since a reverse cursor passes all of its old values.
                if number == ROOT and draft.exists != draft.has_existed:
                    self.mutations.append((base + FIRST, None if page is SMALL else FENCE_VALUE))
                    if not generation.may_be_large(head):
                        self.mutations.append(generation.note_large(head))
                yield None

    def plan_moves(self, state: State) -> Iterator[WriteStep]:
        """After the batch is written: plan to make room around a bucket that has found no label."""
        if (bucket := self._crowded) is None or self._ledger.moves:
            return
        self._state = state
        beside = partial(label_beside, self._stored_pages(bucket, state.level.get))
        moves: list[tuple[bytes, bytes]] = []
        yield lambda: moves.extend(labels.spread(bucket.label, beside))
        # Probe: the labels of buckets are spread out.
        self._ledger.moves.extend((bucket.base + old, new) for old, new in moves)
        self._ledger.report(bucket.base + dict(moves).get(bucket.label, bucket.label))

    # --- rearranging ---

    def _begin(self, name: bytes) -> tuple[_Bucket, Draft, Entry, _Changes, dict[bytes, bytes]]:
        """Begin to inspect a bucket. Returns also its changes, and its records after those. Raises `Cold`."""
        bucket = self._inspected[name]
        if bucket.base not in self._drafts:
            draft = Draft(self._stored_pages(bucket, self._from_memory))
            self._drafts[bucket.base] = bucket.generation, draft
        draft = self._drafts[bucket.base][1]
        entry = draft.entry(bucket.label)
        assert entry is not None, "only its own inspection takes a bucket out of its directory"
        del self._inspected[name]
        changes = self._changes.pop(name, {})
        live = {tail: value for tail, value in (bucket.old | changes).items() if value is not None}
        return bucket, draft, entry, changes, live

    def _write(self, bucket: _Bucket, changes: _Changes, staying: dict[bytes, bytes]) -> None:
        """Leave a bucket with the records that are `staying`."""
        name, old = bucket.base + bucket.label, bucket.old
        self.mutations += [(name + tail, None) for tail in old if tail not in staying]
        self.mutations += [(name + tail, staying[tail]) for tail in changes if tail in staying]

    def _move(self, name: bytes, label: bytes) -> None:
        """Give a bucket the label that a plan has for it, if that still lies between its neighbours."""
        bucket, draft, entry, changes, live = self._begin(name)
        if (entry.before or FIRST) < label and (entry.after is None or label < entry.after):
            self._lay_out(bucket, changes, [live], [label], is_littered=True)
            draft.replace(bucket.label, [entry.low], [label])
            self._fence_gap(bucket.base, entry)
            self._ledger.report(bucket.base + label)  # this was no inspection
        else:
            self._write(bucket, changes, live)

    def _rearrange(self, name: bytes) -> None:
        bucket, draft, entry, changes, live = self._begin(name)
        weight, counts = _total_weight(live.values()), self._ledger.counts
        is_shrinking = not live or self.renews_bounds or None in changes.values()
        neighbour = entry.before or entry.after
        if neighbour and is_shrinking and weight < THIN and self._join(bucket, neighbour, live):
            self._write(bucket, changes, {})
            self._leave(bucket)
            draft.replace(bucket.label, [], [])
            self._fence_gap(bucket.base, entry)
            return
        # A queue that is empty for a moment does not go back among the dead records under `FIRST`.
        may_go = self.renews_bounds or counts.get(bucket.base + FIRST, 0) < LITTERED
        if not live and not neighbour and may_go and draft.exists:
            self._write(bucket, changes, {})
            self._leave(bucket)
            draft.remove(bucket.label)
            return
        is_full = weight >= FULL and len(live) > 1
        is_littered = counts.get(name, 0) >= LITTERED or (
            bool(live) and len(bucket.marks) > cursors.STOP_KEYS_MAX
        )
        # New labels would get in the way of those that are planned.
        is_held = bool(self._ledger.moves) and self._ledger.moves[0][0].startswith(bucket.base)
        keys = self._sorted(bucket, live) if is_full or self.renews_bounds else []
        low = entry.low if entry.before else b""
        if self.renews_bounds and low:
            low = _separator(low, keys[0][0]) if not keys[0][0].startswith(low) else low
        if (is_full or is_littered) and not is_held:
            if self._divide(
                bucket, draft, entry._replace(low=low), changes, live, keys, is_littered
            ):
                return
            self._crowded = bucket
        self._write(bucket, changes, live)
        if neighbour and is_shrinking:
            self._ledger.hasten(name, DELETION_WEIGHT * max(weight + 1 - THIN, 1))
        if low != entry.low:
            draft.replace(bucket.label, [low], [bucket.label])

    def _sorted(self, bucket: _Bucket, live: dict[bytes, bytes]) -> list[tuple[bytes, bytes]]:
        """Return the true tails of records, each with its encrypted one, in their order."""
        cipher, stored = bucket.generation.cipher, list(live)
        tails = cipher.decrypt_alike(stored, 0) or cipher.decrypt_keys([b""] * len(live), stored)
        return sorted(zip(tails, stored, strict=True))

    def _join(self, bucket: _Bucket, neighbour: bytes, live: dict[bytes, bytes]) -> bool:
        """Give a neighbour, which is not read, these records, unless it has got many in this batch."""
        target, weight = bucket.base + neighbour, _total_weight(live.values())
        if self._joined[target] + weight > FILL:
            return False
        if live:
            # Probe: a thin bucket is joined to its neighbour.
            self._joined[target] += weight
            self._changes.setdefault(target, {}).update(live)
            self._ledger.moved_records += len(live)
            if self._ledger.count(target, weight, next(iter(live))):
                self._ledger.report(target)
        return True

    def _leave(self, bucket: _Bucket) -> None:
        """Forget a label that is no longer in use, and delete its fences."""
        name = bucket.base + bucket.label
        if bucket.label != FIRST:
            self._ledger.counts.pop(name, None)
        for side in (END,) if bucket.label == FIRST else (b"", END):
            self._fences.pop(name + side, None)
            if bucket.marks.get(side) == FENCE_VALUE:
                self.mutations.append((name + side, None))

    def _fence_gap(self, base: bytes, entry: Entry) -> None:
        """Keep cursors from the dead records that lie between the neighbours of an entry."""
        if entry.before:
            self._fences[base + entry.before + END] = None
        if entry.after:
            self._fences[base + entry.after] = None

    def _divide(
        self,
        bucket: _Bucket,
        draft: Draft,
        entry: Entry,
        changes: _Changes,
        live: dict[bytes, bytes],
        keys: list[tuple[bytes, bytes]],
        is_littered: bool,
    ) -> bool:
        """Divide a bucket if it is full, and relabel it if it is littered. Returns False for want of labels."""
        weight = _total_weight(live.values())
        cuts, trend = list[int](), 1
        if weight >= FULL and len(keys) > 1:
            is_old = [tail in bucket.old for _, tail in keys]
            cuts, trend = _cuts(is_old, max(len(keys) * FILL // weight, 1))
            cuts = [
                cut for cut in cuts if keys[cut][0]
            ]  # keys that are no longer than a head stay together
        shares = [live]
        if cuts:
            edges = pairwise([0, *cuts, len(keys)])
            shares = [{tail: live[tail] for _, tail in keys[begin:end]} for begin, end in edges]
        olds = [len(bucket.old.keys() & share.keys()) for share in shares]
        # The share with most of the old records keeps the label. None lies below `FIRST`.
        stays = olds.index(max(olds)) if trend or bucket.label != FIRST else 0
        if is_littered or (stays and bucket.label == FIRST):
            new = labels.between(bucket.label, entry.after, len(shares), int(is_littered))
        else:
            new = labels.between(entry.before, bucket.label, stays, trend)
            new += [bucket.label]
            new += labels.between(bucket.label, entry.after, len(shares) - stays - 1, trend)
        if len(new) < len(shares):
            return False
        self._lay_out(bucket, changes, shares, new, is_littered=is_littered)
        lows = [entry.low, *(_separator(keys[cut - 1][0], keys[cut][0]) for cut in cuts)]
        draft.replace(bucket.label, lows, new)
        if is_littered and entry.before:
            self._fences[bucket.base + entry.before + END] = None
        return True

    def _lay_out(
        self,
        bucket: _Bucket,
        changes: _Changes,
        shares: list[dict[bytes, bytes]],
        new: list[bytes],
        *,
        is_littered: bool,
    ) -> None:
        """Write a bucket's records under these labels, of which one may be its own."""
        name, stays = bucket.base + bucket.label, bucket.label in new
        # Where the bucket had a fence, dead records may lie between the new labels too.
        has_lower, has_upper = (
            bucket.marks.get(side) == FENCE_VALUE or name + side in self._fences
            for side in (b"", END)
        )
        self._write(bucket, changes, shares[new.index(bucket.label)] if stays else {})
        if stays:
            self._ledger.counts[name] = 1
        else:
            self._leave(bucket)
        for label, share in zip(new, shares, strict=True):
            if label == bucket.label:
                continue
            target = bucket.base + label
            self.mutations += [(target + tail, value) for tail, value in share.items()]
            self._ledger.moved_records += len(bucket.old.keys() & share.keys())
            self._ledger.counts[target] = 1
            is_fenced = has_upper if label > bucket.label else has_lower
            if is_fenced or (label == new[0] and is_littered):
                self._fences[target] = None
            if is_fenced:
                self._fences[target + END] = None


def _separator(below: bytes, tail: bytes) -> bytes:
    """Return the shortest beginning of a tail that is above a lower one."""
    return tail[: len(commonprefix((below, tail))) + 1]  # noqa: RUF071  # these are no paths


def _cuts(is_old: list[bool], usual: int) -> tuple[list[int], int]:
    """Return where the sorted records of a full bucket are divided, and the writer's trend (see `labels.between`).

    Args:
        is_old: For each record, whether LevelDB has it already.
        usual: How many of them weigh `FILL`.
    """
    count, olds = len(is_old), sum(is_old)
    for trend, order in ((1, is_old), (-1, is_old[::-1])):
        # Clients that write at the same time arrive a little out of order.
        if not order[-1] and olds * 3 // 4 <= (run := order.index(False)) <= 2 * usual:
            cuts = range(max(run, min(usual, count - 1)), count, usual)
            return sorted(cut if trend > 0 else count - cut for cut in cuts), trend
    shares = max(round(count / usual), 2)
    return [count * share // shares for share in range(1, shares)], 0
