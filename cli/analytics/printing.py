"""A query's result as a table, CSV or JSON. Numbers keep every digit, and text can act on no terminal. Pure."""

import json
import re
import unicodedata
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from cli.analytics.columns import distinct_names
from cli.base.escaping import printable
from datamodel.files.spreadsheets import needs_apostrophe, without_thousands
from datamodel.plurals import counted

MEASURED_CHARACTERS_MAX: Final = 1 << 20
"""A table's widths come from its first rows, which wait in memory. A longer cell after them shifts its row."""
WIDTH_MAX: Final = 80
"""No column is padded beyond this, so that one long cell does not lengthen all rows. No cell is ever cut."""
SPREADSHEET_DIGITS_MAX: Final = 15
"""A spreadsheet rounds longer numbers, so CSV gives them as text."""

_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_TOKEN: Final = re.compile(r'"(?:[^"\\]+|\\.)*+"|\s+|-?(?:nan|inf(?:inity)?)', re.IGNORECASE)
_PLAIN: Final = re.compile(r'(?!-?\.)(?:"(?:[^"\\]++|\\.)*+"|null|[^"\sniNI]++)*+')
"""A cell in which `_TOKEN` finds nothing but strings, and whose number needs no zero."""
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]|\r(?!\n)")


class ResultColumn(NamedTuple):
    """A column of a result, and whether it has floating point numbers, or dates, times or intervals."""

    name: str
    has_floats: bool = False
    is_time: bool = False


class Result(NamedTuple):
    """The columns, and the rows as they come. A cell is DuckDB's JSON, or None for NULL."""

    columns: Sequence[ResultColumn]
    rows: Iterator[Sequence[str | None]]


def _begun(rows: Iterator[Sequence[str | None]]) -> Iterator[Sequence[str | None]]:
    """Wait for the first row, so that most queries that fail have printed nothing."""
    first = next(rows, None)
    return rows if first is None else chain([first], rows)


def as_json(result: Result) -> Iterator[str]:
    """Yield a list with an object for each row, one a line. The list is closed only after the last row."""
    names = distinct_names([column.name for column in result.columns])
    keys = [printable(json.dumps(name, ensure_ascii=False)) for name in names]
    rows, before = _begun(result.rows), "\n"
    yield "["
    for row in rows:
        members = (f"{key}: {_strict_json(cell)}" for key, cell in zip(keys, row, strict=True))
        yield f"{before}{{{', '.join(members)}}}"
        before = ",\n"
    yield "\n]\n"


def _strict_json(cell: str | None) -> str:
    """Return a cell on one line, with NaN and infinity, which JSON lacks, as strings."""

    def token(found: re.Match[str]) -> str:
        text = found[0]
        if text[0] == '"':
            return _printable(text)
        return "" if text.isspace() else f'"{text}"'

    if cell is None:
        return "null"
    return (
        cell
        if cell.isprintable() and _PLAIN.fullmatch(cell)
        else _TOKEN.sub(token, _with_zero(cell))
    )


def _with_zero(cell: str) -> str:
    """DuckDB writes a decimal that has no digits before its point as `.5`."""
    return cell.replace(".", "0.", 1) if cell.startswith((".", "-.")) else cell


def _text(cell: str) -> str:
    return json.loads(cell) if cell.startswith('"') else _with_zero(cell)


def _printable(text: str) -> str:
    return text if text.isprintable() else printable(text)


def as_csv(result: Result, say: Callable[[str], None] = lambda _: None) -> Iterator[str]:
    """Yield a line of names and a line for each row. NULL is an empty field, and empty text is `""`.

    At the end, `say` hears of the cells that were changed so that a spreadsheet takes them as text.
    """
    changed = 0

    def text_field(text: str, is_guarded: bool) -> str:
        nonlocal changed
        safe = "'" * is_guarded + _CONTROL.sub(lambda found: f"\\u{ord(found[0]):04x}", text)
        changed += safe != text
        return _csv_field(safe)

    def field(cell: str | None, column: ResultColumn) -> str:
        if cell is None:
            return ""
        text = _text(cell)
        if cell.startswith('"'):
            is_time = column.is_time and text[:1].isdigit()
            return text_field(text, not is_time and needs_apostrophe(text))
        if not _NUMBER.fullmatch(text):
            return text_field(text, text.startswith("-"))  # -Infinity would be a formula
        if _digits(text) > SPREADSHEET_DIGITS_MAX and not column.has_floats:
            return text_field(text, True)
        return without_thousands(text)

    rows = _begun(result.rows)
    names = (column.name for column in result.columns)
    yield ",".join(text_field(name, needs_apostrophe(name)) for name in names) + "\n"
    for row in rows:
        yield ",".join(map(field, row, result.columns)) + "\n"
    if changed:
        say(
            f"{counted(changed, 'cell')} changed to stay text in a spreadsheet; --json prints values exactly"
        )


def _digits(number: str) -> int:
    """Count a number's digits, without the zeros that a decimal type puts around them."""
    whole, _, fraction = number.partition(".")
    return len(whole.lstrip("-0")) + len(fraction.rstrip("0"))


def _csv_field(text: str) -> str:
    # Spreadsheets of some languages split at semicolons or tabs.
    return '"{}"'.format(text.replace('"', '""')) if re.search(r'^$|[",;\t\r\n]', text) else text


def as_table(result: Result) -> Iterator[str]:
    """Yield aligned lines: the names, a rule, and the rows. Columns of numbers line up on the right."""
    rows = (
        ["NULL" if cell is None else _printable(_text(cell)) for cell in row] for row in result.rows
    )
    measured, size = [], 0
    for row in rows:
        measured.append(row)
        size += sum(map(len, row)) + len(row)
        if size > MEASURED_CHARACTERS_MAX:
            break
    head = [_printable(column.name) for column in result.columns]
    columns = list(zip(head, *measured, strict=True))
    widths = [min(WIDTH_MAX, max(map(_width, cells))) for cells in columns]
    numeric = [
        all(cell == "NULL" or _NUMBER.fullmatch(cell) for cell in cells[1:]) for cells in columns
    ]
    for row in chain([head, ["-" * width for width in widths]], measured, rows):
        padded = []
        for cell, width, is_numeric in zip(row, widths, numeric, strict=True):
            blanks = " " * (width - _width(cell))
            padded.append(blanks + cell if is_numeric else cell + blanks)
        yield "  ".join(padded).rstrip() + "\n"


def _width(text: str) -> int:
    """Return the cells that a terminal needs for printable text."""
    if text.isascii():
        return len(text)
    spacing = (each for each in text if not unicodedata.combining(each))
    return sum(2 if unicodedata.east_asian_width(each) in "WF" else 1 for each in spacing)
