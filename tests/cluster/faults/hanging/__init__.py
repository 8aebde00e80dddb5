"""Lets a folder and a host name hang for the processes that a test starts, as a dead NFS or name server does."""

import os
from collections import Counter
from pathlib import Path

HOST = "localhost"
"""The name that hangs. Local clusters know one another by their addresses."""


class Hanging:
    """The switch for those processes that were started with `environment` (`sitecustomize.py`)."""

    def __init__(self, control: Path, folder: Path) -> None:
        control.mkdir()
        self._control = control
        path = filter(None, (str(Path(__file__).parent), os.environ.get("PYTHONPATH")))
        self.environment = {
            "PYTHONPATH": os.pathsep.join(path),
            "TEST_HANGING_CONTROL": str(control),
            "TEST_HANGING_FOLDER": str(folder),
            "TEST_HANGING_HOST": HOST,
        }

    def begin(self) -> None:
        (self._control / "on").touch()

    def end(self) -> None:
        (self._control / "on").unlink()

    def threads(self, kind: str) -> int:
        """Return the most threads that one process has lost to the `folder`, or to the `name`."""
        pids = Counter(path.name.split()[1] for path in self._control.glob(f"{kind} *"))
        return max(pids.values(), default=0)
