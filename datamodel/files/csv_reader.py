"""Reads CSV as DynamoDB does, and as spreadsheets write it.

Keys of the table and its indexes get their defined types. All other columns are strings, exactly as written, and an
empty field is left out. A key that a spreadsheet has rounded, or that has an apostrophe for one, is refused.
A row that cannot be taken is a fault, and the next row is read.
Names in the header lose the blanks around them. Leading columns without a name are left out if they have the
row numbers of pandas and R.

Sources: the developer guide, "Amazon S3 import formats".
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from datamodel.errors import SerializationError, ValidationError
from datamodel.files.csv_numbers import Numbers, Undecided, refuse_rounded
from datamodel.files.csv_rows import DELIMITERS, Row, Rows, count_line_ends, fields_of, with_blank
from datamodel.files.encodings import not_utf8
from datamodel.files.records import TOO_LONG, Entry, Fault, Layout, Record, Unreadable, cut, shown
from datamodel.files.spreadsheets import has_apostrophe
from datamodel.items.attribute_values import AttributeValue, normalise_value
from datamodel.items.items import normalise_item

TITLE_LINES_MAX: Final = 20
"""Maximum lines above the header. Each is a fault, and the rows below are read. More spoil the whole file."""
LOOKAHEAD_ROWS: Final = 50_000
LOOKAHEAD_CHARACTERS: Final = 4 * 1024 * 1024
"""Maximum text buffered after a number like `1.250` to find the decimal mark. Then the number is read anyway."""

_MISSING_KEY: Final = "One or more parameter values were invalid: Missing the key {} in the item."
_BLANKS: Final = " \t\u00a0\ufeff\x1a"  # old Windows programs end a file with the last of these
_ANY_EMPTY_ROW: Final = _BLANKS + DELIMITERS + '"'
_match_separator_line = re.compile(r'"?sep=([^"])"?[,;\t]*', re.IGNORECASE).fullmatch
_search_bad_byte = re.compile("[\udc80-\udcff]").search


class CsvParser:
    """A `Parser` of CSV.

    Without a delimiter in the request, it is that of a line `sep=;` at the top, else the one with which the header
    has the table's keys, else a comma. Under a header that cannot be used, every row is a fault that says why.
    """

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._rows = Rows()
        self._delimiter = layout.delimiter or ","
        self._is_delimiter_named = bool(layout.delimiter)
        self._blank = ""
        self._has_header = False
        self._seeks_header = not layout.header
        self._header_line = 0
        self._names: list[str] = []
        self._label_count = 0
        self._typed: list[tuple[str, str]] = []
        self._numeric_columns: list[int] = []
        self._numbers = Numbers()
        self._waiting: list[Row] = []
        self._waiting_length = 0
        self._header_error = ""
        self._index = 0

    def feed(self, data: bytes, is_last: bool) -> Iterator[Entry]:
        """See `Parser`."""
        self._rows.add(data, is_last)
        while True:
            if self._seeks_header and not self._is_delimiter_named:
                self._delimiter = self._fitting_delimiter() or ","
            row = self._rows.take(self._delimiter + self._blank)
            if row is None:
                break
            if self._has_header and self._seeks_header and self._is_header(row):
                reason = f"The line stands above the header in line {row.line}. Remove it."
                yield Fault(self._index, self._header_line, reason)
                self._index += 1
                self._has_header, self._header_error = False, ""
            if not self._has_header and self._read_top(row):
                continue
            if not self._waiting:
                try:
                    entry = self._entry(row, may_wait=True)
                except Undecided:
                    pass
                else:
                    if entry is not None:
                        yield entry
                        self._index += 1
                    continue
            self._hold(row)
            if (
                self._numbers.mark
                or len(self._waiting) >= LOOKAHEAD_ROWS
                or self._waiting_length >= LOOKAHEAD_CHARACTERS
            ):
                yield from self.flush()
        if is_last:
            yield from self.flush()
        if is_last and self._header_error and not self._index:
            yield Fault(0, self._header_line, self._header_error)

    def flush(self) -> Iterator[Entry]:
        """See `Parser`."""
        rows, self._waiting, self._waiting_length = self._waiting, [], 0
        for row in rows:
            entry = self._entry(row, may_wait=False)
            if entry is not None:
                yield entry
                self._index += 1

    def _hold(self, row: Row) -> None:
        """Buffer a row until the decimal mark is known, and check whether this row reveals it."""
        text = row.text or ""
        self._waiting.append(row)
        self._waiting_length += len(text)
        fields = fields_of(text, self._delimiter + self._blank)
        if fields is not None and self._fits_header(fields):
            self._observe_strings(text, fields)
            for at in self._numeric_columns:
                self._numbers.observe(fields[at], row.line)

    def _observe_strings(self, text: str, fields: list[str]) -> None:
        # Between commas, a field like "1,2" is more likely a list than a number.
        if self._delimiter != "," and not self._numbers.mark and "," in text:
            self._numbers.observe_strings(fields)

    # --- the header

    def _fitting_delimiter(self) -> str | None:
        """The first delimiter with which the next row has the table's keys."""
        for delimiter in DELIMITERS:
            row = self._rows.peek(delimiter)
            if row and self._has_keys(_names_of(row, delimiter)):
                return delimiter
        return None

    def _is_header(self, row: Row) -> bool:
        """Whether a row below one without the table's keys has them. That one was a title then."""
        self._seeks_header = row.line < self._header_line + TITLE_LINES_MAX
        return self._has_keys(_names_of(row.text or "", self._delimiter))

    def _has_keys(self, names: Sequence[str] | None) -> bool:
        return names is not None and set(self._layout.key_names) <= {n.strip() for n in names}

    def _read_top(self, row: Row) -> bool:
        """Read a row before the first item; False if it is that item."""
        text = row.text
        if text is not None and not text.strip(_ANY_EMPTY_ROW):
            return True
        separator = _match_separator_line(text or "")
        if separator is not None:
            if self._layout.delimiter not in ("", separator[1]):
                raise Unreadable(
                    f"The file names {shown(separator[1])} as its delimiter, but the request "
                    f"{shown(self._delimiter)}. {_give_delimiter(separator[1])}",
                    row.line,
                )
            self._delimiter, self._is_delimiter_named = separator[1], True
            return True
        self._has_header, self._seeks_header = True, False
        if self._layout.header:
            self._use(list(self._layout.header), "HeaderList")
            return False
        self._header_line = row.line
        where = f"The header in line {row.line}"
        if text is None:
            raise Unreadable(f"{where} does not end. Check InputFormat.", row.line)
        names, self._blank = _names_of(text, self._delimiter), with_blank(text, self._delimiter)[1:]
        if bad := _search_bad_byte(text):
            self._header_error = f"{not_utf8(ord(bad[0]) & 0xFF)} {where} has it."
        elif not self._has_keys(names) and (cause := self._other_layout(text)):
            self._header_error = f"{where} cannot be used. {cause}"
        elif names is None:
            self._header_error = f"{where} has a quote in a wrong place."
        else:
            self._use(names, where)
        return True

    def _other_layout(self, header: str) -> str:
        """The cause, if a header is of a file with another delimiter or format."""
        if header.lstrip().startswith(("{", "[", "$ion_1_0")):
            return "The file looks like JSON or Ion: check InputFormat."
        for other in DELIMITERS:
            if self._has_keys(_names_of(header, other)):
                return (
                    f"Its delimiter is {shown(other)}, not {shown(self._delimiter)}. "
                    f"{_give_delimiter(other)}"
                )
        return ""

    def _use(self, names: list[str], where: str) -> None:
        while names and not names[-1].strip():
            names.pop()
        self._names = names
        types = self._layout.key_types
        padded, exact = "", set(names)
        for at, name in enumerate(names):
            key = name.strip()
            if name in types:
                continue
            if key in types and key not in exact:
                names[at] = key
                # Its values probably begin with a blank too, and only those of a string would keep it.
                if at and types[key] == "S" and not name.startswith(key):
                    padded = name
            elif self._header_line:
                names[at] = key
        self._label_count = next((at for at, name in enumerate(names) if name), 0)
        self._typed = [(name, types[name]) for name in names if name in types]
        self._numeric_columns = [at for at, name in enumerate(names) if types.get(name) == "N"]
        counts = Counter(names)
        missing = [name for name in self._layout.key_names if name not in counts]
        repeated = [name for name, count in counts.items() if name and count > 1]
        self._seeks_header = bool(missing and self._header_line)
        if padded:
            self._header_error = (
                f"{where} has a blank before the key column {shown(padded)}. Remove the blanks behind "
                "delimiters: they would be a part of each key."
            )
        elif missing:
            self._header_error = cut(
                f"{_MISSING_KEY.format(missing[0])} {where} has no such column, only "
                f"{shown(self._delimiter.join(names), 120)}. Names must match in case too. Remove lines above "
                "the header, or give HeaderList for a file without one."
            )
        elif repeated:
            self._header_error = f"{where} has the column {shown(repeated[0])} twice. Rename one."

    # --- items

    def _entry(self, row: Row, may_wait: bool) -> Entry | None:
        """Convert a row to an entry, or None if it is empty. Raises `Undecided` only if `may_wait`."""
        line, text = row
        if text is None:
            return Fault(self._index, line, TOO_LONG)
        if self._header_error and not text.strip(_ANY_EMPTY_ROW):
            return None
        fields = fields_of(text, self._delimiter + self._blank)
        if fields is not None and not "".join(fields).strip(_BLANKS):
            return None
        try:
            attributes = self._attributes(text, fields)
            for name, kind in self._typed:
                if name in attributes:
                    self._give_type(attributes, name, kind, line, may_wait)
            item, size = normalise_item(attributes)
        except ValidationError as error:
            reason = error.message
            if more := count_line_ends(text):
                reason += f" (the row goes on to line {line + more})"
            return Fault(self._index, line, cut(reason))
        return Record(self._index, line, item, size)

    def _attributes(self, text: str, fields: list[str] | None) -> dict[str, AttributeValue]:
        names = self._names
        if self._header_error:
            raise ValidationError(self._header_error)
        if not text.isascii() and (bad := _search_bad_byte(text)):
            raise ValidationError(not_utf8(ord(bad[0]) & 0xFF))
        if fields is None:
            raise ValidationError(
                self._other_delimiter(text)
                or "A quote stands inside a field, or is not closed. Put the whole field in quotes, and write "
                'each quote inside it as "".'
            )
        if not self._fits_header(fields):
            fix = "Add the missing delimiters."
            if len(fields) > len(names):
                fix = f"Put fields that contain {shown(self._delimiter)} in quotes."
            if len(fields) == len(names) + 1 and text.startswith(f'"{self._index + 1}"'):
                fix += " If R's write.table wrote the file, give it row.names=FALSE."
            raise ValidationError(
                f"The row has {len(fields)} fields, but the header has {len(names)}. "
                f"{self._other_delimiter(text) or fix}"
            )
        if self._header_line and len(names) > 1 and self._repeats_header(fields):
            raise ValidationError("The row repeats the header. Remove it.")
        # Other labels are data, which must not be dropped.
        labels = enumerate(fields[: self._label_count])
        first = next(
            (at for at, each in labels if each and not each.isdecimal()), self._label_count
        )
        named = zip(names[first:], fields[first:], strict=False)
        attributes = {name: {"S": field} for name, field in named if field}
        if "" in attributes:
            column = next(at for at in range(first, len(names)) if not names[at] and fields[at]) + 1
            raise ValidationError(f"Column {column} has a value, but no name in the header.")
        if self._numeric_columns:
            self._observe_strings(text, fields)
        return attributes

    def _fits_header(self, fields: list[str]) -> bool:
        count = len(self._names)
        return len(fields) >= count and not "".join(fields[count:]).strip()

    def _repeats_header(self, fields: list[str]) -> bool:
        names = self._names
        return fields[len(names) - 1].strip() == names[-1].strip() and all(
            field.lstrip("\ufeff").strip() == name.strip()
            for field, name in zip(fields, names, strict=False)
        )

    def _give_type(
        self, attributes: dict[str, AttributeValue], name: str, kind: str, line: int, may_wait: bool
    ) -> None:
        field = attributes[name]["S"]
        try:
            if field[0] == "'" and has_apostrophe(field):
                if self._layout.strips_apostrophes:
                    attributes[name], _ = normalise_value({kind: field[1:]})
                    return
                raise ValidationError(
                    f"The apostrophe of the key {shown(field)} may be there for a spreadsheet. Remove it, or "
                    "import DynamoDB JSON if it belongs to the key"
                )
            if kind == "S":
                refuse_rounded(field)
            elif field.isspace():
                del attributes[name]
            elif kind == "N":
                attributes[name] = {"N": self._numbers.read(field, line, self._delimiter, may_wait)}
            else:
                attributes[name], _ = normalise_value({"B": field.strip()})
        except ValidationError as error:
            raise ValidationError(f"{error.message} (column {shown(name)})") from None
        except SerializationError:
            raise ValidationError(
                f"The value {shown(field)} of a binary key is not base64 (column {shown(name)})"
            ) from None

    def _other_delimiter(self, text: str) -> str:
        """The cause, if a row fits HeaderList with another delimiter. A header in the file has settled that."""
        if self._header_line or len(self._names) < 2:
            return ""
        for other in DELIMITERS:
            if len(fields_of(text, other) or ()) == len(self._names):
                return f"The row's delimiter seems to be {shown(other)}. {_give_delimiter(other)}"
        return ""


def _names_of(header: str, delimiter: str) -> list[str] | None:
    return fields_of(header, with_blank(header, delimiter))


def _give_delimiter(delimiter: str) -> str:
    return f"Give {shown(delimiter)} as InputFormatOptions.Csv.Delimiter."
