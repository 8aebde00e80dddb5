"""What the errors of backups and restores have in common: their first words, and times as they show them."""

import math
from datetime import UTC, datetime, timedelta
from typing import Final

from datamodel.errors import TableNotFoundError, ValidationError

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_LONG_MAX: Final = 2**63 - 1
_DAYS_IN_400_YEARS: Final = 146_097


def invalid_request(text: str) -> ValidationError:
    """The error for a request that breaks a rule between its members."""
    return ValidationError(f"Invalid Request: {text}")


def no_such_table(name: str) -> TableNotFoundError:
    """The error for a table that does not exist, or is not ready."""
    return TableNotFoundError(f"Table not found: {name}")


def milliseconds(seconds: float) -> int:
    """A request's time as the service takes it: rounded, and within 64 bits."""
    return math.floor(max(-_LONG_MAX - 1, min(seconds * 1000 + 0.5, _LONG_MAX)))


def time_text(at_ms: int) -> str:
    """A time of any year as Java's `Instant` writes it: `2026-10-06T23:16:32Z`, with milliseconds unless 0."""
    # The calendar repeats itself, and `datetime` ends with the year 9999.
    cycles, rest_ms = divmod(at_ms, _DAYS_IN_400_YEARS * 86_400_000)
    time = _EPOCH + timedelta(milliseconds=rest_ms)
    year = time.year + 400 * cycles
    shown_year = f"{year:04d}" if 0 <= year <= 9999 else f"{year:+05d}"
    fraction = f".{at_ms % 1000:03d}" if at_ms % 1000 else ""
    return f"{shown_year}-{time:%m-%dT%H:%M:%S}{fraction}Z"
