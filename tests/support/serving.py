"""The check with which tests end: no replica has left service, no node has failed a request, no loop has synced.

It reads what storage nodes log, so it costs one system call for each server, and it also sees a replica that has
returned since. `LocalCluster` and `running_local` have their logs watched, and so has the process that imports this
module. tests/conftest.py calls `check` after each test. A program that runs without pytest calls it by itself.
"""

import logging
import os
import re
import threading
from collections.abc import Hashable
from dataclasses import dataclass
from typing import IO

ALARMS = (
    "replica out of service",
    "request handler failed",
    "a replica failed",
    "background work failed",
)
"""How the messages begin that no request may cause."""
SYNC_ALARM = "a sync on the serving loop"
"""What any process logs if it breaks the rule of `runtime.system.set_serving`."""
SHOWN_BYTES = 3000
"""How much of a log is shown from an alarm on: enough for a traceback."""

# In either format of the log. Other processes quote these words as the reason of a refusal.
_ALARM = re.compile(
    rf'storagenode[\w.]*(?:: |", "message": ")(?:{"|".join(ALARMS)})|{SYNC_ALARM}'.encode()
)


@dataclass
class _Log:
    descriptor: int
    read_bytes: int

    def new_alarms(self) -> list[str]:
        size = os.fstat(self.descriptor).st_size
        if size <= self.read_bytes:
            return []
        text = os.pread(self.descriptor, size - self.read_bytes, self.read_bytes)
        whole_lines = text.rfind(b"\n") + 1
        self.read_bytes += whole_lines
        starts = [found.start() for found in _ALARM.finditer(text, 0, whole_lines)]
        return [text[at : at + SHOWN_BYTES].decode(errors="replace") for at in starts]


class _OwnLog(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if str(record.msg).startswith(ALARMS):
            _alarms.append(f"{self.format(record)} {getattr(record, 'reason', '')}")
        if not logging.getLogger().handlers:
            logging.lastResort.handle(record)  # as without this handler


_logs: dict[Hashable, _Log] = {}
_alarms: list[str] = []
_lock = threading.Lock()  # some tests start their servers in threads
_own_log = _OwnLog(logging.WARNING)


def watch(server: Hashable, log: IO) -> None:
    """Watch what a server appends to a readable file from now on, until `release`. The caller may close it."""
    release(server)
    with _lock:
        _logs[server] = _Log(os.dup(log.fileno()), os.fstat(log.fileno()).st_size)


def release(server: Hashable) -> None:
    """Stop watching a server that has ended. The next `check` still reports what it has logged."""
    with _lock:
        if (log := _logs.pop(server, None)) is not None:
            _alarms.extend(log.new_alarms())
            os.close(log.descriptor)


def take_alarms() -> list[str]:
    """Return the alarms since the last call. A test that does damage on purpose takes its own with this."""
    logging.getLogger("storagenode").addHandler(
        _own_log
    )  # again, since simulators replace handlers
    with _lock:
        found = _alarms + [alarm for log in _logs.values() for alarm in log.new_alarms()]
        _alarms.clear()
    return found


def check() -> None:
    """Fail if a replica has left service or failed a request since the last call, on any watched server."""
    alarms = take_alarms()
    assert not alarms, f"storage nodes have logged {len(alarms)} failures. The first: {alarms[0]}"


logging.getLogger("storagenode").addHandler(_own_log)
