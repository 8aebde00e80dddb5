"""How times, durations and sizes are written."""

from datetime import UTC, datetime, timedelta


def iso_time(unix_s: float) -> str:
    """Format a time in whole seconds, such as `2026-01-31T12:00:00Z`."""
    return f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


def iso_time_ms(unix_ms: int) -> str:
    """Format a time with milliseconds, such as `2026-01-31T12:00:00.250Z`."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=unix_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
