"""Lets commands read and print any key, whatever the locale."""

import codecs
import io
import json
import os
import sys
from typing import Final

_ESCAPE: Final = "quorate-escape"


def leave_ascii_locale() -> None:
    """Start this process anew in Python's UTF-8 mode if its locale is ASCII.

    Arguments, variables and the names of files are decoded by a setting that cannot change after the start.
    """
    if sys.getfilesystemencoding() == "ascii" and "utf8" not in sys._xoptions:
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])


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
