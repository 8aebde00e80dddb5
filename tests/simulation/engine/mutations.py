"""Planted bugs that the simulation of the engine must find."""

from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.absent_keys import AbsentKeys
from storagenode.engines.blobs.collector import Collector
from storagenode.engines.blobs.directory import FileDirectory
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.blobs.views import BlobCursor
from storagenode.engines.blobs.write_buffer import _MergingCursor
from storagenode.engines.hidden.batches import Batch
from storagenode.engines.hidden.conversion import ConvertingStore
from storagenode.engines.hidden.cursors import BucketCursor
from storagenode.engines.hidden.directories import Generation
from storagenode.engines.hidden.store import HiddenStore
from storagenode.engines.leveldb import log_files
from storagenode.engines.leveldb.cursors import LevelReverseCursor
from storagenode.engines.leveldb.engine import LevelEngine, LevelSnapshot
from storagenode.engines.range_cache import CachedRange, RangeCache
from storagenode.engines.read_ahead import ReadAhead
from storagenode.engines.snapshot_bounds import SnapshotBounds
from tests.simulation.engine import play
from tests.simulation.planted import Harm

_WRONG = Harm("wrong-get", "wrong-cursor")
_TORN = Harm("no-prefix", script="leave_unsynced")
_NO_PAGE = Harm("EngineDamage: directory of buckets is missing")

# Each bug: its harm, then the arguments of `patching.rewritten`.
REWRITES = {
    "thinning deletes a key that was written again": (
        _WRONG,
        LevelEngine,
        "_remove_stop_keys",
        "== STOP_VALUE",
        "",
    ),
    "a key is written again as it was before a write": (
        _WRONG,
        LevelEngine,
        "_write_unwritten",
        " if key in unwritten",
        "",
    ),
    "a snapshot shows stop keys": (
        Harm("wrong-get"),
        LevelSnapshot,
        "get",
        "value == STOP_VALUE",
        "False",
    ),
    "the filter lacks the keys from before a load": (
        Harm("wrong-get"),
        AbsentKeys,
        "_look_at_first_keyspace",
        "_add(present,",
        "_add([],",
    ),
    "the filter asks only its last stage": (
        Harm("wrong-get"),
        AbsentKeys,
        "lacks",
        "in stages:",
        "in stages[-1:]:",
    ),
    "a range is cached as an old cursor saw it": (
        Harm("wrong-cursor"),
        RangeCache,
        "enter",
        "journal[length:]",
        "()",
    ),
    "a shortened range keeps its end": (
        Harm("wrong-cursor"),
        CachedRange,
        "shorten",
        "self.end = key",
        "key",
    ),
    "a reverse cursor misses its lowest key": (
        Harm("wrong-cursor"),
        LevelReverseCursor,
        "__next__",
        "key < self",
        "key <= self",
    ),
    "a skip keeps what was prefetched": (
        Harm("wrong-cursor"),
        BlobCursor,
        "skip_to",
        "ahead.clear()",
        "pass",
    ),
    "a write leaves what was read ahead": (
        Harm("wrong-get"),
        ReadAhead,
        "note",
        "records.pop",
        "records.get",
    ),
    "snapshots never expire": (
        Harm("snapshot-unbounded"),
        SnapshotBounds,
        "_poll",
        "snapshot.expire()",
        "pass",
    ),
    "collection takes garbage for live": (_WRONG, Collector, "_read_next", "if begin in live", ""),
    "a bulk write is not encrypted": (
        Harm("plain-text"),
        EncryptingEngine,
        "write_bulk",
        "not cipher.is_used",
        "True",
    ),
    "a buffered write is not encrypted": (
        Harm("plain-text"),
        EncryptingEngine,
        "write_behind",
        "self.cipher.is_used",
        "False",
    ),
    "a key is called absent while it is buffered": (
        Harm("wrong-get"),
        BlobEngine,
        "lacks",
        "key not in buffer.values",
        "True",
    ),
    "a skip passes no buffered keys": (
        Harm("wrong-cursor"),
        _MergingCursor,
        "skip_to",
        "self._at = ",
        "",
    ),
    "a purge leaves LevelDB alone": (
        Harm("not-purged", "readable-key"),
        LevelEngine,
        "_rewrite",
        "is_clean = True",
        "return True",
    ),
    "a synced write is not synced": (
        Harm("lost-write", script="write_with_sync"),
        HiddenStore,
        "write",
        "self.sync_log",
        "",
    ),
    "the log is not synced": (
        Harm("lost-write", script="write_with_sync"),
        LevelEngine,
        "_sync_logs",
        "system.sync_data",
        "",
    ),
    "a checkpoint flushes nothing": (
        Harm("lost-write", script="make_durable"),
        LevelEngine,
        "make_durable",
        "flush, logs = ",
        "return; flush, logs = ",
    ),
    "a blob file is not synced": (
        Harm("EngineDamage: blob file"),
        FileDirectory,
        "append",
        "system.sync_data",
        "",
    ),
    "a log counts behind a gap": (
        _TORN,
        log_files,
        "cut_to_prefix",
        "expected not in (None, sequence)",
        "sequence < (expected or 0)",
    ),
    "a log counts behind an emptied one": (
        _TORN,
        log_files,
        "cut_to_prefix",
        "is None and ends_no_empty_log",
        "is None and False",
    ),
    "a page of a directory is lost": (
        _NO_PAGE,
        Batch,
        "_write_pages",
        "self.mutations.append((place, sealed))",
        "self.mutations.append((place, sealed if number == ROOT else None))",
    ),
    "the root of a directory is lost": (
        _NO_PAGE,
        Batch,
        "_write_pages",
        "self.mutations.append((place, sealed))",
        "self.mutations.append((place, None if number == ROOT else sealed))",
    ),
    "a page of a directory keeps its first content": (
        Harm(*_WRONG.violations, "no-prefix", *_NO_PAGE.violations),
        Batch,
        "_write_pages",
        "self.mutations.append((place, sealed))",
        "self.mutations.append((place, self._state.level.get(place) or sealed))",
    ),
    "the filter of large heads is not stored": (
        Harm("no-prefix"),
        Batch,
        "_write_pages",
        "self.mutations.append(generation.note_large(head))",
        "generation.note_large(head)",
    ),
    "a join loses a bucket's records": (_WRONG, Batch, "_join", ".update(live)", ".update()"),
    "a moved record stays in its old bucket": (
        Harm("wrong-cursor"),
        Batch,
        "_lay_out",
        "shares[new.index(bucket.label)] if stays else {}",
        "shares[new.index(bucket.label)] | bucket.old if stays else {}",
    ),
    "an old snapshot uses a newer page": (
        _WRONG,
        Generation,
        "bucket",
        " and cached[0] <= epoch",
        "",
    ),
    "readers see a batch before its pages": (
        _WRONG,
        HiddenStore,
        "_batch_steps",
        "level=self._shared.snapshot, ",
        "",
    ),
    "a cursor pauses at a key of a later bucket": (
        Harm("wrong-cursor"),
        BucketCursor,
        "_pause",
        "own <= bucket and ",
        "",
    ),
    "a conversion does not store its bound": (
        Harm("no-prefix", script="convert"),
        Batch,
        "finish",
        "self.layout != self._state.layout",
        "self.layout[:2] != self._state.layout[:2]",
    ),
    "a conversion leaves its old files": (
        Harm("readable-key"),
        ConvertingStore,
        "_clean",
        "self._cipher.allows_plain_keys",
        "False",
    ),
    "a batch is written key by key": (
        _TORN,
        LevelEngine,
        "_fill",
        "batch.put, batch.delete",
        "self._db.put, self._db.delete",
    ),
}
MUTATIONS = {name: (play, "PLANTED", name) for name in REWRITES}
HARMS = {name: rewrite[0] for name, rewrite in REWRITES.items()}
