"""UntagResource: tags of a table or a stream, taken away; keys that it does not have do not matter."""

from collections.abc import Mapping, Sequence

from catalog.tables.table_descriptions import TableDescription, resource_not_found, tagged_resource
from catalog.tables.tags import checked_tag_keys
from datamodel.api.requests.tables import UntagResourceInput
from datamodel.errors import ValidationError
from router.call import Call
from router.operations.tables.stream_tags import change_stream_tags
from router.operations.tables.tag_resource import check_can_tag, with_tags
from router.tables.management import change_table
from runtime.cluster.catalog import RowWrite


async def handle(request: UntagResourceInput, call: Call) -> bytes:
    """Untag the table or the stream."""
    arn = request.ResourceArn
    name, label = tagged_resource(arn, call.services.region, call.services.account_id)
    if not request.TagKeys:
        raise ValidationError("Atleast one Tag Key needs to be provided as Input.")
    gone = checked_tag_keys(request.TagKeys)

    def left(tags: Mapping[str, str]) -> dict[str, str]:
        return {key: value for key, value in tags.items() if key not in gone}

    if label is not None:
        await change_stream_tags(name, label, arn, call, left)
        return b""

    def untag(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        check_can_tag(table)
        return with_tags(table, left(dict(table.tags))), []

    await change_table(name, call, lambda: resource_not_found(arn), untag)
    return b""
