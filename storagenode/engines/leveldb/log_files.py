"""LevelDB's own log files, read as strictly as LevelDB writes them (its doc/log_format.md).

    file  := block[32 KiB] ...
    block := record ... , zeros where no header fits any more
    record := masked CRC-32C of type and data: u32 LE  length: u16 LE  type: u8  data[length]

LevelDB either skips what is damaged and goes on behind it (a hole), or refuses the database. Neither is right for a
log that is not synced: after a crash of the machine its tail may hold anything. Here it is cut at the first record
that is not whole or does not follow the one before, later files included. What remains is a prefix of the batches,
and so a state that the store once had.
"""

import struct
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from runtime.system import exists, list_files

BLOCK_BYTES = 32 << 10
HEADER = struct.Struct("<IHB")
_BATCH = struct.Struct("<QI")  # how a write batch begins: its first sequence number, and its count
FULL, _FIRST, _MIDDLE, _LAST = _TYPES = range(1, 5)


def _make_table() -> list[int]:
    table = []
    for byte in range(256):
        crc = byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
        table.append(crc)
    return table


_CRC_TABLE = _make_table()


def masked_crc32c(data: bytes) -> int:
    """Return the CRC-32C as LevelDB stores it: rotated and shifted, since data may contain checksums."""
    crc = 0xFFFFFFFF
    table = _CRC_TABLE
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    crc ^= 0xFFFFFFFF
    return ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF


def _records(data: bytes, *, is_verified: bool = True) -> Iterator[tuple[int, int, bytes]]:
    """Whole records from the beginning on, up to the first that is not: (end, type, data)."""
    position = 0
    while position < len(data):
        left = BLOCK_BYTES - position % BLOCK_BYTES
        if left < HEADER.size:
            if any(data[position : position + left]):
                return
            position += left
            continue
        if position + HEADER.size > len(data):
            return
        checksum, length, kind = HEADER.unpack_from(data, position)
        start = position + HEADER.size
        end = start + length
        if kind not in _TYPES or end > len(data) or length > left - HEADER.size:
            return
        # The checksum covers the type, which is the header's last byte, and the data.
        if is_verified and masked_crc32c(data[start - 1 : end]) != checksum:
            return
        yield end, kind, data[start:end]
        position = end


def whole_bytes(data: bytes) -> int:
    """Return the length of the longest prefix that consists of intact records."""
    end = 0
    for record in _records(data):
        end = record[0]
    return end


def _batches(data: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield the end, the first sequence number and the count of each write batch. No checksum is verified."""
    head = b""
    for end, kind, fragment in _records(data, is_verified=False):
        head = fragment if kind in (FULL, _FIRST) else head[: _BATCH.size] + fragment
        if kind in (FULL, _LAST):
            if len(head) < _BATCH.size:
                return
            sequence, count = _BATCH.unpack_from(head)
            yield end, sequence, count


def cut_to_prefix(directory: Path, first: int, *, ends_no_empty_log: bool) -> list[str]:
    """Cut the logs from number `first` on where a batch does not follow the one before it. Returns as `cut_damage`.

    A power cut may keep a log and lose the end of the one before, or leave zeros in the middle of one. LevelDB
    notices neither. It may also leave a stray copy of earlier records, on which a LevelDB with assertions aborts.
    This verifies no checksum, so it is quick enough for every start.

    Args:
        directory: Holds a database that is not open.
        first: See `first_log`.
        ends_no_empty_log: Whether the writer has put a batch into each log before it began the next. Only then is
            it a loss if the first log is empty, which no sequence number shows.
    """
    expected: int | None = None
    is_behind_loss = False

    def following_bytes(data: bytes) -> int:
        nonlocal expected, is_behind_loss
        kept = 0
        for end, sequence, count in () if is_behind_loss else _batches(data):
            if expected not in (None, sequence):
                break
            kept, expected = end, sequence + count
        is_behind_loss = expected is None and ends_no_empty_log
        return kept

    return _cut_logs(directory, first, following_bytes)


def has_empty_log(directory: Path, *, ended: bool = False) -> bool:
    """Whether a log of an open database has no batch. With `ended`, the newest log does not count."""
    logs = sorted(list_files(directory, ".log"), key=lambda path: int(path.stem))
    for path in logs[:-1] if ended else logs:
        with suppress(FileNotFoundError):  # it has just been flushed
            if not path.stat().st_size:
                return True
    return False


def cut_damage(directory: Path, first: int) -> list[str]:
    """Cut a database's logs from number `first` on at the first damage; returns the names of the files that lost
    something. The database must not be open.

    Reads at some megabytes a second: for a database that does not open otherwise.
    """
    return _cut_logs(directory, first, whole_bytes)


def _cut_logs(directory: Path, first: int, sound_bytes: Callable[[bytes], int]) -> list[str]:
    changed: list[str] = []
    numbered = sorted(
        (int(path.stem), path) for path in list_files(directory, ".log") if path.stem.isdecimal()
    )
    for number, path in numbered:
        if number < first:
            continue
        if changed:
            path.unlink()
            changed.append(path.name)
            continue
        data = path.read_bytes()
        whole = sound_bytes(data)
        if whole < len(data):
            with path.open("r+b") as file:
                file.truncate(whole)
            changed.append(path.name)
    return changed


# --- the manifest: a log of version edits, of which the log number and the new tables matter here ---

_COMPARATOR, _LOG_NUMBER, NEXT_FILE, _LAST_SEQUENCE, _POINTER, _DELETED, NEW_FILE = range(1, 8)
_PREVIOUS_LOG = 9
_KEY_TRAILER_BYTES = 8  # the sequence number and type behind a key in a table
# What follows each tag: v a number, s a string.
_FIELDS = {
    _COMPARATOR: "s", _LOG_NUMBER: "v", NEXT_FILE: "v", _LAST_SEQUENCE: "v", _POINTER: "vs",
    _DELETED: "vv", NEW_FILE: "vvvss", _PREVIOUS_LOG: "v",
}  # fmt: skip


class OldManifest(Exception):
    """The manifest in use is not as it was last written."""


def current_manifest(directory: Path) -> Path:
    """Return the path of the manifest in use. Raises `OSError`, `ValueError`."""
    return directory / (directory / "CURRENT").read_text("ascii").rstrip("\n")


def cut_manifest(directory: Path) -> list[str]:
    """Cut the manifest in use at the first damage; returns its name if it lost something.

    It is synced record by record, but a crash of the machine can tear the one that was being written. An older
    version that still has everything is as good as a newer one; `first_log` and LevelDB refuse any other.
    """
    try:
        path = current_manifest(directory)
        data = path.read_bytes()
    except (FileNotFoundError, IsADirectoryError, ValueError):
        return []
    whole = whole_bytes(data)
    if not 0 < whole < len(data):
        return []
    with path.open("r+b") as file:
        file.truncate(whole)
    return [path.name]


def first_log(directory: Path) -> int:
    """Number of the log that recovery begins with, by the manifest in use; 0 for a database without one.

    LevelDB takes a record that reaches past the file's end for one that was never completed. So a damaged length,
    or a shorter file, takes the database back to an older version, whose tables look complete. But when a version
    made a log obsolete, the log was deleted: an older version names one that is not there. (LevelDB itself looks
    for the tables, which compactions delete.)

    Raises:
        OldManifest: That is so, or there is none although there are tables or logs.
    """
    tables = any(list_files(directory, ".ldb"))
    if not tables and not any(list_files(directory, ".log")):
        return 0  # it was about to be created
    try:
        name = (directory / "CURRENT").read_text("ascii").rstrip("\n")
        data = (directory / name).read_bytes()
    except (FileNotFoundError, IsADirectoryError, ValueError) as error:
        raise OldManifest(str(error)) from error
    edit = b""
    whole = number = 0
    # (LevelDB verifies the checksums itself, and refuses.)
    for end, kind, fragment in _records(data, is_verified=False):
        whole = end
        edit = fragment if kind in (FULL, _FIRST) else edit + fragment
        if kind in (FULL, _LAST):
            try:
                number = _log_number(edit, number)
            except IndexError as error:
                raise OldManifest(f"{name} is damaged before {whole}") from error
    # LevelDB would go on at the next block. But zeros to the end are a last record whose sync has failed.
    if any(data[(whole // BLOCK_BYTES + 1) * BLOCK_BYTES :]):
        raise OldManifest(f"{name} is damaged at {whole}")
    if number and not exists(directory / f"{number:06d}.log"):
        raise OldManifest(f"{name} is not the newest: log {number} is gone")
    if not number and tables:
        raise OldManifest(f"{name} lists nothing, but there are tables")
    return number


def table_bounds(directory: Path, numbers: set[int]) -> dict[int, tuple[bytes, bytes]]:
    """Return the first and the last key of these tables of an open database. It reads the whole manifest.

    Raises:
        OldManifest: The manifest cannot be read, or lacks one of them.
    """
    found, edit = {}, b""
    try:
        name = (directory / "CURRENT").read_text("ascii").rstrip("\n")
        for _, kind, fragment in _records((directory / name).read_bytes(), is_verified=False):
            edit = fragment if kind in (FULL, _FIRST) else edit + fragment
            for tag, fields in _changes(edit) if kind in (FULL, _LAST) else ():
                if tag == NEW_FILE and fields[1] in numbers:
                    _level, number, _size, first, last = fields
                    found[number] = first[:-_KEY_TRAILER_BYTES], last[:-_KEY_TRAILER_BYTES]
    except (OSError, ValueError, IndexError) as error:
        raise OldManifest(f"the manifest cannot be read: {error}") from error
    if lacking := numbers - found.keys():
        raise OldManifest(f"{name} lacks table {min(lacking)}")
    return found


def records_without_keys(
    manifest: bytes, tables: Container[int], start: bytes, end: bytes
) -> list[tuple[int, bytes]]:
    """Return the offset and the new content of each record that has a needless key of [start, end).

    Such a key becomes zeros. It is the bound of a table that is not among `tables`, or the place of a level's next
    compaction, which then begins at the level's first table.

    Raises:
        OldManifest: One of these records is damaged. It must not get a good checksum.
    """
    changed = []
    fragments: list[tuple[int, int, bytes]] = []
    for record in _records(manifest, is_verified=False):
        fragments = [record] if record[1] in (FULL, _FIRST) else [*fragments, record]
        if record[1] not in (FULL, _LAST):
            continue
        edit = bytearray().join(fragment for _, _, fragment in fragments)
        try:
            for tag, fields in _changes(memoryview(edit)):
                if tag == _POINTER or (tag == NEW_FILE and fields[1] not in tables):
                    for field in fields[1 if tag == _POINTER else 3 :]:
                        if start <= bytes(key := field[:-_KEY_TRAILER_BYTES]) < end:
                            key[:] = bytes(len(key))
        except IndexError as error:
            raise OldManifest(f"the manifest is damaged before {record[0]}") from error
        at = 0
        for behind, kind, old in fragments:
            new, at = bytes(edit[at : at + len(old)]), at + len(old)
            if new != old:
                offset = behind - len(old) - HEADER.size
                if manifest[offset:behind] != _record(kind, old):
                    raise OldManifest(f"the manifest is damaged at {offset}")
                changed.append((offset, _record(kind, new)))
    return changed


def _record(kind: int, data: bytes) -> bytes:
    return HEADER.pack(masked_crc32c(bytes([kind]) + data), len(data), kind) + data


def _log_number(edit: bytes, before: int) -> int:
    """Return the log number that recovery begins with after one more edit. Raises IndexError for a bad edit."""
    numbers: list[int] = [fields[0] for tag, fields in _changes(edit) if tag == _LOG_NUMBER]
    return numbers[-1] if numbers else before


def _changes(edit: bytes | memoryview) -> Iterator[tuple[int, list[Any]]]:
    """Yield the tag and the fields of each change in a version edit. Raises IndexError for a bad edit."""
    position = 0

    def number() -> int:
        nonlocal position
        value = shift = 0
        while True:
            byte = edit[position]
            position += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
            shift += 7

    def string() -> bytes | memoryview:
        nonlocal position
        length = number()
        position += length
        return edit[position - length : position]

    while position < len(edit):
        tag = number()
        if tag not in _FIELDS:
            break  # LevelDB will refuse it
        yield tag, [string() if field == "s" else number() for field in _FIELDS[tag]]
