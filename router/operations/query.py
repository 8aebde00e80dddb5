"""Query: items of one partition key, in the order of the sort key."""

from datamodel.api.requests.items import QueryInput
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
    key_conditions,
)
from router.paging.page_answers import serve_page
from router.paging.page_requests import (
    check_select,
    normalise_start_key,
    page_request,
)
from router.paging.query_plans import CheckedQuery, plan

_PREFIX = "1 validation error detected: "


def handle(request: QueryInput, call: Call) -> None:
    """Read a page of the item collection."""
    serve_page(call, check(request), plan)


def check(request: QueryInput) -> CheckedQuery:
    """Check and parse all of a request that does not depend on its table.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    names, raw_values = request.ExpressionAttributeNames, request.ExpressionAttributeValues
    expressions = {
        "ProjectionExpression": request.ProjectionExpression,
        "FilterExpression": request.FilterExpression,
        "KeyConditionExpression": request.KeyConditionExpression,
    }
    check_mixing(
        expressions,
        {
            "AttributesToGet": request.AttributesToGet,
            "QueryFilter": request.QueryFilter,
            "ConditionalOperator": request.ConditionalOperator,
            "KeyConditions": request.KeyConditions,
        },
    )
    check_placeholders_allowed(names, raw_values, expressions)
    legacy = filter_condition(request.QueryFilter, request.ConditionalOperator)
    start_key = normalise_start_key(request.ExclusiveStartKey)
    if request.AttributesToGet is not None:
        check_attributes_to_get(request.AttributesToGet)
    values = read_placeholders(names, raw_values)
    reverse = request.ScanIndexForward is False
    page, keys = page_request(
        request, legacy, values, request.KeyConditionExpression, reverse=reverse
    )
    terms = None if request.KeyConditions is None else key_conditions(request.KeyConditions)
    check_select(
        request.Select,
        request.AttributesToGet is not None,
        request.ProjectionExpression is not None,
        request.IndexName is not None,
        _PREFIX,
    )
    if keys is not None:
        keys.check_shape()
        terms = keys.terms(values)
    if terms is None:
        raise ValidationError(
            "Either the KeyConditions or KeyConditionExpression parameter must be specified "
            "in the request."
        )
    return CheckedQuery(request, page, start_key, terms)
