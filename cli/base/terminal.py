"""Output helpers for commands that call an admin process: aligned tables and JSON."""

from collections.abc import Sequence
from typing import Any

from google.protobuf.message import Message

# Cells of these columns line up on the right.
_NUMERIC = frozenset(
    {
        "ITEMS",
        "ENTRIES",
        "BYTES",
        "REPLICAS",
        "LEADERS",
        "PARTITIONS",
        "WITH LEADER",
        "PID",
        "GROUP",
    }
    | {"TERM", "COMMIT", "APPLIED", "LAG", "EPOCH", "REPLICA", "READS/S", "WRITES/S", "SHARE"}
    | {"MS", "AT MS", "ATTEMPTS", "CPU"}
    | {"TABLES", "READ UNITS", "WRITE UNITS", "RCU-HOURS", "WCU-HOURS", "MEAN BYTES"}
)


def plain(message: Message) -> dict[str, Any]:
    """A message as JSON has it, members under their names in the schema; bytes are hexadecimal text."""
    # Not protobuf's own JSON: that writes 64-bit integers as text.
    return {
        field.name: _plain_value(getattr(message, field.name))
        for field in message.DESCRIPTOR.fields
    }


def _plain_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, Message):
        return plain(value)
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_plain_value(part) for part in value]
    return value


def render_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Lines of aligned cells."""
    widths = [max(len(row[column]) for row in [head, *rows]) for column in range(len(head))]
    lines = []
    for row in [head, *rows]:
        cells = [
            f"{cell:>{width}}" if name in _NUMERIC else f"{cell:<{width}}"
            for cell, width, name in zip(row, widths, head, strict=True)
        ]
        lines.append("  ".join(cells).rstrip())
    return "\n".join(lines)
