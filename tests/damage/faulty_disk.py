"""Makes chosen calls of a real process fail or wait on chosen files, through `LD_PRELOAD`. Needs `cc`."""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

HOLD = 0
"""In place of an `errno`: the call waits until its fault is replaced, and then goes on."""


class Fault(NamedTuple):
    """A call that fails.

    Attributes:
        number: Its `errno`, or `HOLD`.
        call: `create` (an open for writing), `open` (for reading), `list`, `read`, `write` or `sync`.
        pattern: The path, as in a shell, where `*` matches slashes too.
        lasts: Whether it fails every time, or once.
    """

    number: int
    call: str
    pattern: str
    lasts: bool = False


def build(directory: Path) -> Path:
    """Compile the library."""
    library, source = directory / "faulty_disk.so", Path(__file__).with_suffix(".c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    return library


class FaultyDisk:
    """The faults of the processes that are started with `environment`. They outlast a restart."""

    def __init__(self, library: Path, rules: Path) -> None:
        rules.mkdir()
        self.environment = {"LD_PRELOAD": str(library), "FAULTY_RULES": str(rules)}
        self._rules = rules
        self._faults: Sequence[Fault] = ()

    def set(self, *faults: Fault) -> None:
        """Replace all faults."""
        for link in sorted(self._rules.iterdir()):
            if link.suffix != ".held":  # the call removes that when it goes on
                link.unlink()
        self._faults = faults
        arm(*faults, rules=self._rules)

    def held(self) -> frozenset[str]:
        """A name for each call that waits now. It begins with the id of its thread and a dot."""
        return frozenset(link.name for link in self._rules.glob("*.held"))

    def unmet(self) -> list[Fault]:
        """The faults that have failed no call yet."""
        faults = enumerate(self._faults)
        return [each for at, each in faults if not (self._rules / f"{at}.met").is_symlink()]


def arm(*faults: Fault, rules: Path | None = None) -> None:
    """Begin the first faults; without `rules`, those of this very process."""
    for at, (number, call, pattern, lasts) in enumerate(faults):
        link = Path(rules or os.environ["FAULTY_RULES"], str(at))
        link.symlink_to(f"{number} {int(lasts)} {call} {pattern}")
