"""Opens LevelDB, after mending what a crash has left in its own log and its manifest.

The store then holds a prefix of the batches that were written. A power cut may empty a log wholly and keep the next
one. That can be told only from a writer that never ends an empty log, as `LevelEngine` does not. Releases up to
1.0.0rc2 do, and their next log may hold synced writes. So the file `FILLED` names the manifest under which the rule
holds. LevelDB begins a new manifest at each start, also at that of an older release.
"""

import logging
from pathlib import Path
from typing import Any

from runtime import durable, system
from runtime.process.leveldb_binding import plyvel
from storagenode.engines.engine import EngineDamage, EngineFailure
from storagenode.engines.leveldb import creation, erasure, log_files, unmapped
from storagenode.engines.leveldb.cursors import failure

log = logging.getLogger(__name__)

_SCRATCH = "unmapped"  # a directory that LevelDB takes no notice of
_FILLED = "FILLED"


def open_database(directory: Path, **options: object) -> Any:
    """Return plyvel's database with these options, created if need be. Raises as `LevelEngine` does."""
    plyvel()  # raises before anything is written
    context = f"cannot open the engine in {directory}: "
    durable.make_folder(directory)
    try:
        unmapped.prevent_mapping(directory / _SCRATCH)
        creation.create_if_missing(directory)
    except (plyvel().Error, unmapped.StillMapped) as error:
        raise EngineFailure(f"{context}{error}") from error
    try:
        erasure.finish_erasure(directory)
        first_log = log_files.first_log(directory)
        is_filled = _has_filled_logs(directory)
        if cut := log_files.cut_to_prefix(directory, first_log, ends_no_empty_log=is_filled):
            log.warning("the engine's own log breaks off and is cut there", extra={"files": cut})
        try:
            return _open_as_it_is(directory, options)
        except plyvel().CorruptionError as error:
            # LevelDB's own log is not synced, so after a crash of the machine its tail may be anything; so may a
            # record of the manifest that was being written. What they held since the last `make_durable` is applied
            # again from the node's log: without the damaged part the store is as it once was.
            cut = log_files.cut_manifest(directory) + log_files.cut_damage(directory, first_log)
            if not cut:
                raise
            # Probe: LevelDB's log is cut at a torn record.
            extra = {"files": cut, "reason": str(error)}
            log.warning("the engine's own log was damaged and is cut there", extra=extra)
        log_files.first_log(directory)
        return _open_as_it_is(directory, options)
    except log_files.OldManifest as error:
        raise EngineDamage(f"{context}{error}") from error
    except plyvel().Error as error:
        raise failure(error, context) from error


def _has_filled_logs(directory: Path) -> bool:
    try:
        return (directory / _FILLED).read_bytes() == (directory / "CURRENT").read_bytes()
    except FileNotFoundError:
        return False


def _open_as_it_is(directory: Path, options: dict[str, object]) -> Any:
    database = plyvel().DB(str(directory), paranoid_checks=True, **options)
    try:
        system.sync_directory(directory)  # LevelDB has replaced `CURRENT`, and does not sync that
        current = (directory / "CURRENT").read_bytes()
        durable.write_file(directory / _FILLED, current, draft=f"{_FILLED}.new")
    except OSError:
        database.close()
        raise
    return database
