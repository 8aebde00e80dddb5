"""ListTagsOfResource: all tags of a table or a stream. There are never so many that a second page is needed."""

from collections.abc import Mapping
from typing import Any

from catalog.tables.table_descriptions import check_is_filled, resource_not_found, tagged_resource
from datamodel.api.requests.tables import ListTagsOfResourceInput
from router.call import Call
from router.operations.tables.stream_tags import stream_tags
from router.tables.management import fetch_or_recall


async def handle(request: ListTagsOfResourceInput, call: Call) -> Mapping[str, Any]:
    """List the tags; a NextToken is ignored, as the service does with one it did not give."""
    arn = request.ResourceArn
    name, label = tagged_resource(arn, call.services.region, call.services.account_id)
    if label is not None:
        return _shown(await stream_tags(name, label, arn, call))
    table = await fetch_or_recall(name, call)
    if table is None:
        raise resource_not_found(arn)
    check_is_filled(table)
    return _shown(table.tags)


def _shown(tags: tuple[tuple[str, str], ...]) -> Mapping[str, Any]:
    return {"Tags": [{"Key": key, "Value": value} for key, value in tags]}
