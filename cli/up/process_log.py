"""The log of one process of a local cluster, and why the process ended.

A process reports why it cannot start by its exit code and by its last record of level error or critical, which is a
sentence for the operator. After an exit code in `HOPELESS`, a restart is useless until the operator has acted. This
holds for all kinds of processes, in either log format.
"""

import signal
from collections.abc import Callable
from typing import Final

from runtime.bulkheads.log_queue import LogQueue
from runtime.process.logging_setup import LoggedLine, is_loud, parse_line

EXIT_USAGE: Final = 2
EXIT_CONFIGURATION: Final = 78
"""Exit codes that need an operator: a wrong flag or variable (as in `argparse`), and any other fault of
configuration (EX_CONFIG).
"""
EXIT_IS_COPY: Final = 77
"""Exit code of a storage node that has found that the cluster uses the original of its disk."""
HOPELESS: Final = frozenset({EXIT_USAGE, EXIT_CONFIGURATION, EXIT_IS_COPY})
_ERROR: Final = 40
_OPENING: Final = "cannot start: "


class ProcessLog:
    """Passes on the lines of one process, under its name, and remembers what matters in them.

    Attributes:
        name: The process's name.
    """

    def __init__(
        self,
        name: str,
        prefix: str,
        output: LogQueue,
        on_warning: Callable[[str, LoggedLine], None],
    ) -> None:
        """Create the log.

        Args:
            name: The process's name.
            prefix: In front of each line.
            output: Where lines go.
            on_warning: Called with each record that is a warning or worse, with the process's name.
        """
        self.name = name
        self._prefix = prefix
        self._output = output
        self._on_warning = on_warning
        self._complaint = ""
        self._last = ""

    def begin(self) -> None:
        """Reset the state for a new start of the process."""
        self._complaint = self._last = ""

    def write_line(self, line: str) -> None:
        """Pass on a line of the process, and note what matters in it."""
        self._output.write_line(self._prefix + line)
        if is_loud(line) and (found := parse_line(line)) is not None:
            if found.level >= _ERROR:
                self._complaint = str(found)
            self._on_warning(self.name, found)
        elif line.strip():
            self._last = line.strip()

    def last_words(self) -> str:
        """Why the process ended, in its own words: its last error, else (it never came to log) its last line."""
        words = self._complaint or ("" if parse_line(self._last) else self._last)
        return words.removeprefix(_OPENING)


def describe_exit(code: int) -> str:
    """An exit code of `subprocess` in words."""
    if code >= 0:
        return f"exit code {code}"
    try:
        return f"signal {signal.Signals(-code).name}"
    except ValueError:
        return f"signal {-code}"
