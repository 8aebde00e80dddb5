"""What a spreadsheet changes when it opens a CSV file and saves it, and how a cell is kept from that.

Quotes do not help: `"007"` is saved as `7`. An apostrophe in front does, and is saved as a part of the cell.
The console has the same rules (`router/services/console/static/pages/items/logic/spreadsheets.js`).
"""

import re
from typing import Final

_NAMES: Final = """
    january february march april may june july august september october november december
    monday tuesday wednesday thursday friday saturday sunday
    januar februar märz mrz mai juni juli oktober dezember
    montag dienstag mittwoch donnerstag freitag samstag sonntag mo di mi do fr sa so
    janvier février mars avril juin juillet août septembre octobre novembre décembre
    lundi mardi mercredi jeudi vendredi samedi dimanche
    enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre
    lunes martes miércoles jueves viernes sábado domingo
    usd eur gbp chf
    """.split()  # noqa: SIM905 - words read better as text
_WORDS: Final = frozenset(
    name[:end] for name in _NAMES for end in range(min(3, len(name)), len(name) + 1)
)
"""The words that a date or an amount can have, and their abbreviations."""
_TRUTHS: Final = frozenset(
    ("true", "false", "wahr", "falsch", "vrai", "faux", "verdadero", "falso")
)

_match_start = re.compile(r"['\s=+\-@＝＋－＠]").match
"""A formula (CWE-1236), a blank that may be trimmed, or an apostrophe that a reader would take for ours."""
_search_digit = re.compile(r"\d").search
_find_words = re.compile(r"[^\W\d_]+").finditer
_MARKERS: Final = re.compile(r"(?<=[\d.,])(?:e(?=[+-]?\d)|t(?=\d)| ?[ap]m|[年月日時时分秒])|r\$")
"""Letters that belong to a number or a time."""
_match_number_and_word = re.compile(r"[\W\d_]*\d[\W_]++[^\W\d_]++[\W\d_]*+").fullmatch
"""Such as `5 sty 2027` or `5 kr`, in any language."""
_match_scientific = re.compile(r"-?[0-9](?:[.,]([0-9]{1,14}))?E\+([0-9]{2,3})").fullmatch
_match_three_decimals = re.compile(r"-?[0-9]+\.[0-9]{3}").fullmatch

_ROUNDED_EXPONENT_MIN: Final = 11
"""Excel saves numbers of 12 digits or more with an exponent."""


def needs_apostrophe(text: str) -> bool:
    """Whether a spreadsheet may take text for a formula, a number, a date, a time or a truth value."""
    text = text.lower()
    if _match_start(text) or text.rstrip() in _TRUTHS:
        return True
    if not _search_digit(text):
        return False
    words = _find_words(_MARKERS.sub(" ", text))
    return all(word[0] in _WORDS for word in words) or bool(_match_number_and_word(text))


def has_apostrophe(cell: str) -> bool:
    """Whether a cell begins with an apostrophe that was probably put there for a spreadsheet."""
    return cell.startswith("'") and needs_apostrophe(cell[1:])


def is_rounded(cell: str) -> bool:
    """Whether a cell is a long number as a spreadsheet saves it, without its last digits: `1.23457E+17`."""
    match = _match_scientific(cell)
    return match is not None and int(match[2]) >= max(
        _ROUNDED_EXPONENT_MIN, len(match[1] or "") + 1
    )


def without_thousands(number: str) -> str:
    """Return `1.125` as `1.1250`. Where the comma is the decimal mark, a spreadsheet takes the former for 1125."""
    return f"{number}0" if _match_three_decimals(number) else number
