"""Smaller forms of a change that its stream or topic refuses for its size. Pure.

The member `truncated` of such a record lists the images that are not whole. The old image goes first, and keeps the
key, since handlers read that from it. The new image is not cut to its key, which could pass for the item.
"""

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from admin.triggers.delivery.target import Change

UNAVAILABLE: Final = "__debezium_unavailable_value"
"""Debezium's placeholder for a value that a change does not show."""


def truncated(change: Change, *, is_debezium: bool) -> Iterator[bytes]:
    """Yield the change's data without the old image's attributes, and then without the new image's too."""
    record = _members(change.data)
    cuts = _cut_envelope(record, change.key) if is_debezium else _cut_record(record)
    names = []
    for name in cuts:
        names.append(name)
        yield msgspec.json.encode(record | {"truncated": names})


def _cut_record(record: dict[str, Any]) -> Iterator[str]:
    images = record["dynamodb"] = _members(record["dynamodb"])
    if "OldImage" in images:
        images["OldImage"] = images["Keys"]
        yield "OldImage"
    if images.pop("NewImage", None) is not None:
        yield "NewImage"


def _cut_envelope(envelope: dict[str, Any], key: bytes) -> Iterator[str]:
    if _members(envelope["before"]):
        envelope["before"] = _members(key)
        yield "before"
    if after := _members(envelope["after"]):
        envelope["after"] = dict.fromkeys(after, UNAVAILABLE) | _members(key)
        yield "after"


def _members(text: bytes) -> dict[str, Any]:
    """Return an object's members undecoded, so that numbers keep their digits; none for `null`."""
    return msgspec.json.decode(text, type=dict[str, msgspec.Raw] | None) or {}
