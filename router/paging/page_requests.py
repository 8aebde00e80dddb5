"""What Query and Scan ask of each partition, and the checks of it that they share."""

from collections.abc import Iterable, Mapping
from itertools import count
from typing import Any, TypeAlias

import msgspec

from datamodel.api.requests.items import QueryInput, ScanInput
from datamodel.api.wording import ENVELOPE
from datamodel.errors import ValidationError
from datamodel.expressions import (
    Condition,
    KeyExpression,
    Projection,
    check_placeholders,
    parse_condition,
    parse_key_expression,
    parse_projection,
)
from datamodel.expressions.statement_sizes import check_value_sizes
from datamodel.items.attribute_values import EMPTY_VALUE, SEVERAL_TYPES
from datamodel.items.items import normalise_item
from router.items.legacy_parameters import LegacyCondition
from router.paging.index_reads import ESK_INVALID, Item, ReadTarget, invalid_start_key, names_to_get

# Faults of values in a start key that the service names without those words before them: those of numbers, and
# of a set's members. Source: observed by the authors of dynalite.
_NAMED_BY_ITSELF = frozenset(
    (
        "One or more parameter values were invalid: An number set  may not be empty",
        "Input collection contains duplicates",
    )
)
_OF_NUMBERS = ("The parameter cannot be converted", "Number ", "Attempting to store more than 38")

ReadRequest: TypeAlias = QueryInput | ScanInput


class PageRequest(msgspec.Struct, frozen=True):
    """The request that a page sends to each partition.

    Attributes:
        strong: Whether leaders must answer.
        reverse: From the end downwards.
        limit: Most items to evaluate, 0 for no limit.
        count_only: Whether no items are returned.
        filter: Checked filter, None if there is none.
        filter_text: Its text.
        projection: Checked projection, None if there is none.
        projection_text: Its text.
        names: ExpressionAttributeNames for both.
        values: Normal ExpressionAttributeValues for the filter.
    """

    strong: bool = False
    reverse: bool = False
    limit: int = 0
    count_only: bool = False
    filter: Condition | None = None
    filter_text: str | None = None
    projection: Projection | None = None
    projection_text: str | None = None
    names: dict[str, str] | None = None
    values: Mapping[str, Any] | None = None


def page_request(
    request: ReadRequest,
    legacy: LegacyCondition | None,
    values: Mapping[str, Any],
    key_text: str | None = None,
    *,
    reverse: bool = False,
) -> tuple[PageRequest, KeyExpression | None]:
    """Parse a request's filter, key condition and projection, and check that it uses all its placeholders.

    Args:
        request: The request.
        legacy: Its filter of the kind from before expressions.
        values: Its normal ExpressionAttributeValues.
        key_text: Its KeyConditionExpression.
        reverse: Whether it reads from the end downwards.

    Raises:
        ValidationError: With the service's text.
    """
    names, key_values = request.ExpressionAttributeNames, values
    names_used: frozenset[str] = frozenset()
    values_used: frozenset[str] = frozenset()
    item_filter, filter_text = None, request.FilterExpression
    if filter_text is not None:
        item_filter = parse_condition(filter_text, names, "FilterExpression")
        item_filter.check_values(values)
        item_filter.check_size("FilterExpression", filter_text, values)
        names_used, values_used = item_filter.names_used, item_filter.values_used
    elif legacy is not None:
        item_filter, filter_text, values = legacy.condition, legacy.text, legacy.values
    key_expression = None
    if key_text is not None:
        key_expression = parse_key_expression(key_text, names)
        key_expression.check_values(key_values)
        names_used = names_used | key_expression.names_used
        values_used = values_used | key_expression.values_used
    projection, projection_text = None, request.ProjectionExpression
    if projection_text is not None:
        projection = parse_projection(projection_text, names)
        names_used = names_used | projection.names_used
    check_placeholders(names, request.ExpressionAttributeValues, names_used, values_used)
    page = PageRequest(
        request.ConsistentRead is True,
        reverse,
        request.Limit or 0,
        request.Select == "COUNT",
        item_filter,
        filter_text,
        projection,
        projection_text,
        names,
        values,
    )
    if request.AttributesToGet is not None:
        page = _keeping(page, request.AttributesToGet)
    return page, key_expression


def check_filter_values(request: ReadRequest, page: PageRequest) -> None:
    """Refuse a value of a FilterExpression that is larger than an item. The service finds table and index first."""
    if request.FilterExpression is not None and page.values:
        check_value_sizes(page.values)


def _keeping(page: PageRequest, attributes: Iterable[str]) -> PageRequest:
    """Give a request a projection to whole attributes, with placeholders that its filter does not use."""
    taken = page.names or {}
    free = (alias for number in count() if (alias := f"#a{number}") not in taken)
    aliases = dict(zip(free, attributes, strict=False))
    return msgspec.structs.replace(page, projection_text=",".join(aliases), names=taken | aliases)


def fit_to_target(
    target: ReadTarget, request: ReadRequest, page: PageRequest
) -> tuple[PageRequest, bool]:
    """Return what each partition is asked, and whether it fetches the items behind a local index's entries.

    Items that are fetched only for the filter come back with the index's attributes alone.
    """
    if target.projected is None or target.global_index is not None:
        return page, False
    if request.Select == "ALL_ATTRIBUTES":
        return page, True
    named = names_to_get(page.projection, request.AttributesToGet)
    tested = () if page.filter is None else page.filter.top_level_attributes
    fetch = not target.projected.issuperset((*named, *tested))
    if fetch and not named:
        page = _keeping(page, sorted(target.projected))
    return page, fetch


def check_select(
    select: str | None,
    has_attributes_to_get: bool,
    has_projection: bool,
    has_index: bool,
    prefix: str,
) -> None:
    """Check `Select` against what else the request asks for.

    Args:
        select: `Select`, None for the default.
        has_attributes_to_get: Whether there is `AttributesToGet`.
        has_projection: Whether there is a `ProjectionExpression`.
        has_index: Whether there is an `IndexName`.
        prefix: What the service put before these texts until 2026: something for Query, nothing for Scan.

    Raises:
        ValidationError: With the service's text.

    Source: texts as verified on the service by moto's tests.
    """

    def fault(text: str) -> ValidationError:
        return ValidationError(prefix + text, newer=ENVELOPE + text)

    if select is None:
        return
    if select == "SPECIFIC_ATTRIBUTES":
        if not (has_attributes_to_get or has_projection):
            raise fault(
                "Must specify the AttributesToGet or ProjectionExpression "
                "when choosing to get SPECIFIC_ATTRIBUTES"
            )
        return
    what = "only the Count" if select == "COUNT" else select
    if has_attributes_to_get:
        raise fault(f"Cannot specify the AttributesToGet when choosing to get {what}")
    if has_projection:
        raise fault(f"Cannot specify the ProjectionExpression when choosing to get {what}")
    if select == "ALL_PROJECTED_ATTRIBUTES" and not has_index:
        raise fault("ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName")


def normalise_start_key(raw: Item | None) -> Item | None:
    """`ExclusiveStartKey` as a normal item.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    if raw is None:
        return None
    try:
        return normalise_item(raw)[0]
    except ValidationError as error:
        if error.message in _NAMED_BY_ITSELF or error.message.endswith("contains duplicates."):
            raise
        if error.message.startswith(_OF_NUMBERS):
            raise
        if error.message in (
            EMPTY_VALUE,
            SEVERAL_TYPES,
        ):  # these keep the words in the newer layer too
            raise ValidationError(f"{ESK_INVALID}: {error.message}") from error
        raise invalid_start_key(error) from error
