"""Records a crash in native code in the data directory, and checks the engine's files at the next start.

A kill, an exception or a power cut leaves no record, so the start after those is not delayed.
"""

import faulthandler
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from storagenode.data_directory import DataDirectory
from storagenode.engines.engine import EngineDamage
from storagenode.engines.leveldb.probe import failed_assertion

log = logging.getLogger(__name__)

CRASH_FILE: Final = "crash"
REPORT_BYTES_MAX: Final = 16 << 10
"""Maximum bytes of a crash record that are logged."""


@contextmanager
def watching_for_crashes(directory: DataDirectory) -> Iterator[None]:
    """Deal with the record of an earlier crash, then record one that happens within the block.

    Raises:
        EngineDamage: LevelDB aborts on the engine's files. The record stays, so the next start finds the same.
    """
    with (directory.path / CRASH_FILE).open("a+b", buffering=0) as record:
        record.seek(0)
        if report := record.read(REPORT_BYTES_MAX):
            log.warning(
                "the earlier process crashed; checking the engine's files",
                extra={"stacks": report.decode(errors="replace")},
            )
            if assertion := failed_assertion(directory.engine):
                raise EngineDamage(f"LevelDB aborts on {directory.engine}: {assertion}")
            record.truncate(0)
        faulthandler.enable(record)
        try:
            yield
        finally:
            faulthandler.enable()
