"""Consumed capacity as DynamoDB bills it, and as `ReturnConsumedCapacity` shows it.

Source: docs of the service's capacity units, and measurements of the service where they are silent.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from datamodel.limits import READ_UNIT_BYTES, WRITE_UNIT_BYTES

SHOW_TOTAL = "TOTAL"
SHOW_INDEXES = "INDEXES"


class IndexName(NamedTuple):
    """An index of a table, of any kind. What is consumed of a vector index is bytes, and is in no total."""

    name: str
    is_global: bool = False
    is_vector: bool = False


IndexUnits: TypeAlias = Sequence[tuple[IndexName, float]]
"""Each index that a request touched, and the capacity units that it consumed of that."""


def read_units(size_bytes: int, strong: bool) -> float:
    """Units of one read: per 4 KB begun, at least one; half when eventually consistent.

    Args:
        size_bytes: Item size for a GetItem, sum of all evaluated items for a page of Query or Scan.
        strong: Whether the read was strongly consistent.
    """
    units = (size_bytes + READ_UNIT_BYTES - 1) // READ_UNIT_BYTES or 1
    return float(units) if strong else units / 2


def write_units(old_size_bytes: int, new_size_bytes: int) -> float:
    """Units of one write: per KB begun of the larger of the item before and after, at least one."""
    size_bytes = old_size_bytes if old_size_bytes > new_size_bytes else new_size_bytes
    return float((size_bytes + WRITE_UNIT_BYTES - 1) // WRITE_UNIT_BYTES or 1)


def consumed_capacity(
    show: str | None,
    table_name: str,
    units: float,
    indexes: IndexUnits = (),
    failed_units: float = 0.0,
    member: str = "",
) -> bytes:
    """The member `"ConsumedCapacity":{...}` of an answer; empty unless asked for.

    Args:
        show: `ReturnConsumedCapacity` of the request.
        table_name: The table's name or ARN, as the client gave it: the answer repeats it. Needs no escaping:
            neither has a character that does.
        units: What the request consumed of the table itself.
        indexes: What it consumed of indexes.
        failed_units: What parts of it consumed that failed: these are in no more than the total.
        member: In transactions, the one that shows units beside CapacityUnits: which kind they are of.
    """
    total = units + failed_units
    for index, index_units in indexes:
        if not index.is_vector:
            total += index_units
    if show == SHOW_TOTAL:
        text = f'"ConsumedCapacity":{{"TableName":"{table_name}",{_shown(total, member)}}}'
    elif show == SHOW_INDEXES:
        text = (
            f'"ConsumedCapacity":{{"TableName":"{table_name}",{_shown(total, member)},'
            f'"Table":{{{_shown(units, member)}}}{_shown_indexes(indexes, member)}}}'
        )
    else:
        return b""
    return text.encode()


def consumed_capacities(
    show: str | None,
    consumed: Iterable[tuple[str, float]],
    indexes: Mapping[str, Mapping[IndexName, float]] | None = None,
    failed: Mapping[str, float] | None = None,
    member: str = "",
) -> bytes:
    """The member `"ConsumedCapacity":[{...},...]` of an answer on several tables; empty unless asked for.

    Args:
        show: `ReturnConsumedCapacity` of the request.
        consumed: Name (as the client gave it) and units of each table itself.
        indexes: By those names, each index touched and its units.
        failed: By those names, the units of parts of the request that failed.
        member: See `consumed_capacity`.
    """
    if show not in (SHOW_TOTAL, SHOW_INDEXES):
        return b""
    title = b'"ConsumedCapacity":'
    return b"%b[%b]" % (
        title,
        b",".join(
            consumed_capacity(
                show,
                name,
                units,
                tuple((indexes or {}).get(name, {}).items()),
                (failed or {}).get(name, 0.0),
                member,
            ).removeprefix(title)
            for name, units in consumed
        ),
    )


def _shown(units: float, member: str) -> str:
    return f'"CapacityUnits":{units},"{member}":{units}' if member else f'"CapacityUnits":{units}'


def _shown_indexes(indexes: IndexUnits, member: str) -> str:
    shown = ""
    for kind, is_global in (("LocalSecondaryIndexes", False), ("GlobalSecondaryIndexes", True)):
        entries = ",".join(
            f'"{index.name}":{{{_shown(units, member)}}}'
            for index, units in indexes
            if index.is_global is is_global and not index.is_vector
        )
        if entries:
            shown += f',"{kind}":{{{entries}}}'
    vectors = ",".join(
        f'"{index.name}":{{"VectorWriteRequestBytes":{size}}}'
        for index, size in indexes
        if index.is_vector
    )
    return f'{shown},"VectorIndexes":{{{vectors}}}' if vectors else shown
