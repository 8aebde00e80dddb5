"""Stores with hidden keys, and limits so small that a few records reach them."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

import pytest

from storagenode.engines.hidden import batches, cursors, drafts, heads, labels
from storagenode.engines.hidden.conversion import conversion_step, is_converted
from storagenode.engines.hidden.store import HiddenStore
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.stepped_writes import SteppedWrite

NODE_KEYS = [bytes([number]) * 32 for number in range(4)]


def convert_once(store: HiddenStore, generation: int = 0) -> None:
    """Do one step of a conversion, without an event loop."""
    SteppedWrite(store.batch_steps(partial(conversion_step, store, generation))).complete()


def hidden_store(path: Path, node_keys: Sequence[bytes] = NODE_KEYS, **options: int) -> HiddenStore:
    """Open a store whose keys are all hidden."""
    store = HiddenStore(LevelEngine(path), lambda: node_keys, **options)
    while not is_converted(store, 0):
        convert_once(store)
    return store


def shrink(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make buckets and pages tiny, and labels few."""
    limits = {
        "FULL": 4,
        "FILL": 3,
        "THIN": 2,
        "INSPECTED_EVERY": 3,
        "LITTERED": 20,
        "STEP_BUCKETS": 4,
    }
    for name, value in limits.items():
        monkeypatch.setattr(batches, name, value)
    monkeypatch.setattr(cursors, "LONG_RECORDS", 8)
    monkeypatch.setattr(drafts, "PAGE_ENTRIES_MAX", 4)
    monkeypatch.setattr(labels, "LIMIT", labels.LOWEST + (1 << 20))
    monkeypatch.setattr(labels, "SLACK", 2)


def hide_all_letters(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide the short keys that the engine's contract uses."""
    shrink(monkeypatch)
    monkeypatch.setattr(heads, "BY_KEYSPACE", b"")
    sizes = {bytes([n]): 1 + n % 2 for n in range(1, 255) if n != ord("B")}
    monkeypatch.setattr(heads, "FIXED_SIZES", sizes)
