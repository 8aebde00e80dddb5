"""A storage node's data directory: the disk's identity, its known peers, and the lock that admits one process.

lock         held (flock) while a process runs on the directory
node.json    identity of this disk, the cluster it belongs to, and that cluster's version
peers.json   other nodes as last known
keys         the disk's keys, once it encrypts (`encryption.key_file`)
start.json   where the node last listened, and how often it has started
watermarks.json   how far the peers' logs have been seen to reach, and the history of this one
time.json    the cluster's time as last seen and as last trusted
engine/      LevelDB, and the blob files in engine/blobs/
log/         raft log segments
snapshots/   empty or missing, once the directory is migrated (`migrations`)
damaged      why the directory must not be used any more; it is set aside once the cluster can do without it
reason       the same, in a directory that was set aside; a start ignores it
failed       the error of the disk that ended the last process; the next start reads the files in question again
crash        stacks of a process that crashed in native code; else empty (`crashes`)

What a newer release has written is neither damaged nor ours to change: the node does not start on it. `node.json`
is checked before all else. It gets the cluster version, and the name of the first release that knows it, before
anything is written here that older releases cannot read.
"""

import contextlib
import logging
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from zlib_ng.zlib_ng import crc32

from catalog.cluster_version import NEWEST
from proto.wire.disk_messages import LogHistory, Watermark
from raft.files import refuse_newer_segments, segment_files
from raft.group import NewerRelease
from runtime import durable, system
from runtime.clocks.long_gaps import SEEN_TIME_VERSION, SeenTime

log = logging.getLogger(__name__)

PLAIN_VERSION = 4
"""Identity version of a disk that has no keys."""
ENCRYPTED_VERSION = 5
"""Identity version of a disk that has the file `keys`, and may hold encrypted data, with the same fields."""
ASIDE_MAX = 8
"""Maximum damaged directories kept beside a node's. Beyond it, an operator must find the cause."""
DAMAGE_NOTE = "damaged"
REASON_NOTE = "reason"
FAILURE_NOTE = "failed"
KEYS = "keys"
WATERMARKS = "watermarks.json"
WATERMARKS_VERSION = 1
SEEN_TIME = "time.json"

_Checksummed = TypeVar("_Checksummed", "Watermarks", SeenTime)


class DirectoryInUse(Exception):
    """Another process runs on the data directory."""


class ForeignDirectory(Exception):
    """The data directory belongs to another node, or to another zone."""


class DamagedDirectory(Exception):
    """The data directory's own metadata is damaged."""


class Identity(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The identity of a disk.

    Attributes:
        version: The version of the data format.
        node_id: The disk's id, which is never reused.
        name: The node's name.
        az: The node's availability zone. Empty in a copy that has not started since it got a new identity.
        cluster_id: Empty while no cluster is known.
        replaces_damaged: Whether damaged data of this node was set aside before: somewhere there is, or was, a
            cluster that it belongs to.
        cluster_version: The one that the node has adopted. Unset on a new disk, and on one of 1.0.0rc2 or an
            older release. Those refuse a directory that has this member.
        needs_release: The first release that knows `cluster_version`, which an older one names when it refuses.
    """

    version: int = PLAIN_VERSION
    node_id: str
    name: str
    az: str
    cluster_id: str = ""
    replaces_damaged: bool = False
    cluster_version: int | msgspec.UnsetType = msgspec.UNSET
    needs_release: str | msgspec.UnsetType = msgspec.UNSET


class Peer(msgspec.Struct, frozen=True):
    """Another storage node, as it last described itself; `grpc` may be unknown."""

    node_id: str
    name: str
    az: str
    address: str
    grpc: str = ""


class LastStart(msgspec.Struct, frozen=True):
    """The node's last start, which distinguishes a disk from its copy (`joining.twins`).

    Attributes:
        number: Counts the starts on this disk, from 1.
        address: The node's link address at that start.
        initial: The addresses that its command line gave, by name.
    """

    number: int
    address: str
    initial: dict[str, str]


class Watermarks(msgspec.Struct, frozen=True, kw_only=True):
    """What shows that a disk went back in time (`joining.rollbacks`).

    Attributes:
        version: The version of this format. A file of another version counts as missing.
        cluster_id: The cluster in which all this was seen.
        history: The history of this disk's log.
        is_suspended: Whether this disk is known to have gone back.
        seen: The watermark of each peer, by node id.
    """

    version: int = WATERMARKS_VERSION
    cluster_id: str
    history: LogHistory
    is_suspended: bool
    seen: dict[str, Watermark]


class DataDirectory:
    """The directory, locked for this process until `close`."""

    def __init__(self, path: Path) -> None:
        """Create the directory if need be, and lock it.

        Raises:
            DirectoryInUse: Another process holds the lock.
        """
        self.path = path
        self.engine = path / "engine"
        self.log = path / "log"
        self.snapshots = path / "snapshots"
        durable.make_folder(path)
        self._lock = os.open(path / "lock", os.O_RDWR | os.O_CREAT, 0o644)
        try:
            if not system.try_lock(self._lock):
                raise DirectoryInUse(f"{path} is in use by another storage node process")
        except (DirectoryInUse, OSError):
            os.close(self._lock)
            raise

    def close(self) -> None:
        """Unlock the directory."""
        os.close(self._lock)

    def refuse_newer(self) -> None:
        """Check for data of a newer release before anything is opened, since opening may change files.

        Raises:
            NewerRelease: There is such data. Nothing was changed.
        """
        with contextlib.suppress(FileNotFoundError, DamagedDirectory):  # (`load_identity` says so)
            _decode_identity(self.path / "node.json")
        with contextlib.suppress(OSError, msgspec.MsgspecError, UnicodeDecodeError):
            peers = msgspec.json.decode((self.path / "peers.json").read_bytes())
            if isinstance(peers, dict) and "version" in peers:
                raise NewerRelease(f"peers.json has version {peers['version']}")
        refuse_newer_segments(self.log)

    def load_identity(self, name: str, az: str, random_suffix: str) -> Identity:
        """Return the identity of this disk; an empty directory gets a fresh one, durably stored.

        Raises:
            ForeignDirectory: The disk is another node's, or has joined its cluster in another zone.
            NewerRelease: The disk was last used by a newer release.
            DamagedDirectory: The stored identity is damaged.
        """
        path = self.path / "node.json"
        if not system.exists(path):
            if system.exists(self.log) or system.exists(self.engine):
                raise DamagedDirectory(f"{path} is missing")
            identity = Identity(
                node_id=f"{name}.{random_suffix}",
                name=name,
                az=az,
                replaces_damaged=next(_set_aside(self.path), None) is not None,
            )
            self.store_identity(identity)
            return identity
        identity = _decode_identity(path)
        if identity.name != name:
            raise ForeignDirectory(f"{path} is the disk of {identity.name}, not of {name}")
        if identity.cluster_id and identity.az not in ("", az):
            # Replicas were placed by the stored zone. Under a wrong one, admins would move two votes into one zone.
            raise ForeignDirectory(
                f"{path} is a disk of the zone {identity.az}, not of {az}. Start the node with"
                f" --az {identity.az}, or decommission it and start one with an empty directory in {az}"
            )
        if identity.az != az:
            identity = msgspec.structs.replace(identity, az=az)
            self.store_identity(identity)
        return identity

    def identity(self) -> Identity:
        """The identity as it is stored.

        Raises:
            OSError, NewerRelease, DamagedDirectory: It cannot be read.
        """
        return _decode_identity(self.path / "node.json")

    def store_identity(self, identity: Identity) -> None:
        """Store the identity durably."""
        self._store_checksummed("node.json", identity)

    def load_peers(self) -> list[Peer]:
        """Return the stored peers; none if the file is missing or damaged (they introduce themselves anew)."""
        try:
            return msgspec.json.decode((self.path / "peers.json").read_bytes(), type=list[Peer])
        except (FileNotFoundError, msgspec.MsgspecError, UnicodeDecodeError):
            return []

    def store_peers(self, peers: Iterable[Peer]) -> None:
        """Store the peers durably."""
        self._store("peers.json", msgspec.json.encode(list(peers)))

    def load_keys(self) -> bytes | None:
        """Return the content of the key file, if there is one."""
        return _keys_in(self.path)

    def store_keys(self, content: bytes) -> None:
        """Store the key file durably."""
        self._store(KEYS, content)

    def keys_set_aside(self) -> list[tuple[Path, bytes | None]]:
        """Return this node's damaged directories, each with the content of its key file, if it has one."""
        return [(path, _keys_in(path)) for path in sorted(_set_aside(self.path))]

    def load_start(self) -> LastStart | None:
        """The last start that was noted; None if the file is missing or damaged."""
        try:
            return msgspec.json.decode((self.path / "start.json").read_bytes(), type=LastStart)
        except (FileNotFoundError, msgspec.MsgspecError, UnicodeDecodeError):
            return None

    def store_start(self, start: LastStart) -> None:
        """Store the record of a start durably."""
        self._store("start.json", msgspec.json.encode(start))

    def load_watermarks(self) -> Watermarks | None:
        """Return the stored watermarks; None if the file is missing or damaged."""
        return self._load_checksummed(WATERMARKS, Watermarks, WATERMARKS_VERSION)

    def store_watermarks(self, watermarks: Watermarks) -> None:
        """Store the watermarks durably."""
        self._store_checksummed(WATERMARKS, watermarks)

    def load_seen_time(self) -> SeenTime | None:
        """Return what the node has seen of the cluster's time; None if the file is missing or damaged."""
        return self._load_checksummed(SEEN_TIME, SeenTime, SEEN_TIME_VERSION)

    def store_seen_time(self, seen: SeenTime) -> None:
        """Store it durably."""
        self._store_checksummed(SEEN_TIME, seen)

    def _load_checksummed(
        self, name: str, kind: type[_Checksummed], version: int
    ) -> _Checksummed | None:
        try:
            fields = msgspec.json.decode((self.path / name).read_bytes(), type=dict[str, Any])
            found = msgspec.convert(fields, kind)
        except (FileNotFoundError, msgspec.MsgspecError, UnicodeDecodeError):
            return None
        is_sound = found.version == version and fields.get("crc32") == _checksum(found)
        return found if is_sound else None

    def _store_checksummed(self, name: str, content: msgspec.Struct) -> None:
        checksummed = {**msgspec.to_builtins(content), "crc32": _checksum(content)}
        self._store(name, msgspec.json.encode(checksummed))

    def _store(self, name: str, data: bytes) -> None:
        durable.write_file(self.path / name, data, draft=f"{name}.new")


def _keys_in(path: Path) -> bytes | None:
    try:
        return (path / KEYS).read_bytes()
    except (FileNotFoundError, NotADirectoryError):
        return None


def _checksum(content: msgspec.Struct) -> int:
    return crc32(msgspec.json.encode(content))


def _decode_identity(path: Path) -> Identity:
    try:
        fields = msgspec.json.decode(path.read_bytes(), type=dict[str, Any])
        # First: a later version may have anything beside it.
        version = fields.get("version")
        if isinstance(version, int) and version > ENCRYPTED_VERSION:
            raise NewerRelease(f"node.json has version {version}")
        checksum = fields.pop("crc32", None)
        known = {name: fields[name] for name in Identity.__struct_fields__ if name in fields}
        identity = msgspec.convert(known, Identity)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise DamagedDirectory(f"{path}: {error}") from error
    added = sorted(fields.keys() - known.keys())
    sums = (_checksum(identity), crc32(msgspec.json.encode(fields)))
    if added and known == msgspec.to_builtins(identity) and checksum in sums:
        raise NewerRelease(f"node.json has a member {added[0]!r}")
    if added or checksum != sums[0]:
        raise DamagedDirectory(f"{path}: the checksum is wrong")
    if (identity.cluster_version or 0) > NEWEST:
        raise NewerRelease(f"node.json has cluster version {identity.cluster_version}")
    return identity


def needed_release(path: Path) -> str:
    """Return the oldest release that can read a data directory, if that is recorded there; else empty."""
    name: object = ""
    with contextlib.suppress(OSError, msgspec.MsgspecError, UnicodeDecodeError):
        fields = msgspec.json.decode((path / "node.json").read_bytes())
        name = fields.get("needs_release", "") if isinstance(fields, dict) else ""
    return name if isinstance(name, str) and name.isprintable() and len(name) <= 40 else ""


def note_damage(path: Path, reason: str) -> None:
    """Mark the directory as damaged, so that the next start sets it aside."""
    with (path / DAMAGE_NOTE).open("w", encoding="utf-8") as file:
        file.write(reason)
        file.flush()
        system.sync_file(file.fileno())
    system.sync_directory(path)


def noted_damage(path: Path) -> str | None:
    """Why the directory must not be used, None if it may."""
    try:
        return (path / DAMAGE_NOTE).read_text("utf-8", "replace") or "noted without a reason"
    except FileNotFoundError:
        return None


def note_failure(path: Path, reason: str) -> None:
    """Record an error of the disk for `reread`. It need not be durable: an error that lasts is met again."""
    # An earlier error may name a file that has not been read again yet.
    with contextlib.suppress(FileExistsError), (path / FAILURE_NOTE).open("xb") as file:
        file.write(reason.encode(errors="replace"))


def reread(directory: DataDirectory) -> None:
    """After a noted error, read from the disk the file that it names, and all files that a start needs.

    An error does not tell whether it lasts, and LevelDB's not even whether it was that of a read. This tells both.

    Raises:
        OSError: A file cannot be read. The note stays.
    """
    note, engine = directory.path / FAILURE_NOTE, directory.engine
    if not note.exists():
        return
    named = re.findall(r"\d+\.(?:ldb|blob)", note.read_text("utf-8", "replace"))
    files = [
        *(folder / name for name in named for folder in (engine, engine / "blobs")),
        *system.list_files(directory.path, ".json"),
        directory.path / KEYS,
        *segment_files(directory.log),
        *system.list_files(engine, ".log"),
        *system.list_files(engine, ""),  # CURRENT and the manifest
    ]
    for path in filter(Path.is_file, files):
        try:
            with path.open("rb", buffering=0) as file:
                system.drop_cached_pages(file.fileno())
                while file.read(1 << 20):
                    pass
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(path)) from None
    note.unlink()


def set_aside(path: Path, reason: str) -> Path:
    """Put a damaged directory out of the way; returns where it is. What starts at `path` then is a new disk.

    It becomes `<path>.damaged-<n>`, or, if it cannot be renamed (the root of a volume), everything in it moves to
    `<path>/damaged-<n>`. Nothing is deleted. The note gets another name, so that the directory can be put back.

    Raises:
        OSError: It cannot be moved, or there are `ASIDE_MAX` of them already.
    """
    for number in range(1, ASIDE_MAX + 1):
        beside, within = path.with_name(f"{path.name}.damaged-{number}"), path / f"damaged-{number}"
        # A folder within that has no note is that of an interrupted move.
        if not any(each.exists() for each in (beside, within / REASON_NOTE, within / DAMAGE_NOTE)):
            break
    else:
        raise OSError(f"{path}: {ASIDE_MAX} damaged directories are kept already")
    if noted_damage(path) is None:
        note_damage(path, reason)
    (path / REASON_NOTE).unlink(missing_ok=True)  # of an earlier time
    try:
        durable.rename(path, beside)
        target = beside
        durable.rename(beside / DAMAGE_NOTE, beside / REASON_NOTE)
    except OSError:
        if not system.exists(path):
            raise
        durable.make_folder(within)
        for entry in sorted(path.iterdir()):
            # Move the note last, so that an interrupted move is resumed. Each start makes some entries anew.
            if not entry.name.startswith("damaged") and not (within / entry.name).exists():
                durable.rename(entry, within / entry.name)
        durable.rename(path / DAMAGE_NOTE, within / REASON_NOTE)
        target = within
    log.critical(
        "data directory is damaged and set aside; this node starts as a new disk",
        extra={"aside": str(target), "reason": reason},
    )
    return target


def _set_aside(path: Path) -> Iterator[Path]:
    # By their names: a node may have no right to list the folder that its directory lies in.
    beside = (path.with_name(f"{path.name}.damaged-{n}") for n in range(1, ASIDE_MAX + 1))
    yield from filter(system.exists, beside if path.name else ())
    yield from system.list_matching(path, "damaged-*")
