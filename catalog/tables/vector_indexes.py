"""The vector indexes that CreateTable and UpdateTable ask for, and the rules for them. Pure.

Source: texts as recorded on the service in August 2026 by the authors of emulators. The one for too many inline
filters is modelled on the one for HASH attributes.
"""

from collections.abc import Mapping, Sequence

from catalog.tables.global_index_requests import check_projected_count, checked_projection
from catalog.tables.table_descriptions import INVALID, TableDescription
from datamodel.api.requests.tables import CreateVectorIndexAction, VectorIndex
from datamodel.errors import ValidationError
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.vectors import VectorSpec
from datamodel.limits import INLINE_FILTERS_MAX, VECTOR_DIMENSIONS_MAX, VECTOR_INDEXES_MAX


def new_vector_indexes(
    asked: Sequence[VectorIndex] | None, first_number: int, types: Mapping[str, str]
) -> tuple[GlobalIndex, ...]:
    """Return the vector indexes of a CreateTable request. `check_vector_indexes` has the remaining rules."""
    if asked is not None and not asked:
        raise ValidationError(f"{INVALID}List of VectorIndexes is empty")
    return tuple(
        new_vector_index(each, number, types)
        for number, each in enumerate(asked or (), first_number)
    )


def new_vector_index(
    asked: VectorIndex | CreateVectorIndexAction, number: int, types: Mapping[str, str]
) -> GlobalIndex:
    """Return a vector index in status CREATING. `types` are those of the defined attributes, by name."""
    if asked.Dimensions > VECTOR_DIMENSIONS_MAX:
        raise ValidationError(
            f"{INVALID}Number of dimensions must be between 1 and {VECTOR_DIMENSIONS_MAX} inclusive."
        )
    roles = {each.AttributeName: each.SearchSchemaElementType for each in asked.SearchSchema or ()}
    if len(roles) != len(asked.SearchSchema or ()):
        raise ValidationError(f"{INVALID}SearchSchema contains a duplicate AttributeName")
    if not roles.keys() <= types.keys():
        raise ValidationError(
            f"{INVALID}One element in SearchSchema is not defined in attribute definitions"
        )

    def attributes(role: str, count_max: int) -> tuple[tuple[str, str], ...]:
        found = tuple((name, types[name]) for name in roles if roles[name] == role)
        if len(found) > count_max:
            raise ValidationError(
                f"{INVALID}Value '{len(found)}' at 'SearchSchema' failed to satisfy constraint: Member must have "
                f"{role} count less than or equal to {count_max}"
            )
        return found

    hashes, filters = attributes("HASH", 1), attributes("INLINE_FILTER", INLINE_FILTERS_MAX)
    spec = VectorSpec(
        asked.VectorAttribute.AttributeName, asked.Dimensions, asked.DistanceFunction, filters
    )
    _check_undefined(spec, types)
    return GlobalIndex(
        asked.IndexName, number, hashes, (), *checked_projection(asked.Projection), vector=spec
    )


def check_vector_indexes(table: TableDescription) -> None:
    """Refuse a new or changed table whose vector indexes do not fit it, or each other."""
    specs = [index.vector for index in table.global_indexes if index.vector is not None]
    if not specs:
        return
    if len(specs) > VECTOR_INDEXES_MAX:
        raise ValidationError(
            f"{INVALID}VectorIndex count exceeds the per-table limit of {VECTOR_INDEXES_MAX}"
        )
    if table.billing_mode != "PAY_PER_REQUEST":
        raise ValidationError(
            f"{INVALID}Vector indexes are only supported for PAY_PER_REQUEST tables"
        )
    names = [index.name for index in table.local_indexes]
    for index in table.global_indexes:
        if index.name in names:
            raise ValidationError(f"{INVALID}Duplicate index name: {index.name}")
        names.append(index.name)
    dimensions: dict[str, int] = {}
    for spec in specs:
        _check_undefined(spec, dict(table.attribute_definitions))
        if dimensions.setdefault(spec.attribute, spec.dimensions) != spec.dimensions:
            raise _conflict(
                spec, "All VectorIndexes on the same vector attribute must use the same dimensions."
            )
    check_projected_count([*table.local_indexes, *table.global_indexes])


def _check_undefined(spec: VectorSpec, types: Mapping[str, str]) -> None:
    if spec.attribute in types:
        raise _conflict(
            spec,
            "An attribute cannot be defined in AttributeDefinitions when used as a VectorAttribute.",
        )


def _conflict(spec: VectorSpec, rule: str) -> ValidationError:
    return ValidationError(
        f"{INVALID}Conflicting attribute definition for '{spec.attribute}'. {rule}"
    )
