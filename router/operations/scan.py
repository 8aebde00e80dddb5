"""Scan: all items of a table or index, or of one segment of it, in the order of keys."""

from datamodel.api.requests.items import ScanInput
from datamodel.errors import ValidationError
from datamodel.expressions import (
    check_placeholders_allowed,
    read_placeholders,
)
from router.call import Call
from router.items.legacy_parameters import (
    check_attributes_to_get,
    check_mixing,
    filter_condition,
)
from router.paging.page_answers import serve_page
from router.paging.page_requests import (
    check_select,
    normalise_start_key,
    page_request,
)
from router.paging.scan_plans import CheckedScan, plan


def handle(request: ScanInput, call: Call) -> None:
    """Read a page of the table."""
    serve_page(call, check(request), plan)


def check(request: ScanInput) -> CheckedScan:
    """Check and parse all of a request that does not depend on its table.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    names, raw_values = request.ExpressionAttributeNames, request.ExpressionAttributeValues
    expressions = {
        "ProjectionExpression": request.ProjectionExpression,
        "FilterExpression": request.FilterExpression,
    }
    check_mixing(
        expressions,
        {
            "AttributesToGet": request.AttributesToGet,
            "ScanFilter": request.ScanFilter,
            "ConditionalOperator": request.ConditionalOperator,
        },
    )
    check_placeholders_allowed(names, raw_values, expressions)
    if request.AttributesToGet is not None:
        check_attributes_to_get(request.AttributesToGet)
    legacy = filter_condition(request.ScanFilter, request.ConditionalOperator)
    start_key = normalise_start_key(request.ExclusiveStartKey)
    values = read_placeholders(names, raw_values)
    page, _ = page_request(request, legacy, values)
    check_select(
        request.Select,
        request.AttributesToGet is not None,
        request.ProjectionExpression is not None,
        request.IndexName is not None,
        "",
    )
    _check_segment(request.Segment, request.TotalSegments)
    return CheckedScan(request, page, start_key)


def _check_segment(segment: int | None, total: int | None) -> None:
    if segment is None:
        if total is not None:
            raise ValidationError(
                "The Segment parameter is required but was not present in the request "
                "when parameter TotalSegments is present"
            )
    elif total is None:
        raise ValidationError(
            "The TotalSegments parameter is required but was not present in the request "
            "when Segment parameter is present"
        )
    elif segment >= total:
        text = "The Segment parameter is zero-based and must be less than parameter TotalSegments"
        raise ValidationError(
            f"{text}: Segment: {segment} is not less than TotalSegments: {total}", newer=text
        )
