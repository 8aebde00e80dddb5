"""Where a range of true keys lies in LevelDB, and the sweep that makes its directories forget deleted keys."""

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial

from storagenode.engines.engine import Range, WriteStep
from storagenode.engines.hidden import batches
from storagenode.engines.hidden.batches import Batch
from storagenode.engines.hidden.drafts import Draft
from storagenode.engines.hidden.formats import HEAD_END, ROOT
from storagenode.engines.hidden.layout import Part
from storagenode.engines.hidden.views import State


def _heads(part: Part) -> Range:
    """Return the range of the whole heads that a hidden part touches."""
    assert part.zone is not None
    size, end = part.zone.size, part.end
    return part.start[:size], end if end == part.zone.end else end[:size].ljust(
        size, b"\0"
    ) + HEAD_END


def stored_ranges(state: State, start: bytes, end: bytes) -> list[Range]:
    """Return where the records and pages of a range lie, dead ones too.

    They cover whole heads: a moved record has left a copy under its old label, and LevelDB logs the bounds.
    """
    ranges: dict[bytes, Range] = {}
    for part in state.parts(start, end):
        if part.generation is None:
            ranges[b""] = ranges.get(b"", (part.start,))[0], part.end
            continue
        low, high = _heads(part)
        for prefix in (part.generation.pages, part.generation.records):
            ranges[prefix] = ranges.get(prefix, (prefix + low,))[0], prefix + high
    return list(ranges.values())


def sweep_steps(
    current: Callable[[], State], start: bytes, end: bytes
) -> Iterator[Callable[[Batch], Iterator[WriteStep]]]:
    """Yield what fills the batches that inspect every bucket of a range that a directory lists.

    Each batch must be written before the next is drawn.
    """

    def fill(batch: Batch) -> Iterator[WriteStep]:
        batch.renews_bounds = True
        yield partial(choose, batch)

    def choose(batch: Batch) -> None:
        nonlocal start
        buckets, start = _next_buckets(current(), start, end)
        batch.inspect(buckets)

    while any(part.generation for part in current().parts(start, end)):
        yield fill


def _next_buckets(state: State, start: bytes, end: bytes) -> tuple[list[bytes], bytes]:
    """Return the first buckets of a range that a directory lists, and the true key at which to go on. Blocks."""
    buckets: list[bytes] = []
    read, epoch = state.level.get, state.epoch
    for part in state.parts(start, end):
        if part.generation is None or part.zone is None:
            continue
        generation, size, (low, high) = part.generation, part.zone.size, _heads(part)
        prefix = generation.pages
        with closing(state.level.iterate(prefix + low, prefix + high)) as pages:
            for place, _ in pages:
                head = place[len(prefix) : -len(ROOT)]
                page_of = partial(generation.page, head, read=read, epoch=epoch)
                base = generation.records + head
                label: bytes | None = generation.bucket(max(head, part.start), size, read, epoch)[
                    len(base) :
                ]
                while label is not None:
                    entry = Draft(page_of).entry(label)
                    assert entry is not None
                    key = head + entry.low if entry.before else head
                    # The bucket that begins at the end may have a bound that quotes a key before it.
                    if key > part.end:
                        break
                    if len(buckets) >= batches.STEP_BUCKETS and key > start:
                        return buckets, key
                    buckets.append(base + label)
                    label = entry.after
                pages.skip_to(prefix + head + HEAD_END)
    return buckets, end
