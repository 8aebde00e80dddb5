"""Searches all that lies in a folder for values, in every form in which a stolen disk could show them.

A search of the bare files would miss most keys: LevelDB stores a key as its difference from the one before, may
compress blocks, cuts its log into blocks, and escapes what it quotes in `LOG`. So its files are also decoded, dead
records included, by code that shares nothing with the product (its doc/table_format.md and doc/log_format.md).
"""

import gzip
import os
import re
import struct
import sys
from base64 import b32encode, b64decode, b64encode, urlsafe_b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import blake2b, md5, sha1, sha256
from itertools import chain
from pathlib import Path

import msgspec

from datamodel.compression import zstd
from datamodel.items.numbers import encode_number
from runtime.access.secret_cipher import MasterKey
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.engines.blobs.directory import file_name
from storagenode.engines.stop_keys import STOP_VALUE
from tests.support.hidden_keys import (
    HEAD_SIZES,
    LAYOUT,
    PAGES,
    RECORDS,
    blob_indexes,
    decrypted,
    true_key,
    unsealed,
)

_TABLE_MAGIC = struct.pack("<Q", 0xDB4775248B80FB57)
_LOG_BLOCK = 32 << 10
_TRACE_BYTES_MIN = 8
"""Shorter traces could be found by chance."""


def spellings(data: bytes) -> set[bytes]:
    """Return bytes as they are, escaped as in a key, in hexadecimal, and in base64 and base32 at each alignment."""
    found = {data, data.replace(b"\0", b"\0\xff"), data.hex().encode(), data.hex().upper().encode()}
    for encode, size in ((b64encode, 3), (urlsafe_b64encode, 3), (b32encode, 5)):
        for at in range(size):
            found.add(encode(data[at : at + (len(data) - at) // size * size]))
    return {each for each in found if len(each) >= _TRACE_BYTES_MIN}


def key_forms(value: Mapping[str, str | bytes]) -> list[bytes]:
    """Return an attribute's value as a key holds it, and then as a client sends it. A `B` may be in base64."""
    ((kind, content),) = value.items()
    if isinstance(content, bytes):
        return [content]
    if kind == "N":
        return [encode_number(content), content.encode()]
    return [b64decode(content) if kind == "B" else content.encode()]


def traces(
    *keys: Mapping[str, str | bytes] | tuple[Mapping[str, str | bytes], ...],
) -> dict[bytes, str]:
    """Return what would give partition keys away or confirm a guess, each with its description.

    A key is an attribute's value, or a tuple of them for an index with several partition key attributes.
    """
    found = {}
    for key in keys:
        values = key if isinstance(key, tuple) else (key,)
        forms = [form for value in values for form in key_forms(value)]
        assert all(len(form) >= _TRACE_BYTES_MIN for form in forms), f"{key} is too short"
        in_index = b"".join(
            key_forms(each)[0].replace(b"\0", b"\0\xff") + b"\0\1" for each in values
        )
        for form in (*forms, in_index):
            for digest in (md5, sha1, sha256, lambda data: blake2b(data, digest_size=16)):
                # A plain key has eight bytes of the MD5.
                head = digest(form).digest()[:8]
                found |= dict.fromkeys(spellings(head), f"a digest of {key}")
        for form in forms:
            found |= dict.fromkeys(spellings(form), str(key))
    return found


def found(folder: Path, wanted: Mapping[bytes, str] | Iterable[bytes]) -> dict[str, set[str]]:
    """Return the files below a folder that show one of these traces, with the descriptions of what they show."""
    named = wanted if isinstance(wanted, Mapping) else {each: repr(each) for each in wanted}
    assert named, "nothing is searched for"
    # There are thousands. So one pass over a file finds those whose first eight bytes are in it.
    heads: dict[int, list[bytes]] = {}
    for trace in named:
        heads.setdefault(struct.unpack_from("Q", trace)[0] if len(trace) >= 8 else -1, []).append(
            trace
        )
    places = {}
    for file in folder.rglob("*"):
        name = str(file.relative_to(folder))
        data = name.encode()
        with suppress(FileNotFoundError):
            if file.is_file():
                data += b"\n".join(readings(file.name, file.read_bytes()))
        data = re.sub(rb"\0{4096,}", bytes(64), data)  # logs are allocated ahead
        view, known = memoryview(data), set(heads)
        words = (view[at : at + (len(data) - at) // 8 * 8].cast("Q") for at in range(8))
        near = known.intersection(chain([-1], *words))
        hits = {named[trace] for head in near for trace in heads[head] if trace in data}
        if hits:
            places[name] = hits
    return places


def found_with_key(folder: Path, wanted: Iterable[bytes]) -> dict[str, set[bytes]]:
    """Return the engines below a folder in which whoever has its `master.key` finds one of these traces."""
    places, traces = {}, set(wanted)
    for engine, node_keys in encrypted_engines(folder):
        data = b"\n".join(key + value for key, _, value in opened_records(engine, node_keys))
        for file in engine.glob("blobs/*.blob"):
            with suppress(FileNotFoundError):
                data += b"".join(blob_indexes(int(file.stem), file.read_bytes(), node_keys))
        if hits := {each for each in traces if each in data}:
            places[str(engine.relative_to(folder))] = hits
    return places


def encrypted_engines(folder: Path) -> Iterator[tuple[Path, Sequence[bytes]]]:
    """Yield the folder of each engine, and the node keys that the `master.key` files below a folder unwrap."""
    for file in folder.rglob("storage-*/keys"):
        yield file.with_name("engine"), node_keys_of(file.parent, *folder.rglob("master.key"))


def node_keys_of(node: Path, *master_files: Path) -> Sequence[bytes]:
    """Return the node keys of a data directory."""
    lines = (line for each in master_files for line in each.read_text().split())
    masters = list(map(MasterKey.from_text, lines))
    keys = DiskKeys((node / "keys").read_bytes(), sys.exit, lambda: masters, os.urandom)
    return keys.cipher.node_keys


def opened_records(
    engine: Path, node_keys: Sequence[bytes]
) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield the true key, the stored value and the decrypted value of every record, dead or alive.

    Deletions come with empty values. A value in a blob file is read from there, if that still exists.
    """
    stored = list(stored_records(engine))
    sizes = {key: value for key, value in stored if key.startswith(HEAD_SIZES) and value}
    for place, held in stored:
        key, value = place, held
        if place.startswith(RECORDS):
            # A purge writes the deletion of a range's first key, which is no record's.
            with suppress(KeyError):
                key = true_key(place, sizes, node_keys) or place
        if len(held) == 18 and held.startswith(b"\xc1B"):
            number, offset, length = struct.unpack_from(">III", held, 2)
            with suppress(FileNotFoundError):
                value = (engine / "blobs" / file_name(number)).read_bytes()[offset:][:length]
        if not value or value == STOP_VALUE:
            yield key, b"", b""
        elif place.startswith(PAGES):
            yield key, value, unsealed(node_keys[int.from_bytes(place[2:4])], value, place)
        elif place == LAYOUT:
            _, new, *_, bound = msgspec.msgpack.decode(value)
            yield key, value, unsealed(node_keys[new], bound, place)
        else:
            yield key, value, decrypted(value, key, node_keys)


def readings(name: str, data: bytes) -> Iterator[bytes]:
    """Yield a file's content as it is, and whatever can be decoded from it without a key."""
    yield data
    if data.endswith(_TABLE_MAGIC):
        for key, value in _table_records(data):
            yield key + value
    elif re.fullmatch(r"\d+\.log|MANIFEST-\d+", name):
        yield from _log_records(data)
    elif name in ("LOG", "LOG.old"):
        yield re.sub(rb"\\x([0-9a-f]{2})", lambda hit: bytes([int(hit[1], 16)]), data)
    elif data.startswith(b"QRA\x01"):
        yield zstd.decompress(data[20:])
    elif data.startswith(b"\x1f\x8b"):
        yield gzip.decompress(data)


def stored_records(engine: Path) -> Iterator[tuple[bytes, bytes]]:
    """Yield every key and value in the tables and logs of a stopped engine. A deletion's value is empty."""
    for file in engine.glob("*.ldb"):
        for key, value in _table_records(file.read_bytes()):
            yield key[:-8], value
    for file in engine.glob("*.log"):
        for batch in _log_records(file.read_bytes()):
            at = 12
            while at < len(batch):
                is_put = batch[at]
                key, at = _string(batch, at + 1)
                value, at = _string(batch, at) if is_put else (b"", at)
                yield key, value


def _varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while data[at] & 0x80:
        value, shift, at = value | (data[at] & 0x7F) << shift, shift + 7, at + 1
    return value | data[at] << shift, at + 1


def _string(data: bytes, at: int) -> tuple[bytes, int]:
    length, at = _varint(data, at)
    return data[at : at + length], at + length


def _log_records(data: bytes) -> Iterator[bytes]:
    record = b""
    for start in range(0, len(data), _LOG_BLOCK):
        block, at = data[start : start + _LOG_BLOCK], 0
        while at + 7 <= len(block):
            length, kind = struct.unpack_from("<HB", block, at + 4)
            record, at = record + block[at + 7 : at + 7 + length], at + 7 + length
            if kind in (1, 4):  # a whole record, or its last part
                yield record
                record = b""


def _table_records(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    footer = data[-48:]
    index = footer[_varint(footer, _varint(footer, 0)[1])[1] :]
    for _, handle in _block_records(data, index):
        yield from _block_records(data, handle)


def _block_records(data: bytes, handle: bytes) -> Iterator[tuple[bytes, bytes]]:
    offset, at = _varint(handle, 0)
    end = offset + _varint(handle, at)[0]
    block = _without_snappy(data[offset:end]) if data[end] else data[offset:end]
    key, at, end = b"", 0, len(block) - 4 - 4 * int.from_bytes(block[-4:], "little")
    while at < end:
        shared, at = _varint(block, at)
        own, at = _varint(block, at)
        length, at = _varint(block, at)
        key, at = key[:shared] + block[at : at + own], at + own + length
        yield key, block[at - length : at]


def _without_snappy(data: bytes) -> bytes:
    """Decompress a block (snappy's format_description.txt)."""
    (size, at), plain = _varint(data, 0), bytearray()
    while at < len(data):
        kind, length, at = data[at] & 3, data[at] >> 2, at + 1
        width = (max(length - 59, 0), 1, 2, 4)[kind]
        number, at = int.from_bytes(data[at : at + width], "little"), at + width
        if kind == 0:
            length = (number if width else length) + 1
            plain += data[at : at + length]
            at += length
            continue
        if kind == 1:
            number, length = number | length >> 3 << 8, (length & 7) + 3
        for _ in range(length + 1):
            plain.append(plain[-number])
    assert len(plain) == size
    return bytes(plain)


def record_log_index(record: bytes) -> int:
    """Return the position in its group's log of the write that made an item's record."""
    return int.from_bytes(record[16:24], "big")
