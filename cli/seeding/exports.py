"""Reads exports that were copied from S3 into folders: DynamoDB's and Quorate's, full and incremental."""

import io
import json
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec

from cli.base.failures import CommandFailed
from cli.client.exports import DataFile, Summary, chain_of, changes_of_lines
from cli.seeding.seed import write_of
from cli.templates.contents import Contents, Items, Note, Step
from cli.templates.errors import SeedError
from cli.templates.files import Files, parse
from datamodel.errors import DynamoDBError
from datamodel.files.export_layout import SUMMARY
from datamodel.files.reading import ObjectReader
from datamodel.files.records import REMAINDER, Fault, Layout
from datamodel.items.items import normalise_item

FILE_LIST: Final = "manifest-files.json"
_T = TypeVar("_T")
_NO_KEYS: Final = (
    "an export names its table, but not the keys: add the table's definition to the seed, "
    "such as a template or the output of describe-table"
)


def read_summary(folder: Path, files: Files) -> Summary:
    """The summary of the export in a folder. Raises `SeedError`."""
    try:
        return _convert(files.include(folder / SUMMARY), Summary)
    except msgspec.MsgspecError as error:
        raise SeedError(folder / SUMMARY, f"this is no summary of an export: {error}") from None


def _convert(value: Any, shape: type[_T]) -> _T:
    """A manifest as a struct. A count may be written as `2.0` or `"2"`."""
    return msgspec.json.decode(json.dumps(value), type=shape, strict=False)


def read_exports(exports: dict[Path, Summary], files: Files) -> Contents:
    """Read each table's items from its latest full export and the changes after that. Raises `SeedError`."""
    contents = Contents()
    for table in dict.fromkeys(each.table_name for each in exports.values()):
        ours = {folder: each for folder, each in exports.items() if each.table_name == table}
        chosen = _choose(ours, table)
        if len(ours) > 1 and (filtered := [it for it in chosen if ours[it].has_filter]):
            problem = "it has a filter or projection, and would stand for the whole table"
            raise SeedError(filtered[0], f"{problem}: name the folder of each export to load")
        contents.warnings += [
            Note(f"{folder}: skipped: {chosen[0]} is a later export of {table!r}")
            for folder in ours
            if folder not in chosen
        ]
        steps = [step for each in chosen for step in _steps(each, ours[each], files)]
        contents.items.append(Items((table,), steps, _NO_KEYS))
    return contents


def _choose(exports: dict[Path, Summary], table: str) -> list[Path]:
    def end(folder: Path) -> datetime:
        summary = exports[folder]
        return summary.export_to_time or summary.export_time or datetime.min.replace(tzinfo=UTC)

    fulls = [folder for folder, each in exports.items() if each.export_to_time is None]
    base = sorted(fulls, key=end)[-1:]
    later = [each for each in exports if each not in fulls and (not base or end(each) > end(*base))]
    if not later:
        return base
    try:
        chain = chain_of({str(each): exports[each] for each in (*base, *later)}, table)
    except CommandFailed as error:
        raise SeedError(later[0].parent, error) from None
    return [*base, *(Path(each.export_id) for each in chain)]


def _steps(folder: Path, summary: Summary, files: Files) -> Iterator[Step]:
    table = summary.table_name
    for listed in _listed(folder / FILE_LIST, summary, files):
        file = _find(folder, listed)
        content = files.content(file)
        if summary.export_to_time is not None:
            yield from _changes(content, file, listed, summary)
            continue
        steps = list(read_records(content, summary.output_format, file, table))
        if len(steps) != listed.item_count:
            problem = f"the file has {len(steps)} items, and its manifest says {listed.item_count}"
            raise SeedError(file, problem)
        yield from steps


def _listed(file: Path, summary: Summary, files: Files) -> Sequence[DataFile]:
    text = files.text(file)
    documents = parse(text, file) if text.strip() else []
    try:
        found = [_convert(each.value, DataFile) for each in documents]
    except msgspec.MsgspecError as error:
        raise SeedError(file, f"this is no manifest of an export: {error}") from None
    if sum(each.item_count for each in found) != summary.item_count:
        raise SeedError(file, f"it does not list the {summary.item_count} items of its summary")
    return found


def _find(folder: Path, listed: DataFile) -> Path:
    """A data file, also after its folder was renamed or it was decompressed."""
    name = listed.key.rpartition("/")[2]
    # Incremental exports share a folder of data beside their own.
    for parent in (folder, folder.resolve().parent):
        for each in (name, name.removesuffix(".gz")):
            if (file := parent / "data" / each).is_file():
                return file
    raise SeedError(folder / FILE_LIST, f"the export lacks its file data/{name}")


def _changes(content: bytes, file: Path, listed: DataFile, summary: Summary) -> Iterator[Step]:
    changes = changes_of_lines(io.BytesIO(content).readline, listed, summary.output_format)
    try:
        for number, change in enumerate(changes, 1):
            item, is_delete = (change.new_image or {}) | change.keys, change.new_image is None
            item = normalise_item(item)[0]
            yield write_of(f"{file}:{number}", summary.table_name, item, is_delete=is_delete)
    except (CommandFailed, DynamoDBError) as error:
        raise SeedError(file, error) from None


def read_records(content: bytes, input_format: str, file: Path, table: str) -> Iterator[Step]:
    """The puts for a data file in ION or DYNAMODB_JSON, as ImportTable reads it. Raises `SeedError`."""
    for batch in ObjectReader(Layout(input_format)).feed(content, is_last=True):
        for entry in batch:
            place = f"{file}:{entry.line}" if entry.line else f"{file} [{entry.item_index}]"
            if isinstance(entry, Fault):
                raise SeedError(place, entry.reason.removesuffix(REMAINDER).rstrip())
            yield write_of(place, table, entry.item)
