"""What a person sees of `quorate up` on a terminal: a line for each step, and warnings that matter.

Programs that read a pipe get the line that says that the cluster is ready, and the logs.
"""

import contextlib
import logging
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TextIO

from runtime.bulkheads.log_queue import LogQueue
from runtime.process.logging_setup import LoggedLine, print_whole

REPEAT_S: Final = 60.0
"""Minimum interval between two displays of the same warning from one process."""
HELD_MAX: Final = 20
"""Maximum number of start-up errors that are shown when the cluster is ready."""
WARNINGS_MAX: Final = 1000
"""Maximum number of distinct warnings remembered to suppress repeats."""

_GREEN: Final = "\x1b[1;32m"
_RESET: Final = "\x1b[0m"


class Console:
    """Prints progress and warnings for the user who started the cluster."""

    def __init__(
        self,
        stdout: TextIO,
        terminal: LogQueue | None,
        now: Callable[[], float],
        *,
        region: str = "",
        coloured: bool = False,
        shows_warnings: bool = False,
    ) -> None:
        """Create the console.

        Args:
            stdout: For the line that programs wait for.
            terminal: For everything else; None if there is none.
            now: Monotonic seconds.
            region: Name of this cluster, if it is one of several that a parent process reports on.
            coloured: Whether to use colours.
            shows_warnings: Whether warnings in the logs are shown: not where the logs themselves are.
        """
        self._stdout = stdout
        self._terminal = terminal
        self._now = now
        self._region = region
        self._title = region or "quorate"
        self._coloured = coloured
        self._shows_warnings = shows_warnings and terminal is not None
        self._shown: dict[tuple[str, str], float] = {}
        self._held: list[str] | None = []
        self._is_stopping = False

    def step(self, text: str, start: str = "") -> None:
        """Print a line about a step that begins or is done."""
        if self._terminal is not None:
            self._terminal.write_line(f"{start}{self._title}: {text}")

    def starting(self, what: str, data_dir: Path) -> None:
        """Announce that the cluster is starting.

        Args:
            what: The processes, in words.
            data_dir: Where it keeps everything.
        """
        if not self._region:
            self.step(f"starting {what}; data is in {shown_path(data_dir)}")

    def still_waiting(self, names: str) -> None:
        """Report a slow start, with the errors so far, which may be its cause: a wrong master key, say."""
        while self._held:
            self.step(self._held.pop(0))
        self.step(f"still waiting for {names}")

    def after_ready(self, text: str) -> None:
        """Print a line after the one of `ready`, which takes another way and would overtake it."""
        assert self._held is not None
        self._held.append(text)

    def ready(self, http: str, grpc: str, hint: str = "") -> None:
        """Announce the ready cluster's endpoints. The hint is shown only on a terminal."""
        self._announce(f"ready - DynamoDB endpoint {http}, gRPC {grpc}")
        if hint:
            self.step(f"the console is at {http}/console/")
        if hint and not self._region:
            self.step(hint)

    def stretch_ready(self, regions: Sequence[str], hint: str = "") -> None:
        """Announce the stretch cluster. Its line differs from that of `ready`, in which programs look for a URL."""
        self._announce(f"the stretch cluster of {', '.join(regions)} serves")
        if hint and not self._region:
            self.step(hint)

    def _announce(self, text: str) -> None:
        line = f"{self._title if self._terminal is not None else 'quorate'}: {text}"
        with contextlib.suppress(OSError):
            print_whole(f"{_GREEN}{line}{_RESET}" if self._coloured else line, self._stdout)
        held, self._held = self._held or [], None
        for each in held:
            self.step(each)

    def stopping(self) -> None:
        """Announce the stop. From now on, processes' warnings about one another's absence are hidden."""
        if not self._is_stopping and not self._region:
            # (Over the ^C that the terminal shows.)
            self.step("stopping", start="\r")
        self._is_stopping = True

    def stopped(self, data_dir: Path) -> None:
        """Announce that all processes have ended."""
        if not self._region:
            self.step(f"stopped; data is in {shown_path(data_dir)}")

    def warn(self, text: str) -> None:
        """Show a warning from the logs, unless it was shown recently."""
        if self._shows_warnings and self._is_new("", text):
            self.step(text)

    def _is_new(self, process: str, message: str) -> bool:
        kind, now = (process, message), self._now()
        if now - self._shown.get(kind, -REPEAT_S) < REPEAT_S:
            return False
        if len(self._shown) >= WARNINGS_MAX:
            self._shown.clear()
        self._shown[kind] = now
        return True

    def handle(self, process: str, line: LoggedLine) -> None:
        """Handle a log line of level warning or above.

        While the cluster starts or stops, only errors count. Those from the start are shown once it is ready: if it
        never is, the reason for that is enough.
        """
        is_serving = self._held is None and not self._is_stopping
        if not self._shows_warnings or line.level < (
            logging.WARNING if is_serving else logging.ERROR
        ):
            return
        if not self._is_new(process, line.message):
            return
        text = f"{process}: {line}"
        if self._held is None:
            self.step(text)
        elif len(self._held) < HELD_MAX:
            self._held.append(text)


def shown_path(path: Path) -> str:
    """The path as somebody in the working directory would type it."""
    here = Path.cwd()
    return os.path.relpath(path, here) if path.is_relative_to(here) else str(path)
