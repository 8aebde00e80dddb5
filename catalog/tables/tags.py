"""The rules for the tags of tables and streams, with DynamoDB's errors."""

import unicodedata
from collections.abc import Iterable, Mapping
from typing import Final

from datamodel.api.requests.tables import Tag
from datamodel.errors import ValidationError
from datamodel.limits import (
    TAG_KEY_LENGTH_MAX,
    TAG_SET_SIZE_BYTES_MAX,
    TAG_VALUE_LENGTH_MAX,
    TAGS_MAX,
)

_TAG_PUNCTUATION: Final = frozenset("+-=._:/@")


def checked_tags(tags: Iterable[Tag]) -> dict[str, str]:
    """The tags of one request, all or nothing.

    Raises:
        ValidationError: A key or value that may not be, a key given twice, or more than a table can have.
    """
    checked: dict[str, str] = {}
    for tag in tags:
        key, value = check_tag_key(tag.Key), tag.Value
        if value is None or len(value) > TAG_VALUE_LENGTH_MAX or not _is_tag_text(value):
            shown = "null" if value is None else value
            raise ValidationError(f"The Tag Value provided is invalid, Value: {shown}")
        if key in checked:
            raise ValidationError(
                f"Duplicate Tag Keys provided as input: Duplicate Tag Key found {key}"
            )
        checked[key] = value
    check_tag_set(checked)
    return checked


def check_tag_key(key: str | None) -> str:
    """The key; refuses one that is absent, empty, too long, reserved or of characters that tags do not have."""
    if key is None:
        raise ValidationError("The Tag Key provided is invalid, Key: null")
    if key[:4].lower() == "aws:":
        raise ValidationError(f"Tag Key cannot be prefixed with aws:, Key: {key}")
    if not 0 < len(key) <= TAG_KEY_LENGTH_MAX or not _is_tag_text(key):
        raise ValidationError(f"The Tag Key provided is invalid, Key: {key}")
    return key


def check_tag_count(count: int) -> None:
    """Refuse more tags than a table can have."""
    if count > TAGS_MAX:
        raise ValidationError(
            "Number of Tags exceed the current limit for the provided ResourceArn"
        )


def check_tag_set(tags: Mapping[str, str]) -> None:
    """Refuse more tags, or more bytes of keys and values, than a table can have."""
    check_tag_count(len(tags))
    size = sum(len(key.encode()) + len(value.encode()) for key, value in tags.items())
    if size > TAG_SET_SIZE_BYTES_MAX:
        raise ValidationError(
            f"Tag set size {size} bytes is above max size limit of {TAG_SET_SIZE_BYTES_MAX} bytes"
        )


def _is_tag_text(text: str) -> bool:
    return all(c in _TAG_PUNCTUATION or unicodedata.category(c)[0] in "LZN" for c in text)
