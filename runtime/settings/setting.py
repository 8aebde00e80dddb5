"""A setting: declared once, it becomes a flag, a variable, a row of the docs and a field of options."""

import argparse
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from typing import Generic, TypeVar

from runtime.settings.flags import ENVIRONMENT_PREFIX, consenting, with_units
from runtime.settings.units import is_unit

T = TypeVar("T")
OptionsT = TypeVar("OptionsT")

STORAGE, ROUTER, ADMIN = "storagenode", "router", "admin"
PROCESSES = (STORAGE, ROUTER, ADMIN)
LOG_FORMATS = ("json", "text", "auto")

_SETTING = "setting"
_LARGER_UNITS = {
    "BYTES": ((1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")),
    "SECONDS": ((3600, "h"), (60, "min")),
}


class OneOf:
    """A kind of setting: one of these words."""

    def __init__(self, *words: str) -> None:
        self.words = words

    def __call__(self, text: str) -> str:
        """Return the word that argparse then compares with the choices."""
        return text


def switch(text: str) -> bool:
    """A kind of setting: off, unless its flag is there. Its variable takes true and false."""
    raise AssertionError(f"a switch has no value, as {text!r}")


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Setting(Generic[T]):
    """One flag of one or several processes.

    Attributes:
        flag: `--some-flag`; also `QUORATE_SOME_FLAG`.
        of: Processes that have it.
        kind: Reads the text and refuses what is out of bounds (`runtime.settings.flags`, `OneOf`, `switch`).
        default: What it is when nobody says anything.
        help: What it means, for `--help` and docs/run/settings.md. Both add the default themselves.
        default_text: The default in words, where `default` only stands for "not given".
        unit: The value's unit, as `--help` shows it. A duration or a size can be typed in other units too.
        is_required: Whether the process does not start without; `default` has no meaning then.
        is_in_up: Whether `quorate up` has it too and hands it on to all processes that have the flag.
        is_secret: Whether its value may hold a password. `quorate up` then puts it into no command line or file.
        is_consent: Whether it is a switch that agrees to a loss, and so has no variable.
        up_default: What it is in `quorate up`; None: as in the processes.
        up_default_text: The default in words, where `quorate up` and `quorate local` work out another one.
    """

    flag: str
    of: tuple[str, ...]
    kind: Callable[[str], T]
    default: T
    help: str
    default_text: str = ""
    unit: str | None = None
    is_required: bool = False
    is_in_up: bool = False
    is_secret: bool = False
    is_consent: bool = False
    up_default: T | None = None
    up_default_text: str = ""

    @property
    def variable(self) -> str:
        """Its environment variable."""
        return ENVIRONMENT_PREFIX + self.dest.upper()

    @property
    def dest(self) -> str:
        """Its attribute of parsed flags."""
        return self.flag[2:].replace("-", "_")

    def add_to(self, parser: argparse.ArgumentParser) -> None:
        """Give a process's parser the flag."""
        self._add(parser, self.default, self.default_text or self._written(self.default))

    def add_to_up(self, parser: argparse.ArgumentParser) -> None:
        """Give `quorate up` the flag. It is None there unless it is given, or has a default of its own."""
        value = self.default if self.up_default is None else self.up_default
        shown = self.up_default_text or self.default_text or self._written(value)
        self._add(parser, self.up_default, shown)

    def _written(self, value: object) -> str:
        """Return a default as it would be typed, such as `1073741824 = 1 GiB`; empty if there is none to show."""
        if self.is_required or self.kind is switch or value in (None, "", [], ()):
            return ""
        if not isinstance(value, int | float):
            return str(value)
        larger = in_larger_unit(value, self.unit)
        return f"{value:.15g} = {larger}" if larger else f"{value:.15g}"

    def _add(self, parser: argparse.ArgumentParser, default: T | None, shown: str) -> None:
        text = f"{self.help} (default: {shown})" if shown else self.help
        if self.kind is switch:
            action = parser.add_argument(self.flag, action="store_true", help=text)
            if self.is_consent:
                consenting(action)
        elif isinstance(self.kind, OneOf):
            parser.add_argument(self.flag, choices=self.kind.words, default=default, help=text)
        else:
            unit = self.unit or ""
            parser.add_argument(
                self.flag,
                type=with_units(unit, self.kind) if is_unit(unit) else self.kind,
                default=default,
                required=self.is_required,
                metavar=self.unit,
                help=text,
            )


def in_larger_unit(value: float, unit: str | None) -> str:
    """Return a number of bytes or seconds in the largest unit that divides it, such as `6 h`; else nothing."""
    for size, name in _LARGER_UNITS.get(unit or "", ()):
        if value >= size and value % size == 0:
            return f"{value // size:.0f} {name}"
    return ""


def set_by(setting: Setting[T]) -> T:
    """A field of a dataclass of options that has what a setting says, and its default."""
    made: T = field(default=setting.default, metadata={_SETTING: setting})
    return made


def options_from(options: type[OptionsT], flags: argparse.Namespace, **others: object) -> OptionsT:
    """Options as the flags have them.

    Args:
        options: A dataclass. A field made by `set_by` has what its setting says, and others what the flag of
            their name says, if there is one.
        flags: Parsed.
        others: Fields that are worked out from flags, or have nothing to do with them.
    """
    found = dict(others)
    for each in fields(options):  # type: ignore[arg-type]  # (a type variable cannot ask for a dataclass)
        if each.name in others:
            continue
        if _SETTING in each.metadata:
            found[each.name] = getattr(flags, each.metadata[_SETTING].dest)
        elif each.init and hasattr(flags, each.name):
            found[each.name] = getattr(flags, each.name)
    return options(**found)
