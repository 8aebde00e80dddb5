"""A replica's load: read and write units per second, a sample of requested keys, and the key that halves it.

Every request is counted, at the cost of an addition and a comparison. Keys are sampled at irregular intervals of
units, so that a pattern in the requests is not mistaken for a hot key: a key with a third of the units gets about a
third of the samples. A write counts as three reads, as in a partition's limits. The busier a replica is, the longer
the intervals are; an idle one keeps no keys.

A request that is larger than the interval still gives one sample, so hot keys are found from weighted samples.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate, zip_longest
from math import exp
from typing import Final, Protocol

from catalog.throughput.marks import Mark
from datamodel.items.key_encoding import collection_start, hashed_part
from proto.wire.feed_messages import CAUSE_CLIENT, CAUSE_LOAD
from proto.wire.messages import DELETE, Action, ActionResult, Write
from storagenode.replicas.log_entries import WriteOutcome

SAMPLES: Final = 512
"""How many of the newest samples are kept."""
SAMPLES_S: Final = 32
"""Approximate maximum of samples taken per second, once rates are known."""
WRITE_WEIGHT: Final = 6
"""The weight of a write unit, in half read units."""
REST_UNITS_S: Final = 0.1
"""Below this rate a replica is at rest."""
NO_UNITS_S: Final = 1e-4
"""Rates that have faded below this are 0."""
RATE_S: Final = 10.0
"""Approximate period over which rates are averaged, if they are requested that often."""
POLL_S: Final = 0.5
"""Minimum interval between two computations of the rates."""

SAMPLES_MIN: Final = 64
"""Minimum samples needed to tell where the load is."""
HOT_SHARE: Final = 0.5
"""A key with more than this share of the load makes a split useless."""
RECENT_MIN_SHARE: Final = 1 / 8
"""Minimum share of the newest samples that must lie on either side of a split key."""

_NO_ATTRIBUTES: Final = b"{}"
"""The body of a deletion that a storage node has made."""


class _Asked(Protocol):
    request: Write


class Load:
    """What one replica has served since the process started.

    Attributes:
        reads: Half read units served; one is an eventually consistent read of up to 4 KB.
        writes: Write units taken.
        next_read: The value of `reads` at which the next key is sampled (`sample_read`).
        samples: Requested keys, oldest first.
        weighted: The samples, each with the half read units that it stands for. A scan's has only the hash.
        named: The samples whose requests told their key attributes, each with the JSON of those.
        read_mark: How far `reads` may go (`storagenode.throughput.partition_limits`).
        write_mark: How far `writes` may go.
        refused_reads: Total reads refused because of the mark.
        refused_writes: Total writes refused because of the mark.
        passed_reads: Approximate total of reads served beyond the mark, because limits are not enforced.
        passed_writes: Approximate total of writes taken beyond the mark.
        throttled_writes: Total writes refused because a global index was too far behind.
        conflicts: Total writes, and parts of transactions, refused because an item had an intent.
        joint_transactions: Total transactions over several partitions, with their primary here, that were one
            entry.
        refused_s: Reads and writes that were refused, per second, as of the last call of `rates`.
    """

    __slots__ = (
        "_chance",
        "_looked",
        "_looked_at",
        "_mean",
        "_next_write",
        "_rates",
        "_wake",
        "conflicts",
        "joint_transactions",
        "named",
        "next_read",
        "passed_reads",
        "passed_writes",
        "read_mark",
        "reads",
        "refused_reads",
        "refused_s",
        "refused_writes",
        "samples",
        "throttled_writes",
        "weighted",
        "write_mark",
        "writes",
    )

    def __init__(self) -> None:
        self.reads = 0
        self.writes = 0
        self.next_read = 1
        self.samples: deque[bytes] = deque(maxlen=SAMPLES)
        self.weighted: deque[tuple[bytes, int]] = deque(maxlen=SAMPLES)
        self.named: deque[tuple[bytes, bytes]] = deque(maxlen=SAMPLES)
        self.read_mark = Mark(0.0, 0.0, 0.0)
        self.write_mark = Mark(0.0, 0.0, 0.0)
        self.refused_reads = 0
        self.refused_writes = 0
        self.passed_reads = 0
        self.passed_writes = 0
        self.throttled_writes = 0
        self.conflicts = 0
        self.joint_transactions = 0
        self.refused_s = (0.0, 0.0)
        self._next_write = 1
        self._mean = WRITE_WEIGHT  # half read units from one sample to the next
        self._chance = 1
        self._looked_at: float | None = None
        self._looked = (0, 0, 0, 0)
        self._rates = (0.0, 0.0)
        self._wake: Callable[[], float] | None = None

    @property
    def is_idle(self) -> bool:
        """Whether all rates are 0, and nothing was counted since they were made."""
        return self._counts() == self._looked and not any((*self._rates, *self.refused_s))

    def rest(self, wake: Callable[[], float]) -> None:
        """Suspend the rates until something is served.

        Then `wake` is called, once; it returns the monotonic seconds from which the next rates count.
        """
        self._wake = wake
        self.next_read = self.reads + 1

    def _end_rest(self, wake: Callable[[], float]) -> None:
        self._wake = None
        self._looked_at = wake()

    def _counts(self) -> tuple[int, int, int, int]:
        return self.reads, self.writes, self.refused_reads, self.refused_writes

    def add(self, reads: int = 0, writes: int = 0) -> None:
        """Count half read units and write units of which no key is kept."""
        self.reads += reads
        self.writes += writes
        self.next_read += reads  # or the next sampled key would be charged for them
        if self._wake is not None and (reads or writes):
            self._end_rest(self._wake)

    def sample_read(self, key: bytes, end: bytes | None = None, attributes: bytes = b"") -> None:
        """Sample the key with which `reads` passed `next_read`. A range read gives its start and its `end`."""
        if self._wake is not None:
            self._end_rest(self._wake)
        self.samples.append(key)
        if attributes:
            self.named.append((key, attributes))
        if end is not None and hashed_part(end) != hashed_part(key):
            key = hashed_part(key)  # a scan's load is not that of the key where it begins
        self.weighted.append((key, self._mean + self.reads - self.next_read))
        self.next_read = self.reads + self._distance(self._mean)

    def add_writes(
        self, outcomes: Sequence[WriteOutcome], writes: Sequence[_Asked | None] = ()
    ) -> None:
        """Count the writes of a log entry. `writes` are the outcomes' requests, as far as they are known."""
        if self._wake is not None and outcomes:
            self._end_rest(self._wake)
        for outcome, write in zip_longest(outcomes, writes):
            if outcome.cause == CAUSE_LOAD:
                continue  # it is over when clients come, and would have the new table split for nothing
            units = 0
            for result in outcome.results:
                size = result.new_size
                if result.old_size > size:
                    size = result.old_size
                units += (size + 1023 >> 10) or 1
            if not outcome.results:  # entries of an index
                for _, _, size in outcome.mutations:
                    units += (size + 1023 >> 10) or 1
            self.writes += units
            if outcome.cause != CAUSE_CLIENT or not outcome.results:
                self.write_mark.stop += units  # the system's own work takes nothing from clients
            if self.writes >= self._next_write and outcome.mutations:
                self._sample_write(outcome, units, () if write is None else write.request.actions)

    def _sample_write(self, outcome: WriteOutcome, units: int, actions: Sequence[Action]) -> None:
        mean, mutations = self._mean // WRITE_WEIGHT, outcome.mutations
        beyond = min(self.writes - self._next_write, units - 1)
        self._next_write = self.writes + self._distance(mean)
        # Any item of a batch may stand for it. Entries of local indexes come after the items.
        items = min(len(outcome.results), len(mutations)) or len(mutations)
        key, body, _ = mutations[(self._chance >> 16) % items]
        if body is None:  # no item is left that could name the key
            for each in actions:
                if each.key == key and each.kind == DELETE and each.body != _NO_ATTRIBUTES:
                    self.named.append((key, each.body))
        self.samples.append(key)
        self.weighted.append((key, WRITE_WEIGHT * (mean + beyond)))

    def count_token(self, key: bytes) -> None:
        """Note a token in its partition. Its write unit can make the partition split, but is never throttled."""
        self.write_mark.stop += 1
        self.samples.append(key)

    def count_joint(self, others: Sequence[ActionResult]) -> None:
        """Count a transaction whose outcome here has these results of other partitions too, which cost nothing."""
        self.joint_transactions += 1
        for result in others:
            self.writes -= (max(result.old_size, result.new_size) + 1023 >> 10) or 1

    def _distance(self, mean: int) -> int:
        """Return a distance between 1 and twice the mean: repeatable in a simulation, and unrelated to requests."""
        self._chance = self._chance * 1_103_515_245 + 12_345 & 0x7FFF_FFFF
        return 1 + (self._chance >> 8) % (2 * mean - 1)

    def rates(self, now: float) -> tuple[float, float]:
        """Read units and write units per second, lately.

        Args:
            now: Monotonic seconds.
        """
        looked = self._counts()
        if self._looked_at is None:
            self._looked_at, self._looked = now, looked
            return self._rates
        passed = now - self._looked_at
        if passed >= POLL_S:
            weight = 1 - exp(-passed / RATE_S)
            counted = [float(new - old) for new, old in zip(looked, self._looked, strict=True)]
            counted[0] /= 2
            averages = (
                before + (count / passed - before) * weight
                for before, count in zip((*self._rates, *self.refused_s), counted, strict=True)
            )
            reads, writes, *refused = (rate if rate >= NO_UNITS_S else 0.0 for rate in averages)
            self._rates = reads, writes
            self.refused_s = refused[0], refused[1]
            self._looked_at, self._looked = now, looked
            self._adapt()
        return self._rates

    def _adapt(self) -> None:
        reads, writes = self._rates
        if reads + writes < REST_UNITS_S:
            self.samples.clear()
            self.weighted.clear()
            self.named.clear()
        wanted = int(2 * reads + WRITE_WEIGHT * writes) // SAMPLES_S
        self._mean = max(wanted, WRITE_WEIGHT)


def hot_keys(
    weighted: Iterable[tuple[bytes, int]],
    start: bytes,
    end: bytes,
    most: int,
    *,
    by_partition_key: bool = False,
) -> list[tuple[bytes, float]]:
    """The keys in [start, end) with most of the load there, and their shares of it; none that was met only once.

    With `by_partition_key`, all keys of one partition key count together, and one of them stands for it.
    """
    loads: dict[bytes, int] = {}
    first_keys: dict[bytes, bytes] = {}
    repeated: set[bytes] = set()
    # Each status report does this for each busy partition, so equal samples are first counted without Python code.
    for (key, weight), count in Counter(weighted).items():
        if start <= key < end:
            if by_partition_key and (hashed := hashed_part(key)) != key:
                key = first_keys.setdefault(hashed, key)
            if count > 1 or key in loads:
                repeated.add(key)
            loads[key] = loads.get(key, 0) + weight * count
    total = sum(loads.values())
    hot = Counter(
        {key: load for key, load in loads.items() if key in repeated and hashed_part(key) != key}
    )
    return [(key, load / total) for key, load in hot.most_common(most)]


def load_split(
    samples: Sequence[bytes], start: bytes, end: bytes, *, whole_collections: bool = False
) -> bytes | str:
    """The key at which a partition is to be split so that either part has about half of the load. Pure.

    Args:
        samples: Keys asked for, oldest first, each with as much of the load.
        start: First key of the partition.
        end: First key after it.
        whole_collections: Whether items of one partition key must stay together: in a table with local indexes.

    Returns:
        The first key of the upper part; or text: why a split would not help.
    """
    keys = [key for key in samples if start <= key < end]
    if len(keys) < SAMPLES_MIN:
        return "too little is asked of it to say where the load is"
    what = "key"
    if whole_collections:
        keys = [max(collection_start(key), start) for key in keys]
        what = "partition key"
    counts = Counter(keys)
    _, most = counts.most_common(1)[0]
    if most > HOT_SHARE * len(keys):
        return f"one {what} has {most * 100 // len(keys)} % of the load"
    distinct = sorted(counts)
    below = accumulate(counts[key] for key in distinct)
    # Never split at the first sampled key: the part below it would get no load.
    at = min(zip(distinct[1:], below, strict=False), key=lambda each: abs(2 * each[1] - len(keys)))[
        0
    ]
    recent = keys[-max(len(keys) // 4, SAMPLES_MIN // 4) :]
    lower = sum(key < at for key in recent)
    if min(lower, len(recent) - lower) < RECENT_MIN_SHARE * len(recent):
        return f"the load moves on from {what} to {what}, and would be in one part at a time"
    return at
