"""Calendar months in UTC, and how long their sums are kept."""

import re
from calendar import timegm
from datetime import UTC, datetime
from typing import Final, NamedTuple

from services.metrics.series import DAY_S

KEPT_MONTHS: Final = 13
"""A month's sums are deleted when this many further months have ended."""


class Month(NamedTuple):
    """A month. As text it is `2026-01`."""

    year: int
    number: int

    def __str__(self) -> str:
        return f"{self.year:04d}-{self.number:02d}"

    @property
    def start_s(self) -> int:
        """Its first Unix second."""
        return timegm((self.year, self.number, 1, 0, 0, 0))

    @property
    def end_s(self) -> int:
        """The first Unix second of the next month."""
        return self.later(1).start_s

    @property
    def expires_s(self) -> int:
        """The Unix second from which its sums are gone."""
        return self.later(KEPT_MONTHS).end_s

    def later(self, months: int) -> "Month":
        """Return the month that is so many months later."""
        years, position = divmod(self.number - 1 + months, 12)
        return Month(self.year + years, position + 1)


def month_of(unix_s: float) -> Month:
    """Return the month of a time."""
    moment = datetime.fromtimestamp(int(unix_s), UTC)
    return Month(moment.year, moment.month)


def parse_month(text: str) -> Month:
    """Return the month that a text names. Raises `ValueError`."""
    if not re.fullmatch("2[0-9]{3}-(0[1-9]|1[0-2])", text):
        raise ValueError("a month is written YYYY-MM, such as 2026-01")
    return Month(int(text[:4]), int(text[5:]))


def day_of(unix_s: float) -> int:
    """Return the first Unix second of a time's day."""
    return int(unix_s // DAY_S) * DAY_S
