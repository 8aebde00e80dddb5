"""The sizes that the service gives an expression with its names and values, whatever the item.

An update may be no larger than an item. It counts what SET and ADD name: the distinct names of each target, and
each use of a value. A path that is read counts nothing, nor does what it leads to.

Source: measured on the service by the authors of ExtendDB (December 2026).
"""

from collections.abc import Iterable, Mapping

from datamodel.errors import ValidationError
from datamodel.expressions.syntax_tree import Action, Value, operands_in
from datamodel.items.attribute_values import AttributeValue, value_size
from datamodel.limits import ITEM_SIZE_BYTES_MAX


def statement_size(actions: Iterable[Action]) -> tuple[int, tuple[str, ...]]:
    """Return a checked update's size in bytes without its placeholders' values, and those placeholders.

    A placeholder is listed once for each time that its value counts.
    """
    size = 0
    values: list[str] = []
    for action in actions:
        if action.section in ("SET", "ADD"):
            size += sum(
                len(name.encode()) for name in {*action.path.elements} if isinstance(name, str)
            )
            values += [each.name for each in operands_in(action.value) if isinstance(each, Value)]
    return size, tuple(values)


def check_value_sizes(values: Mapping[str, AttributeValue]) -> None:
    """Refuse a list or map among normal ExpressionAttributeValues whose members would not fit into an item."""
    for name, value in values.items():
        members = value.get("M") or value.get("L")
        # The bytes that a list or map adds to its members do not count at the top.
        if (
            members
            and value_size(value) - value_size({"L": []}) - len(members) > ITEM_SIZE_BYTES_MAX
        ):
            raise ValidationError(
                "ExpressionAttributeValues contains invalid value: "
                f"Item size has exceeded the maximum allowed size for key {name}"
            )
