"""The objects of an archive: their keys, what they hold, and the envelope around each. Pure.

    <region>/<cluster id>/                       a cluster's store prefix; no other cluster writes there
        access                                   `AccessCopy`: its identities and policies, as they are now
        backups/<backup id>                      `BackupManifest`
        archives/<digest of the name>-<uuid>     `ListedArchive`: a table with recovery on
        erasures/<digest of the name>/           the records of a table's erasures (`erasure_records.py`)
        erasure-bundles/<digest of the name>/    many of those records in each object (`erasure_bundles.py`)
        idle                                     `IdleWindows`: how far the tables without changes are
        kms/<key id>                             `KmsKey`: a built-in key
        tables/<uuid>/<window>/                  the folder of a window
            sentinel                             written by the admin; a node that cannot see it writes nothing
            changes/<group>/<segment name>       `Segment`: changes of one partition, in the order of its feed
            parts/<base name>/<number>           `Part`: items of a base copy, in the order of keys
            bases/<base name>                    `Base`, written when all its parts are there
            progress/<time>-<time>               `Progress`: how far each partition is; the last one counts
        tables/<uuid>/copy-<digest>/             `parts/` and `bases/` of one backup, without erased items
    erased-pasts/                                what erasures take from the tables of other clusters

    envelope = "QRA" · version u8 · BLAKE2b-128 of the rest · zstd of msgpack

The checksum covers the version too. Later versions keep the first 20 bytes, so an object of a newer release is
known from a damaged one. Fields are only added at the end. Times are hybrid logical microseconds, and keys of
items are keyspace keys of the table that was archived.
"""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Final, NamedTuple, Protocol, Self, TypeAlias, TypeVar, runtime_checkable

import msgspec

from catalog.backups.rows import ArchiveRow, BackupRow, Window
from catalog.json_rows import table_of_text
from datamodel.compression import zstd
from proto.wire.archive_messages import Archived, Watermark

FORMAT_VERSION: Final = 1
UNDO_VERSION: Final = 3
"""The version of a manifest whose plan undoes changes."""
KEYED_VERSION: Final = 4
"""The version of an object that describes a table with a secret. A reader that ignored the secret would restore
the items where no request finds them. A manifest of this version may undo changes too."""
COMPRESSION_LEVEL: Final = 3
SENTINEL_SUFFIX: Final = "-s"
"""Suffix of the name of a window that has a sentinel."""

ERASED_PASTS: Final = "erased-pasts/"

_MAGIC: Final = b"QRA"
ENCRYPTED_HEAD: Final = _MAGIC + b"\x02"
"""Version 2 of the envelope holds one of another version, encrypted (`runtime.encryption.objects`)."""
_HEAD_SIZE: Final = 4
_CHECKSUM_SIZE: Final = 16
ENVELOPE_SIZE: Final = _HEAD_SIZE + _CHECKSUM_SIZE
"""The bytes before the content of an envelope."""

T = TypeVar("T")

Change: TypeAlias = tuple[bytes, bytes | None, int]
"""Key, the body afterwards (None: deleted), and the time from which that counts."""


class Damaged(Exception):
    """An object is corrupt: its content differs from what was written."""


class NewerArchive(Damaged):
    """An object is intact, but only a newer release can read it."""


@runtime_checkable
class DescribesTables(Protocol):
    """An object with descriptions of tables, and so with their secrets."""

    def table_texts(self) -> Iterable[str]:
        """Return each `json_rows.table_text` in it."""


class ArchivedItem(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """An item that belongs to no table yet.

    Attributes:
        key: Its keyspace key without the first `KEYSPACE_SIZE` bytes, which name the table.
        body: Normalised JSON.
        size: Bytes by DynamoDB's rule.
    """

    key: bytes
    body: bytes
    size: int


class _Stored(msgspec.Struct, array_like=True, gc=False, frozen=True):
    pass


class Segment(_Stored, frozen=True):
    """The changes of a partition at the positions that follow `after`, without a gap.

    `group` is that partition, or 0 if the segment does not say. The parts of a transaction have one
    time, so segments of two partitions can agree in all that their names say.

    `undo` has the body before a change (None: there was no item), by the change's place in `changes`. Only changes
    from before the end of the partition's first base copy are in it.

    `foreign` has the changes that came from other regions, by their places: a time no earlier than the version's
    stamp, and the region that wrote it, or an empty name. Each of `watermarks` held before the change at its place.
    Releases up to 1.0.0rc1 wrote neither, which proves nothing about other regions (`dating.py`).
    """

    after: int
    changes: list[Change]
    group: int = 0
    undo: dict[int, bytes | None] = {}
    foreign: dict[int, tuple[int, str]] = {}
    watermarks: list[tuple[int, Watermark]] = []


class Part(_Stored, frozen=True):
    """One object of a base copy: the key, body and size of each of its items."""

    items: list[tuple[bytes, bytes, int]]


class PartEntry(_Stored, frozen=True):
    """Metadata of a part: its key, its first and last item, and the number and size of its items.

    `digest` is the part's `part_digest`. If it is empty, it is not checked.
    """

    key: str
    first: bytes
    last: bytes
    item_count: int
    size_bytes: int
    digest: bytes = b""


class Base(_Stored, frozen=True):
    """All items in [start, end), as they were when a partition's feed stood at the position in the name.

    `key` is the object's own key. If it is empty, it is not checked.

    A copy whose snapshot has expired is made of several of these, with consecutive ranges. Each but the first has
    the key of the one before it as `previous`.
    """

    start: bytes
    end: bytes
    parts: list[PartEntry]
    key: str = ""
    previous: str = ""


class Covered(_Stored, frozen=True):
    """A partition with the range [start, end), and how far it is archived."""

    group: int
    start: bytes
    end: bytes
    archived: Archived


class Progress(_Stored, frozen=True):
    """A window's partitions in the order of keys, which cover the table, and its times as `Window` has them."""

    partitions: list[Covered]
    earliest_us: int
    latest_us: int


class Run(_Stored, frozen=True):
    """The changes at the positions (after, upto] in the segments whose keys begin with `prefix`.

    As far as is known without them, they begin after `since_us`.
    """

    prefix: str
    after: int
    upto: int
    since_us: int


class Piece(_Stored, frozen=True):
    """The sources of the items in [start, end): the key of a `Base`, then runs in the order of changes."""

    start: bytes
    end: bytes
    base: str
    runs: list[Run]

    def later_base(self, at_us: int) -> "BaseName | None":
        """Return the base copy's name if it is later than a moment. The runs then have the changes to undo."""
        name = BaseName.of(self.base)
        return name if name is not None and name.time_us > at_us else None


class Plan(_Stored, frozen=True):
    """The objects that hold a table's items at one moment. Its size depends only on the number of base copies.

    Attributes:
        at_us: The moment: later changes in the runs do not count.
        pieces: In the order of keys.
        losses: What the store is known to lack of it, a sentence each.
        item_count: About how many items there are.
        size_bytes: About how large they are.
    """

    at_us: int
    pieces: list[Piece]
    losses: list[str]
    item_count: int
    size_bytes: int

    @property
    def needs_undo(self) -> bool:
        """Whether a base copy is later than the moment."""
        return any(piece.later_base(self.at_us) for piece in self.pieces)


class BackupManifest(_Stored, frozen=True):
    """A backup, complete without the catalog."""

    row: BackupRow
    plan: Plan

    def table_texts(self) -> Iterable[str]:
        """See `DescribesTables`."""
        return [self.row.table]


class ListedArchive(_Stored, frozen=True):
    """A table with recovery on, for readers without the catalog. `table` is a `json_rows.table_text`."""

    row: ArchiveRow
    table: str

    def table_texts(self) -> Iterable[str]:
        """See `DescribesTables`."""
        return [self.table]


class IdleWindows(_Stored, frozen=True):
    """The windows whose latest time is later than their `Progress` says, because their tables had no changes.

    One object serves the whole cluster, so that an idle table costs no write of its own.
    """

    windows: list[Window]


def part_digest(part: Part) -> bytes:
    """Return a hash of a part's items.

    The envelope's checksum would not do: two leaders may write the same part, and compress it differently.
    """
    return blake2b(msgspec.msgpack.encode(part.items), digest_size=_CHECKSUM_SIZE).digest()


# --- keys ---


def store_prefix_of(region: str, cluster_id: str) -> str:
    """The folder that a cluster writes to."""
    return f"{region}/{cluster_id}"


def store_prefix_in(key: str) -> str:
    """The folder of the cluster that has written an object."""
    return "/".join(key.split("/")[:2])


def is_under_prefix(key: str, cluster_id: str) -> bool:
    """Whether a key or folder lies under a cluster's store prefix. A cluster's copy inherits the original's."""
    return key.split("/")[1:2] == [cluster_id]


def backup_key(prefix: str, backup_id: str) -> str:
    """The key of a backup's manifest."""
    return f"{prefix}/backups/{backup_id}"


def listed_key(prefix: str, table_name: str, uuid: str = "") -> str:
    """The key of a `ListedArchive`; without `uuid`, the key prefix for all tables of this name."""
    return f"{prefix}/archives/{_name_digest(table_name)}-{uuid}"


def erasures_prefix(prefix: str, table_name: str = "") -> str:
    """The key prefix of the records of a table's erasures; without a name, that of all tables."""
    return f"{prefix}/erasures/{table_name and _name_digest(table_name) + '/'}"


def _name_digest(table_name: str) -> str:
    return blake2b(table_name.encode(), digest_size=8).hexdigest()


def idle_key(prefix: str) -> str:
    """The key of a cluster's `IdleWindows`."""
    return f"{prefix}/idle"


def access_key(prefix: str) -> str:
    """The key of the copy of a cluster's identities and policies."""
    return f"{prefix}/access"


def kms_copy_key(prefix: str, key_id: str = "") -> str:
    """The key of the copy of a KMS key; without `key_id`, the prefix of them all."""
    return f"{prefix}/kms/{key_id}"


def sentinel_key(folder: str) -> str:
    """The key of a window's sentinel; empty if the window has none."""
    return f"{folder}/sentinel" if folder.endswith(SENTINEL_SUFFIX) else ""


def table_folder(prefix: str, uuid: str) -> str:
    """The folder that holds a table's windows."""
    return f"{prefix}/tables/{uuid}"


def changes_prefix(folder: str, group: int) -> str:
    """The key prefix of a partition's segments."""
    return f"{folder}/changes/{group}/"


class SegmentName(NamedTuple):
    """The fields of a segment's key. Keys sort by `upto`. Segments of two leaders may overlap, and then agree.

    Attributes:
        upto: Position of its last change.
        after: Position before its first one.
        first_us: The lowest time in it.
        last_us: The highest time in it.
        closed_us: No change after `upto` has this time or an earlier one.
    """

    upto: int
    after: int
    first_us: int
    last_us: int
    closed_us: int

    def key(self, folder: str, group: int) -> str:
        """The segment's key in a window."""
        return f"{changes_prefix(folder, group)}{self.upto:020d}-{'-'.join(map(str, self[1:]))}"

    @classmethod
    def of(cls, key: str) -> Self | None:
        """Parse a segment's key; return None for any other key."""
        numbers = _numbers(key, len(cls._fields))
        return cls(*numbers) if numbers else None


class BaseName(NamedTuple):
    """The fields of a base copy's key. Keys sort by time.

    Attributes:
        time_us: No change in it is later, so it serves moments from this one on.
        group: The partition that was copied.
        position: The position of that partition's feed.
    """

    time_us: int
    group: int
    position: int

    def key(self, folder: str) -> str:
        """The key of its `Base` in a window."""
        return f"{folder}/bases/{self._text}"

    def parts_prefix(self, folder: str) -> str:
        """The key prefix of the base copy's parts."""
        return f"{folder}/parts/{self._text}/"

    @property
    def _text(self) -> str:
        return f"{self.time_us:020d}-{self.group}-{self.position}"

    @classmethod
    def of(cls, key: str) -> Self | None:
        """Parse a base copy's key; return None for any other key."""
        numbers = _numbers(key, len(cls._fields))
        return cls(*numbers) if numbers else None


def base_of_part(key: str) -> str:
    """The key of the `Base` that lists a part; empty if the key is not a part's."""
    folder, found, rest = key.rpartition("/parts/")
    return found and f"{folder}/bases/{rest.partition('/')[0]}"


def _numbers(key: str, count: int) -> list[int]:
    texts = key.rpartition("/")[2].split("-")
    is_ours = len(texts) == count and all(text.isascii() and text.isdigit() for text in texts)
    return [int(text) for text in texts] if is_ours else []


def progress_key(folder: str, progress: Progress) -> str:
    """The key of a window's progress. It sorts after all earlier ones."""
    closed = [each.archived.closed_us for each in progress.partitions]
    return f"{folder}/progress/{min(closed):020d}-{max(closed):020d}"


def progress_closed_us(key: str) -> int:
    """Return the time that all partitions had reached, from a `progress_key`; 0 for another key."""
    digits = key.rpartition("/")[2].partition("-")[0]
    return int(digits) if digits.isdecimal() else 0


# --- the envelope ---


def encode_document(value: object) -> bytes:
    """The stored form of a value."""
    packed = zstd.compress(msgspec.msgpack.encode(value), COMPRESSION_LEVEL)
    return envelope(_MAGIC + bytes((_version(value),)), packed)


def _version(value: object) -> int:
    texts = value.table_texts() if isinstance(value, DescribesTables) else ()
    if any(table_of_text(text).key_schema.secret for text in texts):
        return KEYED_VERSION
    needs_undo = isinstance(value, BackupManifest) and value.plan.needs_undo
    return UNDO_VERSION if needs_undo else FORMAT_VERSION


def envelope(head: bytes, content: bytes) -> bytes:
    """Return the content behind a magic and version, and their checksum."""
    return b"".join((head, _checksum(head, content), content))


def open_envelope(data: bytes, key: str) -> bytes:
    """Return the content of an envelope of any version. Raises `Damaged`."""
    head, content = data[:_HEAD_SIZE], data[_HEAD_SIZE + _CHECKSUM_SIZE :]
    if data[_HEAD_SIZE : _HEAD_SIZE + _CHECKSUM_SIZE] != _checksum(head, content):
        raise Damaged(f"{key} is damaged")
    return content


def decode_document(data: bytes, kind: type[T], key: str) -> T:
    """The value in the object with this key.

    Raises:
        NewerArchive: A newer release has written it.
        Damaged: It is not what was written.
    """
    head, packed = data[:_HEAD_SIZE], open_envelope(data, key)
    if head[-1] not in (FORMAT_VERSION, UNDO_VERSION, KEYED_VERSION):
        raise NewerArchive(f"{key} has format {head[-1]}, which needs a newer release")
    try:
        return msgspec.msgpack.decode(zstd.decompress(packed), type=kind)
    except (zstd.ZstdError, msgspec.MsgspecError) as error:
        raise Damaged(f"{key} holds something else") from error


def _checksum(head: bytes, packed: bytes) -> bytes:
    digest = blake2b(head, digest_size=_CHECKSUM_SIZE)
    digest.update(packed)
    return digest.digest()
