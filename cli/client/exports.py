"""Finds exports in a folder or a bucket, and reads their items or changes.

Each file is checked against its manifest before a line of it is given. It waits in a `Spool` meanwhile.
"""

import asyncio
import base64
import gzip
import hashlib
import threading
import zlib
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import IO, Annotated, Any, Final, NamedTuple, TypeVar

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members
from cli.client.endpoints import REAL_TIME, RETRY_TIMEOUT_S, Endpoint, Pauses
from cli.client.spool import Spool
from cli.client.writing import delete_request, put_request
from cli.connecting.credentials import key_for_exports
from datamodel.errors import DynamoDBError
from datamodel.files.export_layout import ROOT, SUMMARY
from datamodel.files.ion.text import TextIon
from datamodel.files.ion.values import IS_JSON, NotIon, NoValue, Symbols, is_dynamodb_json
from datamodel.files.records import TEXT_BYTES_MAX
from datamodel.items.items import normalise_item
from runtime.objects.s3_service import RenewedKey
from runtime.objects.store import NoSuchObject, ObjectStore, StoreError, StoreUnavailable
from runtime.process.stores import open_store
from runtime.settings.backups import S3_SCHEME

LINE_BYTES_MAX: Final = 2 * TEXT_BYTES_MAX
"""A change has two images of an item."""
_Time = Annotated[datetime, msgspec.Meta(tz=True)]
_T = TypeVar("_T")


class Summary(msgspec.Struct, rename="camel", frozen=True):
    """The fields of an export's `manifest-summary.json` that the copy uses."""

    table_arn: str
    output_format: str
    item_count: int
    table_id: str | None = None
    export_arn: str | None = None
    export_time: _Time | None = None
    export_from_time: _Time | None = None
    export_to_time: _Time | None = None
    has_filter: bool = False  # False also where the manifest does not tell, as AWS's never does

    @property
    def table_name(self) -> str:
        """The name of the exported table."""
        return self.table_arn.rpartition("/")[2]


class Increment(NamedTuple):
    """An incremental export: its folder's name, its period, and its summary."""

    export_id: str
    since: datetime
    until: datetime
    summary: Summary


class DataFile(msgspec.Struct, frozen=True):
    """A line of `manifest-files.json`."""

    key: str = msgspec.field(name="dataFileS3Key")
    md5: str = msgspec.field(name="md5Checksum")
    item_count: int = msgspec.field(name="itemCount")


class Change(msgspec.Struct, rename="pascal"):
    """A line of a data file. Without a new image the item was deleted."""

    keys: dict[str, dict[str, Any]]
    new_image: dict[str, Any] | None = None
    old_image: dict[str, Any] | None = None


class _ItemLine(msgspec.Struct, rename="pascal"):
    item: msgspec.Raw


class ExportStore:
    """A place with exports, read without an event loop of the caller's. One thread uses it.

    Attributes:
        place: As the user has named it.
        objects: The store whose folders are exports.
        only: The one export that `place` names; empty if it names all.
    """

    def __init__(
        self, place: str, environment: Mapping[str, str], client: Endpoint | None = None
    ) -> None:
        """Open it. Raises `CommandFailed`.

        Once it has answered, it is waited for as long as `client` waits; without one, for `RETRY_TIMEOUT_S`.
        """
        self.place = place
        try:
            key = None
            if place.startswith(S3_SCHEME):
                timing = REAL_TIME if client is None else client.timing
                key = key_for_exports(environment, timing.monotonic_s)
            self.objects, self.only = open_exports(place, environment, key)
        except (StoreError, OSError) as error:
            raise CommandFailed(f"{place}: {error}") from None
        self._client = client
        self._loop = asyncio.Runner()
        self._has_answered = False

    def close(self) -> None:
        """Close the event loop."""
        self._loop.close()

    def read(self, begin: Callable[[], Coroutine[Any, Any, _T]]) -> _T:
        """Return the result of a coroutine that reads the store. Raises `CommandFailed` or `Stopped`."""
        if self._client is None:
            pauses = Pauses(threading.Event(), RETRY_TIMEOUT_S if self._has_answered else 0)
        else:
            pauses = (self._client if self._has_answered else self._client.with_retries(0)).pauses()
        while True:
            try:
                found = self._loop.run(begin())
            except StoreUnavailable as error:
                pauses.wait(str(error))
            except (StoreError, OSError) as error:
                raise CommandFailed(f"{self.place}: {error}") from None
            else:
                self._has_answered = True
                return found


def open_exports(
    place: str, environment: Mapping[str, str], key: RenewedKey | None = None
) -> tuple[ObjectStore, str]:
    """The store whose folders are exports, and the one export that `place` names (empty: all)."""
    if place.startswith(S3_SCHEME):
        parts = place.rstrip("/").split("/")
        at = parts.index(ROOT, 3) + 1 if ROOT in parts[3:] else 0
        root, only = (
            "/".join(parts[:at] if at else [*parts, ROOT]),
            "/".join(parts[at:]) if at else "",
        )
    else:
        path = Path(place).resolve()
        if not path.is_dir():
            raise CommandFailed(f"{place} is no folder")
        if (path / SUMMARY).is_file():
            root, only = str(path.parent), path.name
        else:
            root, only = str(path / ROOT if (path / ROOT).is_dir() else path), ""
    store = open_store(root, environment, key)
    assert store is not None, "the place is named"
    return store, only


async def read_summaries(store: ObjectStore, only: str) -> dict[str, Summary | None]:
    """The exports by their folders' names; None for one that is not finished.

    Raises `StoreError`, `CommandFailed`.
    """
    found: dict[str, Summary | None] = {}
    for name in (
        [only] if only else [each for each in await store.folders("") if each[:1].isdigit()]
    ):
        try:
            data = await _manifest(store, f"{name}/{SUMMARY}")
            found[name] = msgspec.json.decode(data, type=Summary)
        except NoSuchObject:
            found[name] = None
        except (msgspec.MsgspecError, UnicodeError) as error:
            raise CommandFailed(f"{name}/{SUMMARY} is no summary of an export: {error}") from None
    return found


def chain_of(summaries: Mapping[str, Summary], table: str) -> list[Increment]:
    """The incremental exports in the order in which they are applied. Pure.

    Args:
        summaries: By the names of their folders.
        table: Chooses, if they are of tables with several names.

    Raises:
        CommandFailed: There are none, or they leave out some time, between them or after the full export.
    """
    names = sorted({each.table_name for each in summaries.values()})
    if len(names) > 1 and table not in names:
        raise CommandFailed(f"there are exports of {', '.join(names)}: name one of these tables")
    ours = {k: each for k, each in summaries.items() if len(names) == 1 or each.table_name == table}
    if len({(each.table_arn, each.table_id) for each in ours.values()}) > 1:
        raise CommandFailed(
            "the exports are of different tables with one name: name the folder of one export"
        )
    chain = [
        Increment(name, each.export_from_time, each.export_to_time, each)
        for name, each in ours.items()
        if each.export_from_time and each.export_to_time
    ]
    if not chain:
        raise CommandFailed("there is no finished incremental export; ImportTable loads a full one")
    # Each has items as they were at its end, so the latest end must come last.
    chain.sort(key=lambda each: each.until)
    for number, (before, after) in enumerate(pairwise(chain), 1):
        if min(each.since for each in chain[number:]) > before.until:
            raise CommandFailed(f"no export has the changes from {before.until} to {after.since}")
    fulls = [
        each.export_time for each in ours.values() if each.export_time and not each.export_to_time
    ]
    since, until = min(each.since for each in chain), chain[-1].until
    if fulls and not any(since <= time <= until for time in fulls):
        raise CommandFailed(
            f"the changes from {since} to {until} do not follow on the full export of {max(fulls)}"
        )
    return chain


async def data_files(store: ObjectStore, export_id: str, summary: Summary) -> list[DataFile]:
    """The files of an export. Raises `StoreError`, `CommandFailed`."""
    key = f"{export_id}/manifest-files.json"
    try:
        files = msgspec.json.Decoder(DataFile).decode_lines(await _manifest(store, key))
    except (msgspec.MsgspecError, UnicodeError) as error:
        raise CommandFailed(f"{key} is no manifest: {error}") from None
    if sum(each.item_count for each in files) != summary.item_count:
        raise CommandFailed(f"{key} does not list the {summary.item_count} items of its summary")
    return files


async def _manifest(store: ObjectStore, key: str) -> bytes:
    data = await store.get(key)
    try:
        expected = await store.get(key.removesuffix(".json") + ".md5")
    except NoSuchObject:
        return data
    if expected.strip() != base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()):
        raise CommandFailed(f"{key} is damaged: it does not match its .md5")
    return data


async def fetch(store: ObjectStore, file: DataFile) -> IO[bytes]:
    """Download a data file into a temporary file, which the caller closes.

    Raises `StoreError`, `CommandFailed` or `OSError`.
    """
    spool, digest = Spool(), hashlib.md5(usedforsecurity=False)
    try:
        # The manifest has the whole key of the bucket that the export went to.
        async for chunk in store.read(f"/{file.key}".rpartition(f"/{ROOT}/")[2]):
            spool.append(chunk)
            digest.update(chunk)
        if base64.b64encode(digest.digest()).decode() != file.md5:
            raise CommandFailed(f"{file.key} is damaged: it does not match its manifest")
        return spool.reader()
    except BaseException:
        spool.close()
        raise


def request_of(change: Change) -> msgspec.Raw:
    """Return the member of a batch that makes a change."""
    if change.new_image is None:
        return delete_request(msgspec.json.encode(change.keys))
    return put_request(msgspec.json.encode(change.new_image | change.keys))


def items(data: IO[bytes], file: DataFile, output_format: str) -> Iterator[bytes]:
    """Yield the items, as JSON, in a compressed file of a full export.

    Raises `CommandFailed` at an invalid line.
    """
    ion = TextIon(Symbols()) if output_format == "ION" else None

    def decode(line: bytes) -> bytes:
        if ion is None:
            return bytes(msgspec.json.decode(line, type=_ItemLine).item)
        item = _fields(ion.decode(line)[0]).get("Item", {})
        return msgspec.json.encode(_ion_item(item))

    with _decompressed(data, file) as lines:
        yield from _decoded(lines.readline, file, decode, ("item", "items"))


def changes(data: IO[bytes], file: DataFile, output_format: str) -> Iterator[Change]:
    """Yield the changes in a compressed data file. Raises `CommandFailed` at the first invalid line."""
    with _decompressed(data, file) as lines:
        yield from changes_of_lines(lines.readline, file, output_format)


@contextmanager
def _decompressed(data: IO[bytes], file: DataFile) -> Iterator[gzip.GzipFile]:
    try:
        with gzip.GzipFile(fileobj=data, mode="rb") as lines:
            yield lines
    except (OSError, EOFError, zlib.error) as error:
        raise CommandFailed(f"{file.key} cannot be decompressed: {error}") from None


def changes_of_lines(
    read_line: Callable[[int], bytes], file: DataFile, output_format: str
) -> Iterator[Change]:
    """Yield the changes in the lines of a data file. Raises `CommandFailed` at the first invalid line."""
    decode: Callable[[bytes], Change] = msgspec.json.Decoder(Change).decode
    if output_format == "ION":
        decode = partial(_ion_change, TextIon(Symbols()))
    return _decoded(read_line, file, decode, ("change of an item", "changes"))


def _decoded(
    read_line: Callable[[int], bytes],
    file: DataFile,
    decode: Callable[[bytes], _T],
    nouns: tuple[str, str],
) -> Iterator[_T]:
    """Yield the decoded lines of a data file; `nouns` are what messages call one line, and several."""
    number = count = 0
    try:
        while line := read_line(LINE_BYTES_MAX):
            number += 1
            if line.strip():
                count += 1
                yield decode(line)
    except (msgspec.MsgspecError, UnicodeError, NotIon, NoValue, DynamoDBError) as error:
        raise CommandFailed(f"{file.key}, line {number}, is no {nouns[0]}: {error}") from None
    if count != file.item_count:
        raise CommandFailed(
            f"{file.key} has {count} {nouns[1]}, and its manifest says {file.item_count}"
        )


def _ion_change(ion: TextIon, line: bytes) -> Change:
    members = _fields(ion.decode(line)[0])
    if "Record" in members:
        members = _fields(members["Record"])
    images = {
        name: _ion_item(members[name])
        for name in ("Keys", "NewImage", "OldImage")
        if name in members
    }
    return msgspec.convert(images, Change)


def _ion_item(value: Mapping[str, Any]) -> Members:
    if is_dynamodb_json(fields := _fields(value)):
        raise NotIon(f"{IS_JSON}: set outputFormat in the manifest to DYNAMODB_JSON")
    return normalise_item(fields)[0]


def _fields(value: Mapping[str, Any]) -> dict[str, Any]:
    if "M" not in value:
        raise NotIon("a struct was expected")
    return dict(value["M"])


def filter_of(endpoint: Endpoint, export_arn: str) -> Members:
    """Return an export's `FilterSpecification`, which its files do not show; empty if it has none.

    Raises `Refused` if the endpoint does not know the export, or does not tell.
    """
    answer = endpoint.call("DescribeExport", {"ExportArn": export_arn}, permanent=("HTTP 500",))
    return answer.get("ExportDescription", {}).get("FilterSpecification") or {}
