"""DeleteItem: remove the item with a key, if there is one."""

from datamodel.api.requests.items import DeleteItemInput
from datamodel.items.items import normalise_item
from proto.wire.messages import DELETE
from router.call import Call
from router.items.write_path import check_expressions, check_parameters, returns_old, send_write


def handle(request: DeleteItemInput, call: Call) -> None:
    """Delete the item. Deleting an item that does not exist succeeds."""
    check_parameters(request, None, None)
    key, _ = normalise_item(request.Key)
    returns = returns_old(request.ReturnValues)
    expressions = check_expressions(request, None)
    send_write(call, request, DELETE, key, 0, expressions, returns)
