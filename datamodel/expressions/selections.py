"""Which items and attributes an export takes: a key condition, a filter and a projection, each optional."""

from collections.abc import Mapping
from typing import Any

from datamodel.errors import ValidationError
from datamodel.expressions.conditions import parse_condition
from datamodel.expressions.key_conditions import bind_to_key, parse_key_expression
from datamodel.expressions.placeholders import (
    check_placeholders,
    check_placeholders_allowed,
    check_scalar_keys,
    read_placeholders,
)
from datamodel.expressions.projections import parse_projection
from datamodel.items.items import Item
from datamodel.items.key_encoding import KEYSPACE_SIZE, KeySchema, collection_range


class Selection:
    """An export's checked expressions. Query's rules apply if there is a key condition, else those of Scan.

    Attributes:
        values: The normal values, by placeholder.
    """

    def __init__(
        self,
        key_condition: str | None,
        filter_text: str | None,
        projection: str | None,
        names: Mapping[str, str] | None,
        raw_values: Mapping[str, Any] | None,
    ) -> None:
        """Parse and check all that does not depend on the table. None stands for an absent member.

        Raises:
            SerializationError, ValidationError: With the service's text.
        """
        texts = {
            "ProjectionExpression": projection,
            "FilterExpression": filter_text,
            "KeyConditionExpression": key_condition,
        }
        check_placeholders_allowed(names, raw_values, texts)
        self.values = values = read_placeholders(names, raw_values)
        self._keys = None if key_condition is None else parse_key_expression(key_condition, names)
        self._filter = (
            None if filter_text is None else parse_condition(filter_text, names, "FilterExpression")
        )
        self._projection = None if projection is None else parse_projection(projection, names)
        names_used: set[str] = set(self._projection.names_used if self._projection else ())
        values_used: set[str] = set()
        for condition in (self._keys, self._filter):
            if condition is not None:
                condition.check_values(values)
                names_used |= condition.names_used
                values_used |= condition.values_used
        check_placeholders(names, raw_values, names_used, values_used)
        if self._keys is not None:
            self._keys.check_shape()
        self._prepared = values if self._filter is None else self._filter.prepare(values)

    def key_range(self, schema: KeySchema) -> tuple[bytes, bytes] | None:
        """The keys that meet the key condition, as [start, end) without the table's prefix; None if there is none.

        Raises:
            ValidationError: The expressions do not fit the table's key.
        """
        bound = None if self._keys is None else bind_to_key(self._keys.terms(self.values), schema)
        for expression in (self._projection, self._filter):
            if expression is not None:
                check_scalar_keys(expression.nested_attributes, schema.names)
        if bound is None:
            return None
        for name in schema.names:
            if self._filter is not None and name in self._filter.top_level_attributes:
                raise ValidationError(
                    "Filter Expression can only contain non-primary key attributes: "
                    f"Primary key attribute: {name}"
                )
        start, end = collection_range(0, schema, bound.partition_value, bound.sort)
        return start[KEYSPACE_SIZE:], end[KEYSPACE_SIZE:]

    def takes(self, item: Item) -> bool:
        """Whether an item passes the filter. `key_range` applies the key condition."""
        return self._filter is None or self._filter.evaluate(item, self._prepared)

    def project(self, item: Item) -> Item:
        """The attributes of an item that are asked for."""
        return item if self._projection is None else self._projection.apply(item)
