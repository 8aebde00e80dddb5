"""Writes items as Parquet files with pyarrow."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from cli.analytics.cells import row_of
from cli.analytics.columns import EXTRA_COLUMN, TYPES_COLUMN, Column, Form, Layout
from datamodel.items.items import Item

ROW_GROUP_BYTES: Final = 32 << 20
"""The rows that are in memory before they are written. Readers work on one row group in each thread."""
ROW_GROUPS_MAX: Final = 32
"""A file ends after so many, because their statistics stay in memory until then."""
UNFINISHED: Final = ".unfinished"
"""The end of the names of files. Whoever has written all files of a table renames them."""


def write_files(
    batches: Iterable[Sequence[Item]], layout: Layout, folder: Path, about: Mapping[str, str]
) -> list[Path]:
    """Write the items into a folder, in at least one file, and return the files. Raises `OSError`.

    `about` becomes the metadata of each file.
    """
    schema = _schema(layout, pa.json_()).with_metadata(about)
    groups = _row_groups(batches, layout, schema)
    paths: list[Path] = []
    for first in groups:
        paths.append(folder / f"part-{len(paths):05d}{UNFINISHED}")
        with (
            paths[-1].open("xb") as file,
            pq.ParquetWriter(file, schema, compression="zstd") as writer,
        ):
            for group in chain([first], islice(groups, ROW_GROUPS_MAX - 1)):
                writer.write_table(group)
    return paths


def _row_groups(batches: Iterable[Sequence[Item]], layout: Layout, schema: Any) -> Iterator[Any]:
    """Yield the rows as tables of Arrow; one without rows if there are none."""
    # pyarrow builds no JSON inside lists and structs, but takes text for it afterwards.
    row_type = pa.struct(_schema(layout, pa.string()))
    waiting: list[Any] = []
    size = 0
    for batch in batches:
        if size >= ROW_GROUP_BYTES:
            yield pa.Table.from_batches(waiting, schema)
            waiting, size = [], 0
        rows = pa.array([row_of(item, layout) for item in batch], row_type)
        waiting.append(pa.RecordBatch.from_struct_array(rows.view(pa.struct(schema))))
        size += rows.get_total_buffer_size()
    yield pa.Table.from_batches(waiting, schema)


def _schema(layout: Layout, json_type: Any) -> Any:
    own = [EXTRA_COLUMN, TYPES_COLUMN] if layout.has_extra else [TYPES_COLUMN]
    return pa.schema(
        [*_fields(layout.columns, json_type), *(pa.field(name, json_type) for name in own)]
    )


def _fields(columns: Mapping[str, Column], json_type: Any) -> list[Any]:
    return [_field(column, json_type, {"dynamodb.name": name}) for name, column in columns.items()]


def _field(column: Column, json_type: Any, metadata: Mapping[str, str]) -> Any:
    """Return a field whose metadata tells sets from lists, and numbers in text from strings."""
    stored = json_type
    match column.form:
        case Form.TEXT:
            stored = pa.string()
        case Form.INTEGER:
            stored = pa.int64()
        case Form.DECIMAL:
            stored = pa.decimal128(column.precision, column.scale)
        case Form.BINARY:
            stored = pa.binary()
        case Form.BOOLEAN:
            stored = pa.bool_()
        case Form.LIST:
            assert column.element is not None
            stored = pa.list_(_field(column.element, json_type, {}))
        case Form.STRUCT:
            stored = pa.struct(_fields(column.fields, json_type))
        case Form.JSON:
            pass
    kinds = " ".join(column.kinds) or "NULL"
    return pa.field(column.name, stored, metadata={**metadata, "dynamodb.types": kinds})
