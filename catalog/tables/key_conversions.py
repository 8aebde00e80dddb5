"""The rows of a key conversion, which gives a table another secret. Pure.

                     the table's name       hidden
    while it copies  `converts_to`          the copy: CREATING, `is_loading`, `converted_from`
    afterwards       `converted_from`       the old row: DELETING, `converts_to`

The job has the table's name and its old id throughout. `admin.control.key_conversion` writes these rows.
"""

from dataclasses import replace
from operator import attrgetter
from typing import Final

from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ResourceInUseError

COPY_ID: Final = "copy_id"
"""The argument of the job that has the id of the copy."""

_HIDDEN: Final = "~"
"""No client can use a name with this character, which sorts behind all that a client can use."""


def hidden_name(name: str, table_id: int) -> str:
    """Return the name of a table's hidden row that has this id: its copy, or its old row."""
    return f"{_HIDDEN}{name}{_HIDDEN}{table_id}"


def is_hidden(name: str) -> bool:
    """Return whether a name is that of a hidden row."""
    return name.startswith(_HIDDEN)


def visible_name(name: str) -> str:
    """Return the name under which clients know a table, from that of any of its rows."""
    return name.split(_HIDDEN)[1] if is_hidden(name) else name


def copy_row(table: TableDescription, copy_id: int, uuid: str, secret: bytes) -> TableDescription:
    """Return the row into which a table is loaded. It has what shapes the items, and none of the settings."""
    return TableDescription(
        hidden_name(table.name, copy_id),
        copy_id,
        uuid,
        "CREATING",
        replace(table.key_schema, secret=secret),
        table.attribute_definitions,
        "PAY_PER_REQUEST",
        table.created_ms,
        local_indexes=table.local_indexes,
        global_indexes=tuple(replace(each, is_added=False) for each in table.global_indexes),
        next_index_number=table.next_index_number,
        is_loading=True,
        encryption=table.encryption,
        converted_from=table.table_id,
    )


def with_copy(table: TableDescription, copy_id: int) -> TableDescription:
    """Return the next version of a table, whose partitions record their changes for a copy. 0 ends that."""
    return replace(
        table,
        converts_to=copy_id,
        is_fenced=False,
        version=table.version + 1,
        rules_version=table.rules_version + 1,
    )


def why_copy_is_useless(table: TableDescription, copy: TableDescription) -> str:
    """Return which change of a table its copy cannot follow; empty if there is none."""
    if _kept_indexes(table) != _kept_indexes(copy):
        return "its indexes have changed"
    if table.kms_key != copy.kms_key:
        return "its KMS key has changed"
    if table.quarantine is not None:
        return "it is in quarantine"
    return ""


def check_copy_can_follow(table: TableDescription, changed: TableDescription) -> None:
    """Raise `ResourceInUseError` for a client's change of a table that its key conversion could not take along."""
    if not table.converts_to or changed.status == "DELETING":
        return
    for what, part in (
        ("indexes", _kept_indexes),
        ("KMS key", attrgetter("kms_key")),
        ("replicas", _regions),
    ):
        if part(table) != part(changed):
            raise ResourceInUseError(
                f"The {what} of table {table.name} cannot be changed while its keys are being converted"
            )


def _kept_indexes(table: TableDescription) -> list[int]:
    return [index.number for index in table.global_indexes if index.status != "DELETING"]


def _regions(table: TableDescription) -> tuple[bool, list[str] | None]:
    """Return whether a table is strong, and else the regions of its other replicas; None if it is regional."""
    replication = table.replication
    others = None if replication is None else [each.region for each in replication.replicas]
    return table.strong is not None, others
