"""Makes the rows of a strong table from one another, and copies the settings that all its regions share.

Shared are the key, the indexes, time to live, billing mode, throughput and class. Tags, deletion protection, the
policy and the stream belong to one row.
"""

from dataclasses import replace
from typing import Any, Final, TypeGuard

from catalog.stretch import StrongTable
from catalog.tables.table_descriptions import PARTITIONS_TAG, Provisioned, TableDescription

_STRUCTURE: Final = (
    "key_schema",
    "attribute_definitions",
    "local_indexes",
    "global_indexes",
    "next_index_number",
    "time_to_live",
    "billing_mode",
    "on_demand_since_ms",
    "switches_ms",
    "table_class",
    "table_class_ms",
    "keys_converted_ms",
    "may_have_old_scans",
)
_THROUGHPUT: Final = (
    "read_units",
    "write_units",
    "increased_ms",
    "decreased_ms",
    "decreases",
    "max_read_units",
    "max_write_units",
    "warm_read_units",
    "warm_write_units",
    "is_warm_asked",
)
"""The fields that say the throughput, in a table and in a global index alike."""


def _fields(row: Provisioned, names: tuple[str, ...]) -> dict[str, Any]:
    return {name: getattr(row, name) for name in names}


def belong_together(
    replica: TableDescription, stretch: TableDescription | None
) -> TypeGuard[TableDescription]:
    """Return whether a region's row and a row of the stretch cluster are of the same strong table."""
    return (
        stretch is not None
        and replica.strong is not None
        and stretch.strong is not None
        and (replica.name, replica.strong.global_id) == (stretch.name, stretch.strong.global_id)
        and replica.key_schema.secret == stretch.key_schema.secret
    )


def _new_row(
    source: TableDescription, strong: StrongTable, uuid: str, now_ms: int
) -> TableDescription:
    """Return a row in status CREATING and without an id, which has the shared settings of another one."""
    return TableDescription(
        name=source.name,
        table_id=0,
        uuid=uuid,
        status="CREATING",
        created_ms=now_ms,
        strong=strong,
        **_fields(source, (*_STRUCTURE, *_THROUGHPUT)),
    )


def new_stretch_row(source: TableDescription, uuid: str, now_ms: int) -> TableDescription:
    """Return the stretch row, still without an id, for a region's table that is ENTERING. It is loading."""
    assert source.strong is not None, "the router has named the members"
    row = _new_row(source, replace(source.strong, region=""), uuid, now_ms)
    tags = tuple(tag for tag in source.tags if tag[0] == PARTITIONS_TAG)
    return replace(row, tags=tags, is_loading=True)


def new_replica_row(
    stretch: TableDescription, region: str, uuid: str, now_ms: int
) -> TableDescription:
    """Return a region's replica row, still without an id, for a stretch row."""
    assert stretch.strong is not None, "it is a stretch row"
    strong = replace(stretch.strong, region=region)
    if strong.home == region:
        # The table is on its way here. A row gets that phase only together with the job that converts it.
        strong = replace(strong, phase="STRONG", home="")
    return _new_row(stretch, strong, uuid, now_ms)


def with_shared_settings(replica: TableDescription, stretch: TableDescription) -> TableDescription:
    """Return a replica row with the members and shared settings of its stretch row.

    Status, phase and version stay. So does the region's own throughput, of the table and of the indexes that it
    has already, unless a client has changed the throughput or the billing mode since the last copy.
    """
    mine, theirs = replica.strong, stretch.strong
    assert mine is not None, "it is a replica row"
    assert theirs is not None, "it is a stretch row"
    strong = replace(theirs, region=mine.region, phase=mine.phase, home=mine.home)
    copied = replace(replica, strong=strong, **_fields(stretch, _STRUCTURE))
    if (
        mine.throughput_version != theirs.throughput_version
        or replica.billing_mode != stretch.billing_mode
    ):
        return replace(copied, **_fields(stretch, _THROUGHPUT))
    own = {index.number: _fields(index, _THROUGHPUT) for index in replica.global_indexes}
    indexes = (replace(index, **own.get(index.number, {})) for index in stretch.global_indexes)
    return replace(copied, global_indexes=tuple(indexes))


def with_all_settings(replica: TableDescription, stretch: TableDescription) -> TableDescription:
    """Return a replica row with the shared settings of a stretch row, and its throughput in any case."""
    return replace(replica, **_fields(stretch, (*_STRUCTURE, *_THROUGHPUT)))


def with_own_throughput(stretch: TableDescription, replica: TableDescription) -> TableDescription:
    """Return a stretch row with the throughput that a region has, which its auto scaling may have changed."""
    own = with_shared_settings(replica, stretch)
    return replace(stretch, global_indexes=own.global_indexes, **_fields(own, _THROUGHPUT))


def with_client_change(before: TableDescription, after: TableDescription) -> TableDescription:
    """Return a stretch row that a client has changed, marked so that all regions copy a changed throughput."""
    assert after.strong is not None, "it is a stretch row"
    known = {index.number: index for index in before.global_indexes}
    pairs: list[tuple[Provisioned, Provisioned]] = [(before, after)]
    pairs += [(known.get(index.number, index), index) for index in after.global_indexes]
    if all(_fields(old, _THROUGHPUT) == _fields(new, _THROUGHPUT) for old, new in pairs):
        return after
    version = after.strong.throughput_version + 1
    return replace(after, strong=replace(after.strong, throughput_version=version))
