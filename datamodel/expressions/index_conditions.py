"""Key conditions on a global index, whose key may have several partition and several sort key attributes.

Every partition key attribute is compared by =; of the sort key attributes any number from the first on, all by =
but the last of them, which may have any operator.

Source: texts and order for keys of several attributes as observed on the service by the authors of ExtendDB and of
dynamodb-conformance (October 2026); keys of one attribute have the texts of a table's key.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue, value_size
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import (
    SORT_KEY_TOO_LONG,
    SortCondition,
    check_partition_value,
    check_sort_value,
)
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX, SORT_KEY_SIZE_BYTES_MAX

_INVALID = "One or more parameter values were invalid: "
_PARTITION_KEYS_TOO_LONG = (
    f"{_INVALID}Aggregated size of all hash keys has exceeded the size limit of "
    f"{PARTITION_KEY_SIZE_BYTES_MAX} bytes"
)


@dataclass(frozen=True, slots=True)
class IndexKeyCondition:
    """A Query's condition on the key of a global index. All values are valid for that key.

    Attributes:
        partition_values: The value of each partition key attribute.
        equal: The values of the leading sort key attributes, which are compared by =.
        sort: The condition on the sort key attribute after those, if there is one.
    """

    partition_values: tuple[AttributeValue, ...]
    equal: tuple[AttributeValue, ...] = ()
    sort: SortCondition | None = None

    @property
    def has_sort_condition(self) -> bool:
        """Whether the condition restricts the sort key."""
        return self.sort is not None or bool(self.equal)


def bind_to_index(terms: Mapping[str, SortCondition], index: GlobalIndex) -> IndexKeyCondition:
    """The condition on an index's key.

    Args:
        terms: The conditions, by attribute.
        index: The index.

    Raises:
        ValidationError: The conditions do not fit the index's key.
    """
    check_count(terms, len(index.keys))
    if index.has_multi_attribute_key:
        _check_partition_keys(terms, index)
    partition = [partition_value(terms, name, kind) for name, kind in index.partition_keys]
    if any(name not in index.key_names for name in terms):
        # The service's error names the key attribute without a condition, not the attribute that is no key.
        raise _missed(next(name for name, _ in index.sort_keys if name not in terms))
    check_sort_key_gaps(index, terms)
    ranges = {
        name: typed_term(terms, name, kind) for name, kind in index.sort_keys if name in terms
    }
    for (name, _), value in zip(index.partition_keys, partition, strict=True):
        check_partition_value(name, value)
    # One attribute's size is checked above and below; the sum only matters for several.
    if len(partition) > 1 and sum(map(value_size, partition)) > PARTITION_KEY_SIZE_BYTES_MAX:
        raise ValidationError(_PARTITION_KEYS_TOO_LONG)
    for name, term in ranges.items():
        for operand in term.operands:
            check_sort_value(name, operand)
    sizes = (max(map(value_size, term.operands)) for term in ranges.values())
    if len(ranges) > 1 and sum(sizes) > SORT_KEY_SIZE_BYTES_MAX:
        raise ValidationError(SORT_KEY_TOO_LONG)
    equal = [term.operands[0] for term in ranges.values() if term.op == "="]
    sort = next((term for term in ranges.values() if term.op != "="), None)
    return IndexKeyCondition(tuple(partition), tuple(equal), sort)


def check_count(terms: Mapping[str, SortCondition], key_count: int) -> None:
    """Refuse conditions on more attributes than the key has. That comes before a missing key."""
    if len(terms) > key_count:
        raise ValidationError(
            f"The number of query conditions ({len(terms)}) exceeds the number of key attributes "
            f"defined in the schema ({key_count})"
        )


def typed_term(terms: Mapping[str, SortCondition], name: str, kind: str) -> SortCondition:
    """Return the condition on a key attribute of this type. Refuses none, and values of another type."""
    term = terms.get(name)
    if term is None:
        raise _missed(name)
    for operand in term.operands:
        if kind not in operand:
            raise ValidationError(f"{_INVALID}Condition parameter type does not match schema type")
    return term


def partition_value(terms: Mapping[str, SortCondition], name: str, kind: str) -> AttributeValue:
    """Return the value that a partition key attribute must equal. Refuses any other condition on it."""
    term = typed_term(terms, name, kind)
    if term.op != "=":
        raise ValidationError("Query key condition not supported")
    return term.operands[0]


def _check_partition_keys(terms: Mapping[str, SortCondition], index: GlobalIndex) -> None:
    """Check that each partition key attribute is compared by =."""
    missing = [
        name for name, _ in index.partition_keys if name not in terms or terms[name].op != "="
    ]
    if missing:
        raise ValidationError(
            f"HASH key attributes {', '.join(missing)} must have equality conditions specified in the query"
        )


def check_sort_key_gaps(index: GlobalIndex, terms: Mapping[str, SortCondition]) -> None:
    """Check that sort key attributes before one with a condition are all compared by =.

    Raises:
        ValidationError: With the service's text.
    """
    open_names: list[str] = []
    for name, _ in index.sort_keys:
        term = terms.get(name)
        if term is not None and open_names:
            # (Observed for one attribute; the plural of the text says that it lists several.)
            raise ValidationError(
                f"RANGE key attributes {', '.join(open_names)} must have equality conditions specified in "
                f"the query because a condition is present on key attribute {name}"
            )
        if term is None or term.op != "=":
            open_names.append(name)


def _missed(name: str) -> ValidationError:
    return ValidationError(f"Query condition missed key schema element: {name}")
