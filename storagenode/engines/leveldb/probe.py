"""Finds out in a child process whether LevelDB aborts on an engine's files.

A LevelDB built with assertions, such as Debian's, aborts on some damage that checksums cannot show: whole blocks in
the wrong place, say. A process aborts for other reasons too, such as a lack of memory or a bug in another library.
So only a failed assertion that can be reproduced on the files counts as damage. A node that crashed for
another reason must keep its data, since one request can crash all three replicas.

The child opens a copy, lets the compactions run that are due, and reads all keys. Tables are linked, not copied.

Simpler rules would not do. LevelDB's version does not say whether it has assertions. Counting unclean starts would
cost good data after kills and power cuts. Probing at every start would delay each restart, and compacting the whole
copy would need as much free space as the engine takes.
"""

import contextlib
import logging
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

from runtime import system
from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb import unmapped
from storagenode.engines.leveldb.engine import LevelEngine

log = logging.getLogger(__name__)

PROBE_S_MAX: Final = 60.0
"""A probe that takes longer is ended, and has found nothing."""

_PACKAGES: Final = Path(__file__).resolve().parents[3]
_SCRATCH: Final = "probe"  # LevelDB takes no notice of such a directory
_LIBRARY_WORKS: Final = "the library works"
# A failed assertion as glibc, musl and macOS word it; the last is LevelDB's own check in builds with assertions.
_ASSERTION: Final = re.compile(
    r".*leveldb::.*Assertion .* failed.*|Assertion failed: .*|overlapping ranges in same level.*"
)


def failed_assertion(directory: Path) -> str | None:
    """The assertion of LevelDB that fails on a closed engine's files; None if the probe saw none fail."""
    if not directory.is_dir():
        return None
    copy = directory / _SCRATCH
    path = os.pathsep.join(filter(None, (str(_PACKAGES), os.environ.get("PYTHONPATH"))))
    try:
        _copy(directory, copy)
        child = subprocess.run(
            [sys.executable, "-P", "-m", __name__, str(copy)],
            env={**os.environ, "PYTHONPATH": path, "LC_MESSAGES": "C", "LANGUAGE": "C"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=PROBE_S_MAX,
            preexec_fn=system.die_with_parent(),
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        log.warning("the engine's files could not be probed", extra={"reason": str(error)})
        return None
    finally:
        shutil.rmtree(copy, ignore_errors=True)
    return assertion_in(child.returncode, child.stdout, child.stderr)


def assertion_in(status: int, output: str, errors: str) -> str | None:
    """The assertion that ended a probe, if it failed on the engine's files and not on sound ones before them."""
    found = _ASSERTION.search(errors)
    is_damage = status == -signal.SIGABRT and _LIBRARY_WORKS in output
    return found[0] if found and is_damage else None


def _copy(directory: Path, copy: Path) -> None:
    shutil.rmtree(copy, ignore_errors=True)
    copy.mkdir()
    for file in directory.iterdir():
        if file.suffix in (".ldb", ".sst"):
            (copy / file.name).symlink_to(file.resolve())
        elif file.suffix == ".log" or file.name.startswith(("CURRENT", "MANIFEST-")):
            shutil.copyfile(file, copy / file.name)  # opening may cut these


def _exercise(copy: Path) -> None:
    """The child's work. The node itself deals with damage that LevelDB reports."""
    # This writes and reads a store of its own, on which a broken library would abort as well.
    unmapped.prevent_mapping(copy / "control")
    sys.stdout.write(f"{_LIBRARY_WORKS}\n")
    sys.stdout.flush()
    with contextlib.suppress(EngineFailure), contextlib.closing(LevelEngine(copy)) as engine:
        engine.finish_compactions()
        for reverse in (False, True):
            # No key begins with 0xFF (`engine` lists the prefixes).
            with contextlib.closing(engine.iterate(b"", b"\xff", reverse=reverse)) as cursor:
                for _ in cursor:
                    pass
        engine.finish_compactions()  # reads make some due


if __name__ == "__main__":
    _exercise(Path(sys.argv[1]))
