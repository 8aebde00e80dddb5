"""Parses a time that a user types. Ambiguous text is refused: a restore to a misread time looks like a success."""

import argparse
import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Final, NamedTuple, TextIO

from cli.base.failures import CommandFailed
from cli.base.messages import tell
from runtime.settings.units import amount_in

_DATE: Final = r"(?:[0-9]{4}-[0-9]{2}-[0-9]{2}|[0-9]{8})"
_CLOCK: Final = r"(?:[0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:[.,][0-9]+)?)?|[0-9]{6}(?:[.,][0-9]+)?)"
_ISO: Final = re.compile(rf"({_DATE}[T ]{_CLOCK}) ?([+-][0-9]{{2}}(?::?[0-9]{{2}})?|[A-Z]+)?")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_FORMS: Final = "write 2026-12-24T18:00:00Z, Unix seconds, or an age such as '10m ago'"


class TypedTime(NamedTuple):
    """A time in Unix milliseconds, and whether UTC was taken because the text named no zone."""

    at_ms: int
    lacks_zone: bool = False


def read_time(typed: str, now_ms: int) -> TypedTime:
    """Read ISO 8601, Unix seconds or an age. Raises `ValueError` with what to write instead."""
    text = " ".join(typed.split())
    if match := _ISO.fullmatch(text.upper()):
        found = _iso(*match.groups())
    elif re.fullmatch(_DATE, text):
        raise ValueError(f"{typed!r} is a whole day: add the time, as in 2026-12-24T18:00:00Z")
    elif re.fullmatch(r"[0-9]{10}(\.[0-9]+)?", text):
        found = TypedTime(int(Decimal(text) * 1000))
    elif re.fullmatch(r"[0-9.]+", text):
        raise ValueError(f"{typed!r} is not Unix seconds, which have ten digits: {_FORMS}")
    elif (age_ms := _age_ms(text.removesuffix(" ago"))) is not None:
        found = TypedTime(now_ms - int(age_ms))
    else:
        raise ValueError(f"{typed!r} is not a time that has one meaning: {_FORMS}")
    if found.at_ms <= 0:
        raise ValueError(f"{typed!r} is before 1970")
    return found


def time_flag(text: str) -> TypedTime:
    """An argparse `type`: what `read_time` takes."""
    try:
        return read_time(text, int(time.time() * 1000))  # noqa: TID251 - the root of a command
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def search_time_flag(text: str) -> int:
    """An argparse `type` for the bound of a search, in Unix seconds.

    A search changes nothing, so it also takes a day, the rest of ISO 8601, and times before 1970.
    """
    now_ms = int(time.time() * 1000)  # noqa: TID251 - the root of a command
    try:
        typed = read_time(text, now_ms)
    except ValueError as error:
        with suppress(ValueError):
            if (age_ms := _age_ms(text)) is not None:
                return (now_ms - int(age_ms)) // 1000
            moment = datetime.fromisoformat(text)
            return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())
        raise argparse.ArgumentTypeError(str(error)) from None
    if fault := _zone_fault(typed):
        raise argparse.ArgumentTypeError(f"{text!r} {fault}")
    return typed.at_ms // 1000


def check_zone(flag: str, typed: TypedTime, err: TextIO) -> None:
    """Raise `CommandFailed` for a time without a zone, unless UTC and this machine's zone give it one meaning."""
    if fault := _zone_fault(typed):
        raise CommandFailed(f"{flag} {fault}")
    if typed.lacks_zone:
        tell(err, f"{flag} names no time zone, so it is taken as UTC")


def _zone_fault(typed: TypedTime) -> str:
    if not (typed.lacks_zone and (local := time.localtime(typed.at_ms // 1000)).tm_gmtoff):
        return ""
    return (
        "names no time zone, and this machine is not in UTC. Add Z for UTC, or"
        f" {time.strftime('%z', local)} for this machine's zone"
    )


def _iso(local: str, zone: str | None) -> TypedTime:
    if zone in ("Z", "UTC", "GMT"):
        zone = "+00:00"
    elif zone is not None and zone.isalpha():
        raise ValueError(f"{zone} can mean several things: write 24-hour time with Z or an offset")
    try:
        moment = datetime.fromisoformat(local + (zone or "+00:00"))
    except ValueError as error:
        raise ValueError(f"{local!r} is no time: {error}") from None
    return TypedTime((moment - _EPOCH) // timedelta(milliseconds=1), lacks_zone=zone is None)


def _age_ms(age: str) -> Decimal | None:
    try:
        return amount_in("ms", age)
    except ValueError as error:
        raise ValueError(f"{error}: {_FORMS}") from None
