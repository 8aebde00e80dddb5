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
from datamodel.policies.wildcards import utf16_units

_TAG_PUNCTUATION: Final = frozenset("+-=._:/@")
_DUPLICATE: Final = "Duplicate Tag Keys provided as input: Duplicate Tag Key found"


def checked_tags(tags: Iterable[Tag]) -> dict[str, str]:
    """The tags of one request, all or nothing.

    Raises:
        ValidationError: A key or value that may not be, a key given twice, or more than a table can have.
    """
    checked: dict[str, str] = {}
    for tag in tags:
        key, value = check_tag_key(tag.Key), tag.Value
        if value is None or not _is_tag_text(value, TAG_VALUE_LENGTH_MAX):
            shown = "null" if value is None else value
            raise ValidationError(f"The Tag Value provided is invalid, Value: {shown}")
        if key in checked:
            raise ValidationError(f"{_DUPLICATE} {key}")
        checked[key] = value
    check_tag_set(checked)
    return checked


def check_tag_key(key: str | None) -> str:
    """The key; refuses one that is absent, empty, too long, reserved or of characters that tags do not have."""
    if key is None:
        raise ValidationError("The Tag Key provided is invalid, Key: null")
    if not key or not _is_tag_text(key, TAG_KEY_LENGTH_MAX):
        raise ValidationError(f"The Tag Key provided is invalid, Key: {key}")
    if key[:4].lower() == "aws:":
        raise ValidationError(f"Tag Key cannot be prefixed with aws:, Key: {key}")
    return key


def checked_tag_keys(keys: Iterable[str]) -> set[str]:
    """The keys of tags to be taken away; refuses them as `checked_tags` does."""
    checked: set[str] = set()
    for key in map(check_tag_key, keys):
        if key in checked:
            raise ValidationError(f"{_DUPLICATE}, Key: {key}")
        checked.add(key)
    _check_tag_count(len(checked))
    return checked


def check_long_s(keys: Iterable[str]) -> None:
    """Refuse a key whose prefix is the reserved one only in upper case. The service finds that late."""
    if any(key[:4].upper() == "AWS:" for key in keys):
        raise ValidationError("One or more parameter values were invalid")


def _check_tag_count(count: int) -> None:
    """Refuse more tags than a table can have."""
    if count > TAGS_MAX:
        raise ValidationError(
            "Number of Tags exceed the current limit for the provided ResourceArn"
        )


def check_tag_set(tags: Mapping[str, str]) -> None:
    """Refuse more tags, or more bytes of keys and values, than a table can have."""
    _check_tag_count(len(tags))
    size = sum(len(key.encode()) + len(value.encode()) for key, value in tags.items())
    if size > TAG_SET_SIZE_BYTES_MAX:
        raise ValidationError(
            f"Tag set size {size} bytes is above max size limit of {TAG_SET_SIZE_BYTES_MAX} bytes"
        )


def _is_tag_text(text: str, length_max: int) -> bool:
    if len(text) > length_max or len(utf16_units(text)) > length_max:
        return False
    return all(c in _TAG_PUNCTUATION or unicodedata.category(c)[0] in "LZN" for c in text)
