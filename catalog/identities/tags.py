"""The tags of entities. Keys of users' and roles' tags ignore case; those of policies and providers do not."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from catalog.identities.rows import Entity, EntityT, Identity
from datamodel.api.query_errors import InvalidInput, LimitExceeded

TAGS_MAX: Final = 50


def _folded(entity: Entity, key: str) -> str:
    return key.lower() if isinstance(entity, Identity) else key


def without_tags(entity: EntityT, keys: Iterable[str]) -> EntityT:
    """Return the entity without these tags. It need not have them."""
    removed = {_folded(entity, key) for key in keys}
    kept = {key: value for key, value in entity.tags.items() if _folded(entity, key) not in removed}
    return replace(entity, tags=kept)


def with_tags(entity: EntityT, tags: Sequence[Mapping[str, str]]) -> EntityT:
    """Return the entity with a request's tags added or replaced.

    Raises:
        InvalidInput: A key is given twice or is reserved.
        LimitExceeded: The entity would have more than `TAGS_MAX` tags.
    """
    given = {tag["Key"]: tag["Value"] for tag in tags}
    if len({_folded(entity, key) for key in given}) < len(tags):
        note = " Please note that Tag keys are case insensitive."
        raise InvalidInput(
            "Duplicate tag keys found." + (note if isinstance(entity, Identity) else "")
        )
    if any(key.lower().startswith("aws:") for key in given):
        raise InvalidInput("Tag keys beginning with aws: are reserved for system use.")
    merged = without_tags(entity, given).tags | given
    if len(merged) > TAGS_MAX:
        raise LimitExceeded("The number of tags has reached the maximum limit.")
    return replace(entity, tags=merged)
