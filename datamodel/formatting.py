"""How times, durations and sizes are written."""

from datetime import UTC, datetime, timedelta


def iso_time(unix_s: float) -> str:
    """Format a time in whole seconds, such as `2026-01-31T12:00:00Z`."""
    return f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


def iso_time_ms(unix_ms: int) -> str:
    """Format a time with milliseconds, such as `2026-01-31T12:00:00.250Z`."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=unix_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def duration(seconds: float) -> str:
    """Format a duration in the largest unit of which it has at least two."""
    for unit_s, name in (
        (365 * 86_400, "years"),
        (86_400, "days"),
        (3600, "hours"),
        (60, "minutes"),
    ):
        if seconds >= 2 * unit_s:
            return f"{seconds // unit_s:,.0f} {name}"
    if seconds >= 2 or not seconds:
        return f"{seconds:.0f} s"
    return f"{seconds * 1000:.{0 if seconds >= 0.01 else 1}f} ms"


def size(count: float) -> str:
    """Format a number of bytes in units of 1,024, such as `1.5 GiB`."""
    import humanize  # most processes never show a size

    return humanize.naturalsize(count, binary=True)
