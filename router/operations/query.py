"""Query: items of one partition key, in the order of the sort key."""

from functools import partial

from datamodel.api.requests.items import QueryInput
from datamodel.errors import ValidationError
from datamodel.expressions import (
    KeyExpression,
    check_placeholders_allowed,
    parse_key_expression,
    read_placeholders,
)
from router.call import Call
from router.items.legacy_parameters import (
    LegacyKeyConditions,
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
    check_select(
        request.Select,
        request.AttributesToGet is not None,
        request.ProjectionExpression is not None,
        request.IndexName is not None,
        _PREFIX,
    )
    if request.KeyConditionExpression is None and request.KeyConditions is None:
        raise ValidationError(
            "Either the KeyConditions or KeyConditionExpression parameter must be specified "
            "in the request."
        )
    values = read_placeholders(names, raw_values)
    key_expression: KeyExpression | None = None
    if request.KeyConditionExpression is not None:
        key_expression = parse_key_expression(request.KeyConditionExpression, names)
    reverse = request.ScanIndexForward is False
    page = page_request(request, legacy, values, key_expression, reverse=reverse)
    if key_expression is None:
        assert request.KeyConditions is not None, "checked before"
        keys = LegacyKeyConditions(request.KeyConditions, request.IndexName is not None)
        return CheckedQuery(
            request, page, start_key, keys.attributes, keys.bind, keys.bind_to_index
        )
    key_expression.check_shape()
    return CheckedQuery(
        request,
        page,
        start_key,
        key_expression.attributes,
        partial(key_expression.bind, values),
        partial(key_expression.bind_to_index, values),
    )
