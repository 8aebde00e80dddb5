"""Finds the members of a document that its reader neither uses nor knows to be harmless. Pure."""

from collections.abc import Collection, Iterator
from typing import Any, TypeAlias

from msgspec import inspect

from cli.templates.errors import SeedError
from cli.templates.places import Place

Shape: TypeAlias = dict[str, "Shape | None"]
"""The members of an object, or of each object in a list. None stands for one that is not looked into."""


def shape_of(request: type) -> Shape:
    """The shape of one of DynamoDB's requests."""

    def of(kind: inspect.Type) -> Shape | None:
        match kind:
            case inspect.Metadata(type=inner) | inspect.CollectionType(item_type=inner):
                return of(inner)
            case inspect.UnionType(types=options):
                return next(filter(None, map(of, options)), None)
            case inspect.StructType(fields=fields):
                return {each.encode_name: of(each.type) for each in fields}
            case _:
                return None

    return of(inspect.type_info(request)) or {}


def unknown_members(value: Any, shape: Shape | None, place: Place) -> Iterator[str]:
    """Yield a warning for each member, at any depth, that has a value and is not in the shape."""
    if shape is not None and isinstance(value, list):
        for at, element in enumerate(value):
            if isinstance(element, dict):
                yield from unknown_members(element, shape, place / at)
    elif shape is not None and isinstance(value, dict):
        for name, member in value.items():
            if name in shape:
                yield from unknown_members(member, shape[name], place / name)
            elif member not in (None, [], {}):
                yield f"{place.within(name)}: {name} is unknown"


def check_members(request: dict[str, Any], known: Collection[str], place: Place) -> None:
    """Refuse unknown members. The router ignores them, as AWS does, which in a file would hide a typo."""
    for name in request:
        if name not in known:
            raise SeedError(place.within(name), f"unexpected member {name!r}")
