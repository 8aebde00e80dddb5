"""Numbers in the key columns of a CSV file, as spreadsheets of different countries write them.

A file has one decimal mark. `1.250` alone can be read with either, so another number of the file has to tell which.
The console reads numbers by the same rules (`router/services/console/static/pages/items/logic/numbers.js`).
"""

import re
from collections.abc import Iterable
from typing import Final

from datamodel.errors import ValidationError
from datamodel.files.records import shown
from datamodel.files.spreadsheets import is_rounded
from datamodel.items.numbers import NOT_A_NUMBER, normalise_number

_GROUP_MARKS: Final = " '\u00a0\u2009\u202f\u2019"
_NAMES: Final = {".": "a decimal point", ",": "a decimal comma"}


def _grouped(other_mark: str) -> str:
    """The pattern of an integer with the same mark between all its thousands."""
    return rf"[1-9][0-9]{{0,2}}([{other_mark}{_GROUP_MARKS}])[0-9]{{3}}(?:\1[0-9]{{3}})*"


_match_with_point = re.compile(
    rf"[+-]?(?:{_grouped(',')}(?:\.[0-9]+)?|(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]++)?)"
).fullmatch
_match_with_comma = re.compile(
    rf"[+-]?(?:(?:{_grouped('.')}|[0-9]++)(?:,[0-9]++)?|[0-9]++[eE][+-]?[0-9]++)"
).fullmatch


class Undecided(Exception):
    """A number has two meanings, and a later row may tell which one holds."""


class Numbers:
    """Reads the numbers of one file.

    Attributes:
        mark: The file's decimal mark, or "" while no number has told it.
    """

    def __init__(self) -> None:
        self.mark = ""
        self._witness = ""
        self._suspects_comma = False

    def observe(self, field: str, line: int) -> None:
        """Learn from a field of a numeric column that will be read later."""
        readings = _readings(text := _plain(field))
        if len(readings) == 1 and not self.mark:
            self._decide(next(iter(readings)), text, line)
        self._suspects_comma |= bool(readings) and "," in text

    def observe_strings(self, fields: Iterable[str]) -> None:
        """Learn from other columns. A number there may be anything, so it can only make `1.250` ambiguous."""
        self._suspects_comma = self._suspects_comma or any(
            "," in field and list(_readings(_plain(field))) == [","] for field in fields
        )

    def read(self, field: str, line: int, delimiter: str, may_wait: bool) -> str:
        """Return a number's normal form. Blanks around it, a sign and marks between thousands are taken.

        If no number tells the mark, `1.250` has a decimal point, as in DynamoDB. It is ambiguous, though, if
        other numbers have a comma, or between semicolons, which spreadsheets write where the comma is the mark.

        Raises:
            Undecided: Only if `may_wait`. Observe later rows, and then read the number again.
            ValidationError: It is no number, is ambiguous or rounded, has the other mark, or is out of range.
        """
        if field.isascii() and field.isdigit():
            return normalise_number(field)
        readings = _readings(text := _plain(field))
        refuse_rounded(text)
        if not readings:
            raise ValidationError(
                f"{NOT_A_NUMBER}: {shown(field)}. Write it like -1234.5, or define the key with type S"
            )
        if not self.mark and len(readings) == 1:
            self._decide(next(iter(readings)), text, line)
        elif not self.mark and readings["."] != readings[","]:
            if may_wait:
                raise Undecided
            if "," in text or delimiter == ";" or self._suspects_comma:
                self._suspects_comma = True
                raise ValidationError(
                    f"The number {shown(text)} is ambiguous: write {re.sub('[.,]', '', text)} if the mark "
                    f"stands between thousands, or {text.replace(',', '.')}0 if decimals follow it"
                )
            self._decide(".", text, line)
        if (reading := readings.get(self.mark or ".")) is None:
            raise ValidationError(
                f"The number {shown(text)} needs {_NAMES[next(iter(readings))]}, but {self._witness} was read "
                f"with {_NAMES[self.mark]}. Write all numbers of the file like -1234.5"
            )
        return normalise_number(reading)

    def _decide(self, mark: str, text: str, line: int) -> None:
        self.mark, self._witness = mark, f"{shown(text)} in line {line}"


def refuse_rounded(field: str) -> None:
    """Raise `ValidationError` for a key that has lost its last digits: it would name another item."""
    if is_rounded(field):
        raise ValidationError(
            f"The key {shown(field)} looks like a long number that a spreadsheet has rounded. Write it in full"
        )


def _plain(field: str) -> str:
    return field.strip().replace("\u2212", "-")


def _readings(text: str) -> dict[str, str]:
    """Return the number as DynamoDB would spell it, for each decimal mark with which it can be read."""
    readings = {}
    for mark, match in ((".", _match_with_point(text)), (",", _match_with_comma(text))):
        if match is not None:
            readings[mark] = (text.replace(match[1], "") if match[1] else text).replace(mark, ".")
    return readings
