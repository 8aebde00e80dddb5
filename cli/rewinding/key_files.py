"""Reads the files of `--partition-keys-from` and `--keys-from`."""

import base64
import json
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from pathlib import Path
from typing import Final

from cli.base.failures import CommandFailed
from cli.base.refusals import FAILURE_START
from cli.client.keys import key_in, parse_key_value
from datamodel.files.reading import ObjectReader
from datamodel.files.records import Fault, Layout
from datamodel.files.spreadsheets import has_apostrophe, is_rounded
from datamodel.items.items import Item

_FLAG: Final = "--partition-keys-from"
_RESULT: Final = re.compile(r'^ *\[\s*\{\s*"|\A\s*\[\s*\]\s*\Z', re.MULTILINE)
"""How the output of `quorate sql --json` begins. A file with other lines before it is refused as bad JSON."""
_ALTERED: Final = re.compile(r'".*"|\s.*|.*\s')
"""A key that CSV or an editor may have changed."""
_ESCAPE: Final = re.compile(rb"\\x([0-9A-F]{2})")
_ALIGNED: Final = re.compile(r".*\r?\n-+(?:  -+)*\r?\n")
"""How the output of `quorate sql` begins without `--json` or `--csv`. Its blanks cannot be told from a key's."""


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


def read_whole_keys(path: Path, types: Mapping[str, str]) -> list[Item]:
    """Return the normal keys in a query's JSON, or in CSV with a header. Raises `CommandFailed`.

    Each key attribute, whose type is in `types`, has a column of its name. Other columns do not count.
    """
    try:
        content = path.read_bytes()
        text = content.decode(json.detect_encoding(content), "surrogateescape")
        if text.startswith(FAILURE_START):
            raise CommandFailed("it is the output of a command that has failed")
        if _ALIGNED.match(text):
            raise CommandFailed("it is a table for people. Give `quorate sql` the flag --json")
        as_text = {name: "S" if kind == "B" else kind for name, kind in types.items()}
        keys = list(_of_json(text, as_text) if _RESULT.search(text) else _of_csv(content, as_text))
        for name in (name for name, kind in types.items() if kind == "B"):
            _make_binary(keys, name)
    except (OSError, ValueError, ArithmeticError, RecursionError, CommandFailed) as error:
        raise CommandFailed(f"--keys-from {path}: {error}") from None
    if not keys:
        # No keys would mean the whole table.
        raise CommandFailed(f"--keys-from: {path} has no keys")
    return keys


def _of_json(text: str, types: Mapping[str, str]) -> Iterator[Item]:
    for number, row in enumerate(json.loads(text, parse_float=Decimal, parse_int=Decimal), 1):
        if not isinstance(row, dict) or not types.keys() <= row.keys():
            raise CommandFailed(f"row {number} {_lacks(types)}")
        yield key_in(row, types)


def _of_csv(content: bytes, types: Mapping[str, str]) -> Iterator[Item]:
    layout = Layout("CSV", key_names=tuple(types), key_types=types, strips_apostrophes=True)
    for batch in ObjectReader(layout).feed(content, is_last=True):
        for entry in batch:
            if not isinstance(entry, Fault):
                if not types.keys() <= entry.item.keys():
                    raise CommandFailed(f"line {entry.line} {_lacks(types)}")
                yield {name: entry.item[name] for name in types}
            elif "HeaderList" in entry.reason or "InputFormat" in entry.reason:
                # The reader's advice is for ImportTable.
                raise CommandFailed(f"the header {_lacks(types)}")
            else:
                raise CommandFailed(f"line {entry.line}: {entry.reason}")


def _make_binary(keys: list[Item], name: str) -> None:
    """Read a column as `quorate sql` prints a BLOB if it has such an escape, and else as base64."""
    is_blob = any("\\x" in key[name]["S"] for key in keys)
    for key in keys:
        text = key[name]["S"]
        if is_blob:
            data = _ESCAPE.sub(lambda found: bytes([int(found[1], 16)]), text.encode("ascii"))
            text = base64.b64encode(data).decode()
        key[name] = parse_key_value(text, name, "B")


def _lacks(types: Mapping[str, str]) -> str:
    return f"lacks a part of the key. Give CSV, or the output of `quorate sql --json`, with {' and '.join(types)}"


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
