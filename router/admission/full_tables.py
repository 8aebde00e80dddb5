"""Refuses the writes that can add bytes to a table whose quota of them is used up."""

from datamodel.errors import ItemCollectionSizeLimitExceededError
from datamodel.expressions import read_update
from proto.wire.messages import PUT, UPDATE, Action
from router.routing.partition_map import TableEntry


def check_adds_nothing(entry: TableEntry, action: Action) -> None:
    """Check an action on a table that has a `why_full`. The old item is unknown here, so the kind decides.

    Raises:
        ItemCollectionSizeLimitExceededError: It is a put, or an update that does more than remove.
            Every write of DynamoDB can end with this error, and SDKs do not take it for throttling.
    """
    if action.kind == PUT or (action.kind == UPDATE and not _only_removes(action)):
        raise ItemCollectionSizeLimitExceededError(entry.why_full)


def _only_removes(action: Action) -> bool:
    return action.update is not None and not read_update(action.update, action.names).creates_item
