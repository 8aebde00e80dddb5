"""Routes a local cluster's progress lines and logs to the terminal, a pipe or a file.

| `quorate up` | a person's terminal | elsewhere |
| --- | --- | --- |
| on a terminal | a line for each step, and warnings | the logs: `quorate.log` in the data directory |
| with `--verbose` or `--log-format text` | the steps and the logs | |
| into a pipe or file, or with `--log-format json` | | the logs, and a line when the cluster is ready |
"""

import asyncio
from contextlib import suppress
from typing import TextIO

from cli.up.console import Console, shown_path
from cli.up.local_cluster import UpOptions
from cli.up.log_output import LOG_FILE, LineWriter, LogFile, Prefixer
from cli.up.process_log import ProcessLog
from runtime.bulkheads.log_queue import LogQueue
from runtime.process.logging_setup import configure_logging, flush_logs, wants_colour

SUPERVISOR = "supervisor"


def logs_go_to_file(log_format: str, is_verbose: bool, stderr: TextIO) -> bool:
    """Whether somebody sits at a terminal who did not ask for the logs."""
    return stderr.isatty() and log_format == "auto" and not is_verbose


class Outputs:
    """The outputs of one cluster, from before its processes start until they are gone.

    Attributes:
        console: For people.
        has_coloured_logs: Whether processes are to colour theirs.
        hint: What else to know once the cluster is ready.
        where_logs_are: The end of a sentence that says why the cluster did not start.
    """

    def __init__(self, options: UpOptions, stdout: TextIO, stderr: TextIO) -> None:
        """Open the outputs; this process's own logs go there from now on.

        Raises:
            OSError: The log's file cannot be opened.
        """
        is_terminal, is_json = stderr.isatty(), options.log_format == "json"
        in_file = logs_go_to_file(options.log_format, options.is_verbose, stderr)
        coloured = not is_json and wants_colour(is_terminal)
        self.has_coloured_logs = coloured and not in_file
        self._terminal = LogQueue(stderr)
        self._file = LogFile(options.data_dir) if in_file else None
        self._logs = self._terminal if self._file is None else LogQueue(self._file)
        width = max(len(name) for name, _ in options.node_names)
        self._prefixer = None if is_json else Prefixer(width, coloured=self.has_coloured_logs)
        self.console = Console(
            stdout,
            self._terminal if is_terminal and not is_json else None,
            lambda: asyncio.get_running_loop().time(),
            region=options.region if options.is_one_region else "",
            coloured=not is_json and wants_colour(stdout.isatty()),
            shows_warnings=in_file,
        )
        if in_file:
            own = "" if self._prefixer is None else self._prefixer.prefix(SUPERVISOR)
            configure_logging(SUPERVISOR, "text", LineWriter(own, self._logs))
        log_file = shown_path(options.data_dir / LOG_FILE)
        self.hint = f"Ctrl-C stops it; its log is {log_file}" if in_file else "Ctrl-C stops it"
        self.where_logs_are = f"; its log is {log_file}" if in_file else "; see its log above"

    def log_of(self, name: str) -> ProcessLog:
        """Return the log that takes the lines of a process."""
        prefix = "" if self._prefixer is None else self._prefixer.prefix(name)
        return ProcessLog(name, prefix, self._logs, self.console.handle)

    def close(self) -> None:
        """Write what is left."""
        flush_logs()
        if self._file is not None:
            self._logs.close()
            with suppress(OSError):  # the disk is full
                self._file.close()
        self._terminal.close()
