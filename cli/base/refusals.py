"""Makes sure that a command with `--json` prints JSON also when it ends without a result.

Commands say why they fail on standard error, in many places. Watching both streams covers all of them, and never
adds a second document to a command's own.
"""

import json
import sys
from collections.abc import Callable, Iterable
from contextlib import redirect_stderr, redirect_stdout
from typing import Any, Final, TextIO, cast

FAILURE_START: Final = '{"failure": '
"""How the document of a failure begins."""
TAIL_LENGTH_MAX: Final = 10_000
"""So much of the end of a stream is remembered. A longer reason loses its beginning."""


class _Watched:
    """Stands in for a text stream, and remembers whether it was used and what was written last."""

    def __init__(self, stream: TextIO) -> None:
        self.is_used = False
        self.tail = ""
        self._stream = stream

    def write(self, text: str) -> int:
        self.is_used |= bool(text)
        self.tail = (self.tail + text)[-TAIL_LENGTH_MAX:]
        return self._stream.write(text)

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def __getattr__(self, name: str) -> Any:
        self.is_used |= name == "buffer"  # bytes are written past this object
        return getattr(self._stream, name)


def with_json_failure(run: Callable[[], int]) -> int:
    """Run a command, and return its exit code. If it fails without output, print its last message as JSON."""
    out, err = _Watched(sys.stdout), _Watched(sys.stderr)
    with redirect_stdout(cast("TextIO", out)), redirect_stderr(cast("TextIO", err)):
        code = run()
    if code and not out.is_used:
        reason = f"\n{err.tail}".rpartition("\nquorate: ")[2].strip()
        print(json.dumps({"failure": reason or f"exit code {code}"}))
    return code
