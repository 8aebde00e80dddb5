"""What a WHERE clause says of key attributes, and which clauses the service refuses for it.

The service spreads a clause into disjuncts. If each of them could be a Query, it runs those, and their rules apply
to the statement. Otherwise it scans, and only the disjuncts before the first that needs a scan have their key
values checked. `key_plan` reads by key in more cases than that, so which keys are read is decided there.

Source: answers of the service, published by the authors of dynoxide and of ExtendDB (October to December 2026).
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import chain, islice
from typing import Final

import msgspec

from datamodel.errors import ValidationError
from datamodel.expressions.syntax_tree import (
    And,
    Between,
    Comparison,
    ConditionTree,
    Function,
    In,
    Literal,
    Not,
    Operand,
    Or,
    Path,
)
from datamodel.items.attribute_values import AttributeValue, type_of
from datamodel.items.key_encoding import KeySchema, check_partition_value, check_sort_value
from datamodel.partiql.statements import Select

READS_MAX: Final = 50
"""Maximum reads of a SELECT by key: values of the partition key times conditions on the sort key."""
_DISJUNCTS_MAX: Final = 256
"""Maximum disjuncts that are examined. Their number doubles with every OR under an AND."""

PATH_INTO_KEY: Final = (
    "Key attributes must be scalars; list random access '[]' and map lookup '.' "
    "are not allowed: Key "
)
TOO_MANY_READS: Final = "Too many decomposed read operations for a given query."
OTHER_KEY_TYPE: Final = (
    "Key attribute's data type should match its data type in table's schema: Key "
)
_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_SORT_OPERATORS: Final = frozenset((*_MIRRORED, "BETWEEN", "IN", "begins_with"))


class _Role(Enum):
    """The part that a single test plays in the service's plan, unless it is a `Leaf`."""

    FILTER = auto()
    """It names no key attribute."""
    TRAILING_KEY = auto()
    """A filter that has a key attribute behind another attribute, as `a = sk` does. It spreads no OR."""
    KEY_FILTER = auto()
    """A filter that has the form of a key condition, but no value, as `sk = a` does."""
    SCAN = auto()
    """Any other test of a key attribute."""


class Leaf(msgspec.Struct, frozen=True):
    """A condition on one key attribute that a range of keys can express: its operator (IN, too) and values."""

    name: str
    operator: str
    values: tuple[AttributeValue, ...]

    def alternatives(self) -> list["Leaf"]:
        """An equality for each value of an IN, or else the leaf itself."""
        if self.operator != "IN":
            return [self]
        return [Leaf(self.name, "=", (value,)) for value in self.values]


class KeyedRead(msgspec.Struct, frozen=True):
    """A disjunct that a Query could express.

    Attributes:
        partition: Its equality on the partition key.
        sort: Its condition on the sort key, if any.
        filters: Its other terms.
    """

    partition: Leaf
    sort: Leaf | None
    filters: tuple[ConditionTree, ...]

    def filtered_attributes(self) -> list[str]:
        """The attributes that the filter names, each once, in the order of the text."""
        names = (str(path.elements[0]) for term in self.filters for path in _paths(term))
        return list(dict.fromkeys(names))


def leaf_of(tree: ConditionTree, schema: KeySchema) -> Leaf | None:
    """The condition as one that a range of keys can express; None if it is none."""
    operator, operands = _parts(tree)
    name = _key_of_range(operator, operands, schema)
    values = tuple([each.value for each in operands if isinstance(each, Literal)])
    if name is None or len(values) != len(operands) - 1:
        return None
    return Leaf(name, operator, values)


def _parts(tree: ConditionTree) -> tuple[str, tuple[Operand, ...]]:
    """The operator and operands of a single test, with a compared value on the right. Other trees have none."""
    match tree:
        case Comparison(left=Literal()):
            return _MIRRORED.get(tree.operator, tree.operator), (tree.right, tree.left)
        case Comparison():
            return tree.operator, (tree.left, tree.right)
        case Between():
            return "BETWEEN", (tree.operand, tree.low, tree.high)
        case In():
            return "IN", (tree.operand, *tree.candidates)
        case Function():
            return tree.name, tree.arguments
        case _:
            return "", ()


def _key_of_range(operator: str, operands: Sequence[Operand], schema: KeySchema) -> str | None:
    """The key attribute that a test begins with, if a Query takes this operator for it."""
    if not operands or not isinstance(operands[0], Path) or len(operands[0].elements) > 1:
        return None
    name = str(operands[0].elements[0])
    if name == schema.partition_name:
        return name if operator in ("=", "IN") else None
    return name if name == schema.sort_name and operator in _SORT_OPERATORS else None


def _role(test: ConditionTree, schema: KeySchema) -> _Role:
    """Classify a single test. A `Leaf` counts as `SCAN`, which it is under a NOT."""
    if not _names_key(test, schema):
        return _Role.FILTER
    operator, (first, *others) = _parts(test)
    is_computed = any(isinstance(each, Function) for each in (first, *others))
    has_bare_key = any(
        isinstance(each, Path) and each.elements[0] in schema.names for each in (first, *others)
    )
    if is_computed:
        return _Role.KEY_FILTER if has_bare_key else _Role.SCAN
    if isinstance(first, Path) and not _names_key(first, schema):
        return _Role.TRAILING_KEY
    is_range = operator != "IN" and _key_of_range(operator, (first,), schema) is not None
    has_path = any(isinstance(each, Path) for each in others)
    return _Role.KEY_FILTER if is_range and has_path else _Role.SCAN


def check_key_names(statement: Select, schema: KeySchema) -> None:
    """Raise `ValidationError` for the faults of a SELECT that are told before those of its key values."""
    if statement.where is not None and statement.nested_attributes:
        check_paths(statement.where, schema)
    for name, _ in statement.order_by:
        if name not in schema.names:
            raise ValidationError(
                f"Attribute {name} in ORDER BY clause must be part of the primary key"
            )


def check_paths(tree: ConditionTree, schema: KeySchema) -> None:
    """Refuse a path into a key attribute that is tested against values outside of every NOT.

    Other paths into keys are refused later, with the text of other operations.

    Raises:
        ValidationError: There is one.
    """
    for test in _tests(tree):
        match _parts(test)[1]:
            case (Path(elements=(str(name), _, *_)), *others) if name in schema.names:
                if others and all(isinstance(each, Literal) for each in others):
                    raise ValidationError(PATH_INTO_KEY + name)
            case _:
                pass


def key_type(leaf: Leaf, schema: KeySchema) -> str | None:
    """The type of the key attribute that a leaf is about."""
    return schema.partition_type if leaf.name == schema.partition_name else schema.sort_type


def keyed_reads(where: ConditionTree, schema: KeySchema) -> tuple[KeyedRead, ...]:
    """The Queries that the service makes of a clause; none if it scans. They are all only up to `READS_MAX`.

    Raises:
        ValidationError: A value does not fit its key attribute.
    """
    reads = []
    for terms in _disjuncts(where, schema):
        read = _keyed_read(terms, schema)
        if read is None:
            return ()
        if read.sort is not None:
            _check_values(read.sort, schema)
        _check_values(read.partition, schema)
        reads.append(read)
    return tuple(reads)


def has_common_partitions(
    where: ConditionTree | None, reads: Sequence[KeyedRead], schema: KeySchema
) -> bool:
    """Whether the reads of a clause have one partition key, or those of one IN outside of every OR."""
    if len(reads) < 2:
        return True
    pending = [where]
    while pending:
        term = pending.pop()
        if isinstance(term, And):
            pending += term.terms
        elif isinstance(term, In) and term.operand == Path((schema.partition_name,)):
            return True
    return all(read.partition == reads[0].partition for read in reads)


def check_as_queries(reads: Sequence[KeyedRead], key_names: Sequence[str]) -> None:
    """Refuse a SELECT of which Query would refuse every read: for a key's size, or for a key in its filter.

    Of several `key_names` in a filter, the first is named.

    Raises:
        ValidationError: With the fault of the first read.
    """
    faults = []
    for read in reads:
        try:
            _check_as_query(read, key_names)
        except ValidationError as error:
            faults.append(error)
        else:
            return
    if faults:
        raise faults[0]


def _check_as_query(read: KeyedRead, key_names: Sequence[str]) -> None:
    check_partition_value(read.partition.name, read.partition.values[0])
    if read.sort is not None:
        for value in read.sort.values:
            check_sort_value(read.sort.name, value)
    if not read.filters:
        return
    filtered = read.filtered_attributes()
    for name in key_names:
        if name in filtered:
            raise ValidationError(
                "Filter Expression can only contain non-primary key attributes: "
                f"Primary key attribute: {name}"
            )


_Terms = tuple[Leaf | ConditionTree | None, ...]
"""The terms of a disjunct: key conditions, filters, and None for each reason to scan."""


def _disjuncts(tree: ConditionTree, schema: KeySchema) -> list[_Terms]:
    """The first `_DISJUNCTS_MAX` disjuncts of a condition."""
    if isinstance(tree, And):
        product: list[_Terms] = [()]
        for term in tree.terms:
            further = _disjuncts(term, schema)
            joined = (one + other for one in product for other in further)
            product = list(islice(joined, _DISJUNCTS_MAX))
        return product
    if (leaf := leaf_of(tree, schema)) is not None:
        return [(each,) for each in leaf.alternatives()]
    if isinstance(tree, Or) and _splits(tree, schema):
        found = chain.from_iterable(_disjuncts(term, schema) for term in tree.terms)
        return list(islice(found, _DISJUNCTS_MAX))
    return [(None if _needs_scan(tree, schema) else tree,)]


def _tests(tree: ConditionTree) -> Iterator[ConditionTree]:
    """What AND and OR join in a condition, in the order of the text."""
    if isinstance(tree, And | Or):
        for term in tree.terms:
            yield from _tests(term)
    else:
        yield tree


def _splits(tree: Or, schema: KeySchema) -> bool:
    """Whether an OR is spread. Neither a trailing nor a negated key attribute does that alone, but both do."""
    tests = list(_tests(tree))
    roles = {_role(test, schema) for test in tests if not isinstance(test, Not)}
    if _Role.SCAN in roles or _Role.KEY_FILTER in roles:
        return True
    return _Role.TRAILING_KEY in roles and any(_needs_scan(test, schema) for test in tests)


def _keyed_read(terms: _Terms, schema: KeySchema) -> KeyedRead | None:
    leaves: dict[str, Leaf] = {}
    filters = []
    for term in terms:
        if term is None:
            return None
        if not isinstance(term, Leaf):
            filters.append(term)
        elif leaves.setdefault(term.name, term) != term:
            return None
    partition = leaves.pop(schema.partition_name, None)
    if partition is None:
        return None
    return KeyedRead(partition, next(iter(leaves.values()), None), tuple(filters))


def _needs_scan(term: ConditionTree, schema: KeySchema) -> bool:
    """Whether a term that is neither a leaf nor spread makes its disjunct a scan."""
    test = term
    while isinstance(test, Not):
        test = test.term
    if isinstance(test, And | Or):
        return False
    role = _role(test, schema)
    return role is _Role.SCAN or (role is _Role.KEY_FILTER and test is not term)


def _names_key(tree: ConditionTree | Operand, schema: KeySchema) -> bool:
    return any(path.elements[0] in schema.names for path in _paths(tree))


def _paths(node: ConditionTree | Operand) -> Iterator[Path]:
    """The paths of a condition, in the order of the text."""
    pending = [node]
    while pending:
        match node := pending.pop():
            case Path():
                yield node
            case And() | Or():
                pending += reversed(node.terms)
            case Not():
                pending.append(node.term)
            case Comparison():
                pending += (node.right, node.left)
            case Between():
                pending += (node.high, node.low, node.operand)
            case In():
                pending += (*reversed(node.candidates), node.operand)
            case Function():
                pending += reversed(node.arguments)
            case _:
                pass


def _check_values(leaf: Leaf, schema: KeySchema) -> None:
    for value in leaf.values:
        kind = type_of(value)
        if kind not in ("S", "N", "B"):
            raise ValidationError(
                f"Key value must be of type S, N, or B. Key name: {leaf.name}, Key type: {kind}"
            )
        if kind != key_type(leaf, schema):
            raise ValidationError(OTHER_KEY_TYPE + leaf.name)
        if not value[kind]:
            what = "string" if kind == "S" else "binary"
            raise ValidationError(
                "One or more parameter values are not valid. The AttributeValue for a key attribute "
                f"cannot contain an empty {what} value. Key: {leaf.name}"
            )
