"""Reads the file of `--partition-keys-from`."""

import json
import re
from pathlib import Path
from typing import Final

from cli.base.failures import CommandFailed
from cli.base.refusals import FAILURE_START
from datamodel.files.spreadsheets import has_apostrophe, is_rounded

_FLAG: Final = "--partition-keys-from"
_RESULT: Final = re.compile(r'^ *\[\s*\{\s*"|\A\s*\[\s*\]\s*\Z', re.MULTILINE)
"""How the output of `quorate sql --json` begins. A file with other lines before it is refused as bad JSON."""
_ALTERED: Final = re.compile(r'".*"|\s.*|.*\s')
"""A key that CSV or an editor may have changed."""


def read_keys(path: Path, kind: str = "S") -> list[str]:
    """Return the keys in the JSON of a query with one column, or else the lines. Raises `CommandFailed`.

    Where keys are of the `kind` S, a line with outer blanks or quotes is refused, since they may belong to the key
    or not. So is a number that a spreadsheet has rounded.
    """
    try:
        content = path.read_bytes()  # `>` in Windows PowerShell writes UTF-16
        text = content.decode(json.detect_encoding(content))
        is_result = _RESULT.search(text)
        keys = _column_of(text) if is_result else re.findall(r"[^\r\n]+", text)
    except (OSError, ValueError, RecursionError) as error:
        raise CommandFailed(f"{_FLAG}: {error}") from None
    if text.startswith(FAILURE_START):
        raise CommandFailed(f"{_FLAG}: {path} is the output of a command that has failed")
    if kind != "S":
        keys = [key for key in map(str.strip, keys) if key]
    if not keys:
        # No keys would mean the whole table.
        raise CommandFailed(f"{_FLAG}: {path} has no keys")
    if not is_result and (reason := next(filter(None, map(_reason, keys)), None)):
        raise CommandFailed(
            f"{_FLAG}: {reason}. Give the keys as"
            ' `quorate sql --json` prints them: [{"key": "a"}, {"key": "b"}]'
        )
    return keys


def _reason(line: str) -> str:
    """Why a line may not be the key that was meant, or ""."""
    if _ALTERED.fullmatch(line) or has_apostrophe(line):
        return f"CSV or an editor may have added the quotes or blanks of {line!r}"
    if is_rounded(line):
        return f"{line!r} looks like a long number that a spreadsheet has rounded"
    return ""


def _column_of(text: str) -> list[str]:
    rows = json.loads(text, parse_float=str, parse_int=str)
    cells = [[*row.values()] if isinstance(row, dict) else [] for row in rows]
    if not all(len(each) == 1 and isinstance(each[0], str) for each in cells):
        raise ValueError("each row must have one column, with a string or a number")
    return [each[0] for each in cells]
