"""Finds erased keys in the progress of `quorate items` and `quorate copy`, for an erasure's report.

A job cannot resume without its position, so the keys stay. The rows' formats are the commands' own. Here they
count only as JSON, plain or compressed, in which a key is a map from the names of its attributes.
"""

import zlib
from base64 import b64decode
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from msgspec import DecodeError, json

from admin.control.features import AdminContext
from admin.control.jobs import NotYet
from catalog.erasures.rows import ErasureRow
from catalog.tables.state_tables import COPY_STATE_TABLE, ITEMS_STATE_TABLE
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import DynamoDBError
from datamodel.items.attribute_values import AttributeValue, normalise_value
from datamodel.items.erased_keys import Matcher
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import collection_range
from proto.admin_pb2 import ErasureHolder
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.table_client import TableClient

PAGE_BYTES: Final = 256 << 10
PLAIN_BYTES_MAX: Final = 32 << 20
"""No command writes a row that is larger when it is decompressed. The rest of one is not read."""
_REMEDIES: Final = {
    ITEMS_STATE_TABLE: "a job has noted their keys; `quorate items forget` removes it",
    COPY_STATE_TABLE: "a follower has noted their keys; delete its row when it has ended",
}


async def state_holders(
    context: AdminContext, rows: Sequence[ErasureRow]
) -> dict[str, list[ErasureHolder]]:
    """Return the state tables that have keys of each of a table's erasures, by their ids."""
    found = defaultdict[str, list[ErasureHolder]](list)
    matcher = Matcher((row.keys, row.erasure_id) for row in rows)
    for name, remedy in _REMEDIES.items():
        state = context.catalog.view.tables.get(name)
        if state is None or state.key_schema.partition_type != "S":
            continue
        try:
            values = await _noted_values(context, state, rows[0].table_name)
            ids = {each for value in values for each in matcher.matching(value)}
            text = f"{name}: {remedy}"
        except (NotYet, CatalogUnavailable) as error:
            ids, text = {row.erasure_id for row in rows}, f"{name} cannot be read: {error}"
        for each in ids:
            found[each].append(ErasureHolder(kind="state table", name=text))
    return found


async def _noted_values(
    context: AdminContext, state: TableDescription, table_name: str
) -> list[AttributeValue]:
    """Return the partition keys in the rows about a table; all keys' attributes if the table is gone."""
    if state.is_remote:
        raise NotYet("it is a strong table")
    table = context.catalog.view.tables.get(table_name)
    wanted = None if table is None else table.key_schema.partition_name
    client, values = TableClient(context.catalog, context.client, state, NotYet), []
    start, end = collection_range(state.table_id, state.key_schema, {"S": table_name})
    while start < end:
        bodies, start, end = await client.page(start, end, PAGE_BYTES)
        for value in (value for body in bodies for value in decode_item(body).values()):
            with suppress(zlib.error, RecursionError):
                content: object = value
                if "B" in value:
                    content = zlib.decompressobj().decompress(
                        b64decode(value["B"]), PLAIN_BYTES_MAX
                    )
                values += [each for name, each in _attributes(content) if wanted in (None, name)]
    return values


def _attributes(content: object) -> Iterator[tuple[str, AttributeValue]]:
    """Yield the names and normal values of the key attributes in decoded JSON, also in the JSON of its texts."""
    match content:
        case str() | bytes():
            with suppress(DecodeError, UnicodeDecodeError):
                yield from _attributes(json.decode(content))
        case list():
            for each in content:
                yield from _attributes(each)
        case dict():
            for name, each in content.items():
                match each:
                    case {"S": str()} | {"N": str()} | {"B": str()}:
                        with suppress(DynamoDBError):
                            yield name, normalise_value(each)[0]
                    case _:
                        yield from _attributes(each)
        case _:
            pass
