"""Counts how often the writes of an item have changed one of its attributes. Pure.

The items at both ends of a period cannot tell one wrong write from a wrong and a good one. A rewind of an
attribute needs to know that, and the value that the last change has replaced.
"""

import msgspec

from datamodel.items.items import comparable_item
from datamodel.items.partial_items import open_item


class AttributeChanges(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """What consecutive versions of an item have done to an attribute. Its size does not grow with their number.

    A value is an item with no other attribute, as `comparable_item` writes it. It is empty if there is no item.

    Attributes:
        first: The value in the first version.
        last: The value in the last version.
        is_foreign: Whether another region wrote the version since which the value is `last`.
        count: How many versions have another value than the one before them.
        replaced: If there is any, the value before `last`.
    """

    first: bytes
    last: bytes
    is_foreign: bool
    count: int = 0
    replaced: bytes = b""

    @classmethod
    def of(cls, name: str, body: bytes | None, *, is_foreign: bool = False) -> "AttributeChanges":
        """Return that of one version."""
        value = b""
        if body is not None:
            item = open_item(body, (name,))
            value = comparable_item({name: item[name]} if name in item else {})
        return cls(value, value, is_foreign)

    def then(self, later: "AttributeChanges") -> "AttributeChanges":
        """Return that of these versions and the next ones."""
        count = self.count + (self.last != later.first) + later.count
        if count == self.count:
            return self
        replaced = later.replaced if later.count else self.last
        return AttributeChanges(self.first, later.last, later.is_foreign, count, replaced)

    @property
    def size_bytes(self) -> int:
        """The length of its values."""
        return len(self.first) + len(self.last) + len(self.replaced)
