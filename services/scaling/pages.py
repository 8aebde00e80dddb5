"""The filters and page sizes that Application Auto Scaling's listings accept."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeVar

from datamodel.listings import Listing, if_more
from services.scaling.faults import InvalidNextToken, InvalidRequest
from services.scaling.requests import DescribeRequest

PAGE_MAX: Final = 50
POLICIES_PAGE_MAX: Final = 10
"""Maximum entries on a page, and maximum policies on a page."""

Entry = TypeVar("Entry")


def check_filter(request: DescribeRequest, resources: Sequence[str] | str | None) -> None:
    """Refuse a dimension without the resource that it is of.

    Raises:
        InvalidRequest: There is no resource.
    """
    if request.ScalableDimension is not None and not resources:
        what = "a resource ID" if isinstance(resources, str | None) else "resource IDs"
        raise InvalidRequest(f"Scalable dimension cannot be provided without {what}.")


def requested_page(
    entries: Mapping[str, Entry], request: DescribeRequest, most: int = PAGE_MAX
) -> tuple[list[Entry], dict[str, Any]]:
    """The entries of the page that a request asks for, and `NextToken` if there are more.

    Raises:
        InvalidRequest: It asks for more than `most`, or for none.
        InvalidNextToken: The token is not one of such a request.
    """
    count = most if request.MaxResults is None else request.MaxResults
    if not 1 <= count <= most:
        rule = f"greater than or equal to {1}" if count < 1 else f"less than or equal to {most}"
        raise InvalidRequest(
            f"1 validation error detected: Value '{count}' at 'maxResults' failed to satisfy constraint: "
            f"Member must have value {rule}"
        )
    listing = Listing(type(request).__name__, InvalidNextToken)
    page, token = listing.page(entries, request.NextToken, count)
    return page, if_more("NextToken", token)
