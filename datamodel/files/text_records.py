"""Where the records of a JSON or Ion text begin and end, found by their braces without decoding them.

Records may stand one on a line, several on a line, or each on many lines, and one list may wrap them all.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from datamodel.files.records import (
    RECORD_BYTES_MAX,
    TEXT_BYTES_MAX,
    UNEXPECTED_TOKEN,
    Unreadable,
    shown,
)

# Groups that repeat possessively are atomic too: before 3.11.5, Python keeps a part of the repetition that failed.
_STRING: Final = rb'"(?>[^"\\]++|\\.)*+"'
_COMMENT: Final = rb"//[^\n]*+\n|/\*.*?\*/"
ION_TEXTS: Final = (
    rb"%s|'{3}(?>[^'\\]++|\\.|'(?!''))*+'{3}|'(?!'')(?>[^'\\]++|\\.)*+'|\{\{[A-Za-z0-9+/=\s]*+\}\}|%s"
    % (_STRING, _COMMENT)
)
"""The pattern of what may hold any characters in Ion: strings, symbols in quotes, blobs and comments."""
_BLANKS: Final = rb"[ \t\n\f\v]++|\xef\xbb\xbf"  # joined files have a byte order mark each
_GAP: Final = rb"(?>\s++|%s)*+" % _COMMENT
_ANNOTATIONS: Final = rb"(?>(?:[A-Za-z_$][\w$]*+|'(?>[^'\\]++|\\.)*+')%s::%s)*+" % (_GAP, _GAP)
_OPEN_BRACE, _CLOSE_BRACE, _CLOSE_LIST, _COMMA = b"{}],"
OPENING_BYTES_MAX: Final = 4096
"""Bytes that are buffered to decide what begins at some place. Ion's annotations must fit into them."""


class Syntax(NamedTuple):
    """The patterns in which JSON and Ion text differ.

    Attributes:
        name: The format's name in messages.
        between: Matches what means nothing between records.
        opening: Matches the beginning of a record, up to its brace.
        list_opening: Matches the beginning of a list of records, up to its bracket.
        inside: Matches up to the next brace that counts, or up to a string or comment that is not closed.
        comments: What comments begin with.
    """

    name: str
    between: re.Pattern[bytes]
    opening: re.Pattern[bytes]
    list_opening: re.Pattern[bytes]
    inside: re.Pattern[bytes]
    comments: tuple[bytes, ...] = ()


JSON: Final = Syntax(
    "DynamoDB JSON",
    re.compile(rb"(?>%s)*+" % _BLANKS),
    re.compile(rb"\{"),
    re.compile(rb"\["),
    re.compile(rb'(?>[^{}"]++|%s)*+' % _STRING, re.DOTALL),
)
ION: Final = Syntax(
    "Ion",
    re.compile(
        rb"(?>%s|%s|\$ion_1_0(?=[\s{\[/])(?!\s*+\$ion_sym))*+" % (_BLANKS, _COMMENT), re.DOTALL
    ),
    re.compile(rb"(?:\$ion_1_0\s++)?%s\{" % _ANNOTATIONS, re.DOTALL),
    re.compile(rb"%s\[" % _ANNOTATIONS, re.DOTALL),
    re.compile(rb"""(?>[^{}"'/]++|%s|/(?=[^/*]))*+""" % ION_TEXTS, re.DOTALL),
    (b"//", b"/*"),
)


class TextRecords:
    """A buffer of received text, from which lines or records are taken."""

    def __init__(self, syntax: Syntax) -> None:
        self._syntax = syntax
        self._text = b""
        self._at = 0
        self._line = 1
        self._is_last = False
        self._ended_with_return = False
        self._is_in_list = False
        self._skips_line = False
        self._searched = (0, 1)
        """Of an unfinished record: the bytes that were searched for its end, and the open braces there."""

    def add(self, data: bytes, is_last: bool) -> None:
        """Append UTF-8. CRLF and CR become LF, which changes no value in either format."""
        if data:
            is_half = self._ended_with_return and data.startswith(b"\n")
            self._ended_with_return = data.endswith(b"\r")
            data = data[is_half:]
            if b"\r" in data:
                data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
        if self._skips_line:
            end = data.find(b"\n")
            self._skips_line = end < 0
            data = b"" if end < 0 else data[end:]
        self._text = self._text[self._at :] + data + (b"\n" if is_last else b"")
        self._at = 0
        self._is_last = is_last

    def lines(self) -> Iterator[tuple[int, bytes]]:
        """Give whole lines with their numbers. A line counts as taken when the next one is asked for."""
        for line in self._text[self._at : self._text.rfind(b"\n") + 1].split(b"\n")[:-1]:
            if len(line) > RECORD_BYTES_MAX and _is_too_long(line):
                return
            yield self._line, line
            self._searched = (0, 1)
            self._at += len(line) + 1
            self._line += 1

    def awaits_line_end(self) -> bool:
        """Whether all that is left is the beginning of one line, which is not too long so far."""
        rest = len(self._text) - self._at
        return rest <= TEXT_BYTES_MAX and self._text.find(b"\n", self._at) < 0

    def records(self) -> Iterator[tuple[int, bytes | None]]:
        """Take whole records, each with its first line. None stands for a line that is too long and is skipped.

        Raises:
            Unreadable: Something else stands between records, or a record does not end.
        """
        text, syntax = self._text, self._syntax
        while True:
            self._move_to(_end_of(syntax.between, text, self._at))
            if self._at == len(text):
                if self._is_last and self._is_in_list:
                    raise self._unreadable("The file ends inside its list, so it was cut off.")
                return
            opening = syntax.opening.match(text, self._at)
            if opening is None:
                if self._pass_list_mark():
                    continue
                self._refuse_unless_unfinished()
                return
            line, start, end = self._line, self._at, self._record_end(opening.end())
            if end:
                self._move_to(end)
                record = text[start:end]
                yield line, None if _is_too_long(record) else record
            elif len(text) - start > TEXT_BYTES_MAX:
                self._skip_line()
                yield line, None
            elif self._is_last:
                raise self._unreadable(
                    "The record does not end: a brace or quote is missing, or the file was cut off."
                )
            else:
                return

    def _record_end(self, at: int) -> int:
        """Where the record ends whose first brace is before `at`; 0 if it does not end in the text."""
        text, inside = self._text, self._syntax.inside
        searched, depth = self._searched
        at = max(at, self._at + searched)
        while depth:
            at = _end_of(inside, text, at)
            if at == len(text) or text[at] not in (_OPEN_BRACE, _CLOSE_BRACE):
                return 0
            depth += 1 if text[at] == _OPEN_BRACE else -1
            at += 1
            if text[at - 1] == _CLOSE_BRACE:  # an open one may yet turn out to begin a blob of Ion
                self._searched = (at - self._at, depth)
        self._searched = (0, 1)
        return at

    def _pass_list_mark(self) -> bool:
        if not self._is_in_list:
            opening = self._syntax.list_opening.match(self._text, self._at)
            if opening is not None:
                self._is_in_list = True
                self._move_to(opening.end())
            return self._is_in_list
        mark = self._text[self._at]
        if mark not in (_COMMA, _CLOSE_LIST):
            return False
        self._is_in_list = mark != _CLOSE_LIST
        self._at += 1
        return True

    def _refuse_unless_unfinished(self) -> None:
        rest = len(self._text) - self._at
        is_comment = self._text.startswith(self._syntax.comments, self._at)
        if not self._is_last and rest <= (RECORD_BYTES_MAX if is_comment else OPENING_BYTES_MAX):
            return
        found = self._text[self._at : self._at + 30].partition(b"\n")[0].decode(errors="replace")
        cause = "Check InputFormat, and that the prefix takes no other files."
        if found.startswith("$ion_1_0") and self._syntax is JSON:
            cause = "This is Ion: give InputFormat ION."
        raise self._unreadable(
            f"A record of {self._syntax.name} begins with a brace, not with {shown(found)}. {cause}"
        )

    def _skip_line(self) -> None:
        end = self._text.find(b"\n", self._at)
        if self._is_in_list or 0 <= end < self._at + TEXT_BYTES_MAX:
            raise self._unreadable(
                f"The record does not end within {TEXT_BYTES_MAX} bytes: a brace or quote is missing, "
                "or its item is far too large."
            )
        self._skips_line = end < 0
        self._searched = (0, 1)
        self._at = len(self._text) if end < 0 else end

    def _move_to(self, at: int) -> None:
        self._line += self._text.count(b"\n", self._at, at)
        self._at = at

    def _unreadable(self, cause: str) -> Unreadable:
        return Unreadable(f"{UNEXPECTED_TOKEN} {cause}", self._line)


def _is_too_long(record: bytes) -> bool:
    size = len(record)
    return size > RECORD_BYTES_MAX and (
        size > TEXT_BYTES_MAX or size - record.count(b"0") > RECORD_BYTES_MAX
    )


def _end_of(pattern: re.Pattern[bytes], text: bytes, at: int) -> int:
    match = pattern.match(text, at)
    assert match is not None, "the pattern matches an empty text too"
    return match.end()
