"""The units in which people type durations, ages and sizes."""

import re
from decimal import Decimal
from typing import Final

_DURATIONS_MS: Final = {
    "ms": 1,
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1000),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60_000),
    **dict.fromkeys(("h", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
    **dict.fromkeys(("w", "week", "weeks"), 7 * 86_400_000),
}
_SIZES: Final = {
    **dict.fromkeys(("b", "byte", "bytes"), 1),
    **dict.fromkeys(("kb", "kib"), 1 << 10),
    **dict.fromkeys(("mb", "mib"), 1 << 20),
    **dict.fromkeys(("gb", "gib"), 1 << 30),
    **dict.fromkeys(("tb", "tib"), 1 << 40),
}
"""A KB has 1,024 bytes, as in DynamoDB's limits and in the flags whose names end in `-mb`."""
_AMOUNT: Final = r"([0-9]{1,16}(?:\.[0-9]{1,3})?) ?([A-Za-z]+) ?"


def is_unit(name: str) -> bool:
    """Return whether a word, such as the `SECONDS` of a flag's help, names a unit."""
    return name.lower() in _DURATIONS_MS or name.lower() in _SIZES


def amount_in(unit: str, text: str) -> Decimal | None:
    """Return a text such as `1h30m` or `2 GiB` as a number of `unit`, or None if it has another form.

    Raises:
        ValueError: The text has an unknown unit, or one of the other kind.
    """
    if not re.fullmatch(f"(?:{_AMOUNT})+", text):
        return None
    units, known = _DURATIONS_MS, "ms, s, m, h, d and w"
    if unit.lower() in _SIZES:
        units, known = _SIZES, "B, KiB, MiB, GiB and TiB"
    total = Decimal()
    for amount, name in re.findall(_AMOUNT, text):
        if name == "M" or name.lower() not in units:  # M may be months
            raise ValueError(f"{name!r} is not one of the units {known}")
        total += Decimal(amount) * units[name.lower()]
    return total / units[unit.lower()]
