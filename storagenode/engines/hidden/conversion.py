"""Moves all keys to another generation: from where they are readable, or from under an older node key.

One stored bound divides the keys (`layout.Layout`). Each step moves some records and the bound in one batch, so a
crash loses nothing. Values stay as they are, and so do those in blob files.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import Final

from storagenode.engines.engine import Mutation, WriteStep
from storagenode.engines.hidden.batches import Batch
from storagenode.engines.hidden.heads import ZONE_SIZE, head_size_of
from storagenode.engines.hidden.layout import Layout
from storagenode.engines.hidden.store import HiddenStore
from storagenode.engines.range_cache import behind

STEP_RECORDS: Final = 500
STEP_BYTES: Final = 1 << 20


def is_converted(store: HiddenStore, number: int) -> bool:
    """Whether all keys lie under the node key with this number."""
    new, old, _, _ = store.state.layout
    return new is old and new is not None and new.number == number


def conversion_step(store: HiddenStore, number: int, batch: Batch) -> Iterator[WriteStep]:
    """Fill a batch, for `HiddenStore.rearrange`, with the next step towards the node key with this number.

    A conversion to another key that is under way is finished first.
    """
    layout = before = batch.layout
    records: list[Mutation] = []
    bounds: list[bytes | None] = []

    def read() -> None:
        nonlocal layout
        if layout.new is layout.old:
            layout = layout._replace(new=store.generation(number))
        bounds.append(_read_next(store, layout.bound, records))

    if is_converted(store, number):
        return
    yield read
    (bound,) = bounds
    has_old_files = layout.has_old_files or bool(records)
    if bound is None:
        batch.layout = Layout(layout.new, layout.new, b"", has_old_files)
    else:
        batch.layout = Layout(layout.new, layout.old, bound, has_old_files)
    yield from batch.add([(key, None) for key, _ in records], before)
    yield from batch.add(records, Layout(layout.new, layout.new))


def _read_next(store: HiddenStore, start: bytes, records: list[Mutation]) -> bytes | None:
    """Append the next records that must move. Returns the key behind them, or None at the end. Blocks."""
    heads, size = store.state.heads, 0
    for kind in heads.kinds:
        with closing(store.walk(max(start, bytes([kind])), bytes([kind + 1]))) as cursor:
            for key, value in cursor:
                if value is not None:
                    records.append((key, value))
                    size += len(value)
                    head_size = heads.size_of(key)
                    if not (head_size_of(key) if head_size is None else head_size):
                        # Its keyspace stays as it is. This one record makes the store note that.
                        return behind(key[:ZONE_SIZE]) if len(key) >= ZONE_SIZE else key + b"\0"
                if value is None or len(records) >= STEP_RECORDS or size >= STEP_BYTES:
                    return key + b"\0"
    return None
