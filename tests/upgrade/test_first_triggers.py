"""What release 0.8.0 has stored of triggers, version 1, still means the same. Never write the file anew."""

import json
from pathlib import Path

from msgspec import msgpack

from admin.triggers.delivery.reader import lane_of
from catalog.stored_rows import parse_row
from catalog.triggers.rows import (
    Code,
    DestinationRow,
    FunctionRow,
    MappingRow,
    MappingSettings,
    TriggerState,
    WorkerRow,
)
from runtime.triggers.store import Checkpoint, GivenUp, LogLine, Snapshot, Window

SHARED = {
    "table_id": 256,
    "table_name": "orders",
    "transition": "Updating",
    "modified_ms": 5,
    "generation": 2,
}
ROWS = [
    FunctionRow("f", {"Timeout": 3}, Code("c2hh", "", "zip", 7), "revision", 5, {"a": "b"}, 2),
    MappingRow(
        id="m",
        **SHARED,
        label="label",
        function="f",
        settings=MappingSettings("TRIM_HORIZON", 7, 1, 2, 60, 3, True, 9),
    ),
    DestinationRow(
        id="d", **SHARED, arn="arn", precision="MICROSECOND", is_enabled=False, failure="why"
    ),
    TriggerState("m", "w", 2, "origin", "problem", "error", 1, 2, 3, 4, 5),
    WorkerRow("w", "admin-0"),
]
RECORDS = [
    Checkpoint(1, 7, ((7, 9),), (11,), Window(60, 120, b"[1]"), 8, 1),
    Snapshot(b"key", 2, 1),
    GivenUp(5, "shard", "1", "2", 2, "RecordAgeExceeded", "error"),
    LogLine(5, 0, "text"),
]


def test_rows_and_records_open():
    stored = json.loads((Path(__file__).parent / "rows" / "first_triggers.json").read_text())
    assert list(map(parse_row, stored["rows"])) == ROWS
    for data, record in zip(stored["records"], RECORDS, strict=True):
        assert msgpack.decode(bytes.fromhex(data), type=type(record)) == record


def test_items_keep_their_lanes():
    assert [lane_of(bytes([key]), 10) for key in range(8)] == [5, 1, 5, 1, 2, 6, 1, 4]
