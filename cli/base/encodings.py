"""Lets commands print any key, whatever the locale. In the C locale, Python itself uses UTF-8."""

import codecs
import io
import json
import sys
from typing import Final

_ESCAPE: Final = "quorate-escape"


def escape_output() -> None:
    """Print JSON's escapes for characters that the output's encoding lacks, so that keys and JSON stay exact."""
    codecs.register_error(_ESCAPE, _escaped)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and stream.encoding != "utf-8":
            stream.reconfigure(errors=_ESCAPE)


def refuse_escapes(stream: object) -> None:
    """Let a stream raise `UnicodeEncodeError` again, for a format such as CSV whose readers know no escapes."""
    if isinstance(stream, io.TextIOWrapper) and stream.errors == _ESCAPE:
        stream.reconfigure(errors="strict")


def _escaped(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeEncodeError), "only output has this handler"
    return json.dumps(error.object[error.start : error.end])[1:-1], error.end
