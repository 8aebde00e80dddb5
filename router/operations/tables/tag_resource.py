"""TagResource: tags of a table or a stream, added or replaced, all or none."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from catalog.tables.table_descriptions import (
    INVALID,
    PARTITIONS_TAG,
    TableDescription,
    check_is_filled,
    resource_not_found,
    tagged_resource,
)
from catalog.tables.tags import check_long_s, check_tag_set, checked_tags
from datamodel.api.requests.tables import TagResourceInput
from datamodel.errors import ResourceInUseError, ValidationError
from router.call import Call
from router.operations.tables.stream_tags import change_stream_tags
from router.tables.management import change_table
from runtime.cluster.catalog import RowWrite


async def handle(request: TagResourceInput, call: Call) -> bytes:
    """Tag the table or the stream."""
    arn = request.ResourceArn
    name, label = tagged_resource(arn, call.services.region, call.services.account_id)
    if not request.Tags:
        raise ValidationError("Atleast one Tag needs to be provided as Input.")
    added = checked_tags(request.Tags)
    if label is not None:
        check_long_s(added)
        await change_stream_tags(name, label, arn, call, lambda tags: {**tags, **added})
        return b""

    def tag(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        check_can_tag(table)
        tags = dict(table.tags)
        if added.get(PARTITIONS_TAG, tags.get(PARTITIONS_TAG)) != tags.get(PARTITIONS_TAG):
            raise ValidationError(
                f"{INVALID}Tag {PARTITIONS_TAG} takes effect only when a table is created"
            )
        tagged = with_tags(table, tags | added)
        check_long_s(added)
        return tagged, []

    await change_table(name, call, lambda: resource_not_found(arn), tag)
    return b""


def with_tags(table: TableDescription, tags: Mapping[str, str]) -> TableDescription:
    """The table with exactly these tags; the same object if they are what it has.

    Raises:
        ValidationError: More than a table can have.
    """
    check_tag_set(tags)
    pairs = tuple(sorted(tags.items()))
    if pairs == table.tags:
        return table
    return replace(table, tags=pairs, version=table.version + 1)


def check_can_tag(table: TableDescription) -> None:
    """Refuse to tag a table that is being created or deleted."""
    check_is_filled(table)
    if table.status in ("CREATING", "DELETING"):
        doing = "created" if table.status == "CREATING" else "deleted"
        raise ResourceInUseError(
            f"Attempt to change a resource which is still in use: Table is being {doing}: {table.name}"
        )
