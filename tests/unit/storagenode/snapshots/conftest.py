"""Limits so small that ten items make a long copy."""

import pytest

from runtime import system
from storagenode.snapshots import installing, snapshot_receiving, snapshot_sending, snapshots


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch):
    monkeypatch.setattr(snapshot_sending, "CHUNK_BYTES", 200)
    monkeypatch.setattr(snapshot_receiving, "WINDOW_CHUNKS", 3)
    monkeypatch.setattr(installing, "BUFFER_BYTES", 0)
    monkeypatch.setattr(snapshots, "DELETE_BATCH_KEYS", 2)
    for name in ("sync_file", "sync_directory"):
        monkeypatch.setattr(system, name, lambda _: None)
