"""PutItem: write a whole item, in place of one with the same key."""

from datamodel.api.requests.items import PutItemInput
from datamodel.items.items import normalise_read_only
from proto.wire.messages import PUT
from router.call import Call
from router.items.write_path import (
    NO_EXPRESSIONS,
    check_expressions,
    check_parameters,
    is_plain,
    returns_old,
    send_write,
)


def handle(request: PutItemInput, call: Call) -> None:
    """Normalise the item once, here; what is stored is what is read back."""
    plain = is_plain(request)
    if not plain:
        check_parameters(request, None, None)
    item, size = normalise_read_only(request.Item)
    returns = returns_old(request.ReturnValues)
    expressions = NO_EXPRESSIONS if plain else check_expressions(request, None)
    send_write(call, request, PUT, item, size, expressions, returns)
