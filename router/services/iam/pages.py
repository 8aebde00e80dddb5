"""The pages of IAM's listings, which requests choose with `MaxItems` and `Marker`."""

from collections.abc import Callable, Iterable
from hashlib import sha256
from typing import Final, TypeVar

from catalog.identities.rows import EntityT
from datamodel.api.query_errors import InvalidParameter
from datamodel.listings import Listing, page_of
from router.services.iam.calls import IamCall, Result

DEFAULT_ITEMS: Final = 100
MARKER_LENGTH_MAX: Final = 320
"""The service model's limit for a marker in a request."""

_T = TypeVar("_T")


def page(
    call: IamCall, items: Iterable[_T], key: Callable[[_T], str], items_max: int = 1000
) -> tuple[list[_T], Result]:
    """Return the items of the requested page, and the result's `IsTruncated` and `Marker`.

    Args:
        call: Has the parameters.
        items: All items, in any order.
        key: Returns an item's unique, non-empty sort key.
        items_max: The page is no longer than this, whatever `MaxItems` says.

    Raises:
        InvalidParameter: The marker does not come from this operation.
    """
    listing = Listing(call.action, lambda: InvalidParameter("Invalid Marker."))
    after = listing.key_in(call.parameters.get("Marker"))
    count = min(call.parameters.get("MaxItems", DEFAULT_ITEMS), items_max)
    found, last = page_of({_shortened(key(item)): item for item in items}, after, count)
    return found, {"IsTruncated": last is not None, "Marker": listing.token_of(last)}


def entity_page(
    call: IamCall, entities: Iterable[EntityT], items_max: int = 1000
) -> tuple[list[EntityT], Result]:
    """Return a `page` of the entities under the call's `PathPrefix`, ordered by name."""
    prefix = call.parameters.get("PathPrefix", "/")
    under = (each for each in entities if each.path.startswith(prefix))
    return page(call, under, lambda each: f"{each.name.lower()} {each.id}", items_max)


def _shortened(key: str) -> bytes:
    """A long ARN or tag key would not fit into a marker."""
    data, length_max = key.encode(), MARKER_LENGTH_MAX // 2
    return data if len(data) <= length_max else data[:length_max] + sha256(data).digest()
