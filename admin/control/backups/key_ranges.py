"""The ranges of keys that a job writes into a new table: which are written at once, and which are done. Pure.

Keys are those of `ArchivedItem`, without a table's id.
"""

from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from functools import reduce
from typing import Final, NamedTuple, Self

from catalog.rows import PartitionRow
from runtime.archive.formats import ArchivedItem

RANGES_PER_NODE: Final = 1
"""Maximum ranges that one job writes to a node at once. A node has one engine, which takes keys far cheaper in
order than from two ranges in turns.
"""


class KeyRange(NamedTuple):
    """The keys from `start` up to `end`, which is not one of them; None: all further keys."""

    start: bytes
    end: bytes | None

    def overlaps(self, start: bytes, end: bytes | None) -> bool:
        """Whether it has a key in common with another range."""
        return (end is None or self.start < end) and (self.end is None or start < self.end)

    def cut(self, bounds: Sequence[bytes]) -> list["KeyRange"]:
        """Return its parts between ascending keys."""
        inside = [key for key in bounds if self.start < key and self.overlaps(key, None)]
        return list(map(KeyRange, [self.start, *inside], [*inside, self.end]))


ALL_KEYS: Final = KeyRange(b"", None)


def next_range(
    waiting: Mapping[int, PartitionRow], running: Collection[PartitionRow]
) -> int | None:
    """Return the waiting range to begin now, if any: the first of those whose nodes have least to do.

    A range is given by the partition in which it begins. No two are written to one partition at once.
    """
    groups = {row.group for row in running}
    loads = Counter(replica.node_id for row in running for replica in row.replicas)
    ranked = [
        (max(loads[replica.node_id] for replica in row.replicas), number)
        for number, row in waiting.items()
        if row.group not in groups
    ]
    load, number = min(ranked, default=(RANGES_PER_NODE, 0))
    return number if load < RANGES_PER_NODE else None


class Span(NamedTuple):
    """The items from `start` up to `end`, which is not among them: the last key, their number and their size.

    `left_out` counts the erased items of the source between these keys.
    """

    start: bytes
    end: bytes
    last_key: bytes = b""
    item_count: int = 0
    size_bytes: int = 0
    left_out: int = 0

    @classmethod
    def of(cls, start: bytes, page: Sequence[ArchivedItem]) -> Self:
        """Return the span from a key to the end of the page that follows it."""
        last_key = page[-1].key
        return cls(start, last_key + b"\0", last_key, len(page), sum([item.size for item in page]))

    def plus(self, following: "Span") -> "Span":
        """Return it joined with the span that begins at its end."""
        assert following.start == self.end
        return Span(
            self.start,
            following.end,
            following.last_key or self.last_key,
            self.item_count + following.item_count,
            self.size_bytes + following.size_bytes,
            self.left_out + following.left_out,
        )


class LeftOut:
    """The erased items that the reader of one range has passed, until a span counts them."""

    def __init__(self) -> None:
        self._keys: deque[bytes] = deque()

    def add(self, items: Sequence[ArchivedItem]) -> None:
        """Note items, which come in the order of keys."""
        self._keys.extend(item.key for item in items)

    def counted(self, span: Span) -> Span:
        """Return the next span with the number of those before its end."""
        count = 0
        while self._keys and self._keys[0] < span.end:
            self._keys.popleft()
            count += 1
        return span._replace(left_out=count)

    def rest(self, start: bytes) -> Span:
        """Return the span from the end of the last one over all that remain."""
        if not self._keys:
            return Span(start, start)
        return self.counted(Span(start, self._keys[-1] + b"\0", self._keys[-1]))


class Written(NamedTuple):
    """What a restore has written of its source.

    The job's argument `after` is the last key of `first`, whose counts are in the restore's row. A job from
    1.0.0rc1 has only these. `spans_1` has the others, each as
    `START:END:LAST_KEY:COUNT:BYTES` with keys in hex, and commas between them. Another form gets another name.
    `left_out` has `START:COUNT` for those of them that have left out items.

    Attributes:
        first: The span that begins before all keys.
        others: In the order of keys, with gaps before and between them.
    """

    first: Span
    others: tuple[Span, ...] = ()

    @classmethod
    def stored(
        cls, args: Mapping[str, str | int], item_count: int, size_bytes: int, left_out: int = 0
    ) -> "Written":
        """Read it from a job's arguments and the counts of its row."""
        after = bytes.fromhex(str(args.get("after", "")))
        first = Span(b"", after and after + b"\0", after, item_count, size_bytes, left_out)
        counts = dict(each.split(":") for each in str(args.get("left_out", "")).split(",") if each)
        spans = map(_parse, filter(None, str(args.get("spans_1", "")).split(",")))
        others = (each._replace(left_out=int(counts.get(each.start.hex(), 0))) for each in spans)
        # In a job that an admin of 1.0.0rc1 has advanced, `first` may cover spans, whose items it has counted.
        return reduce(
            Written.plus, (span for span in others if span.start >= first.end), Written(first)
        )

    def args(self) -> dict[str, str]:
        """Return the job's arguments for it."""
        args = {"after": self.first.last_key.hex(), "spans_1": ",".join(map(_text, self.others))}
        counts = [f"{each.start.hex()}:{each.left_out}" for each in self.others if each.left_out]
        return args | {"left_out": ",".join(counts)} if counts else args

    def plus(self, span: Span) -> "Written":
        """Return it with a further span, which lies in a gap."""
        joined = [self.first]
        for each in sorted((*self.others, span)):
            assert joined[-1].end <= each.start
            if joined[-1].end == each.start:
                joined[-1] = joined[-1].plus(each)
            else:
                joined.append(each)
        return Written(joined[0], tuple(joined[1:]))

    def missing(self, bounds: Sequence[bytes]) -> list[KeyRange]:
        """Return the gaps and what follows the last span, cut at these ascending keys."""
        ranges = []
        ends = [*(span.start for span in self.others), None]
        for span, end in zip((self.first, *self.others), ends, strict=True):
            ranges += KeyRange(span.end, end).cut(bounds)
        return ranges


def _text(span: Span) -> str:
    keys = ":".join(key.hex() for key in (span.start, span.end, span.last_key))
    return f"{keys}:{span.item_count}:{span.size_bytes}"


def _parse(text: str) -> Span:
    *keys, item_count, size_bytes = text.split(":")
    start, end, last_key = map(bytes.fromhex, keys)
    return Span(start, end, last_key, int(item_count), int(size_bytes))
