"""Decides what a rewind does with one item. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Literal, NamedTuple

from cli.client.replacing import ABSENT, digest_or_absent
from datamodel.expressions.digests import digest_of_item
from datamodel.items.items import Item
from datamodel.items.time_to_live import expired_range, expiry_of


class Outcome(StrEnum):
    """What becomes of an item that differs from what it was. The values are names in the JSON of a report."""

    CHANGED = "changed"
    BROUGHT_BACK = "brought_back"
    DELETED = "deleted"
    BACK_ALREADY = "back_already"
    EXPIRED = "expired"
    LEFT_ALONE = "left_alone"
    UNPROVEN = "unproven"
    REFUSED = "refused"
    CHANGED_REPEATEDLY = "changed_repeatedly"
    CREATED_OR_DELETED = "created_or_deleted"


WRITES: Final = (Outcome.CHANGED, Outcome.BROUGHT_BACK, Outcome.DELETED)


class AttributePast(NamedTuple):
    """What has happened to an attribute. A value is an item with no other attribute, or None if there was no item.

    Attributes:
        first: Its value at the start of the period that is undone.
        replaced: Its value before the period's last change.
        last: Its value at the end.
        changes: How often it changed in the period.
        is_foreign: Whether another region made the last of these changes.
        now: Its value now.
        is_changed_since: Whether it changed after the period, even if back again.
    """

    first: Item | None
    replaced: Item | None
    last: Item | None
    changes: int
    is_foreign: bool
    now: Item | None
    is_changed_since: bool


@dataclass(frozen=True, slots=True)
class Rules:
    """What counts of a table as it is now.

    Attributes:
        key_types: The types of the key attributes of the table and its indexes, by their names.
        expiry_attribute: The attribute of its time to live; empty if that is off.
        now_s: The cluster's time.
    """

    key_types: Mapping[str, str]
    expiry_attribute: str
    now_s: int

    def outcome(self, wanted: Item | None, found: str, *, is_written_since: bool) -> Outcome:
        """Return what to do with an item that was `wanted` then, and has the digest `found` now."""
        if found == digest_or_absent(wanted):
            return Outcome.BACK_ALREADY
        if found == ABSENT and self.has_expired(wanted):
            # It would be deleted again at once, and the table's triggers would hear of its end twice.
            return Outcome.EXPIRED
        if is_written_since:
            return Outcome.LEFT_ALONE
        if wanted is None:
            return Outcome.DELETED
        return Outcome.BROUGHT_BACK if found == ABSENT else Outcome.CHANGED

    def attribute_outcome(
        self, past: AttributePast, undo: Literal["last", "all"] | None
    ) -> tuple[Outcome | None, Item | None]:
        """Return what to do with an attribute, or None if there is nothing to undo, and its value afterwards."""
        wanted = past.replaced if undo == "last" else past.first
        outcome: Outcome | None
        if not past.changes or digest_of_item(wanted or {}) == digest_of_item(past.last or {}):
            outcome = None
        elif digest_or_absent(past.now) == digest_or_absent(wanted):
            outcome = Outcome.BACK_ALREADY
        elif past.last is None or (wanted is None and (undo or past.changes == 1)):
            outcome = Outcome.CREATED_OR_DELETED
        elif past.is_changed_since:
            outcome = Outcome.LEFT_ALONE
        elif past.is_foreign and undo != "all":
            # Regions send only an item's newest version, so one change here may have been several there.
            outcome = Outcome.UNPROVEN
        elif past.changes > 1 and not undo:
            outcome = Outcome.CHANGED_REPEATEDLY
        else:
            outcome = Outcome.EXPIRED if self.has_expired(wanted) else Outcome.CHANGED
        return outcome, wanted

    def has_expired(self, item: Item | None, at_s: int = 0) -> bool:
        """Whether time to live would delete the item at a time, by default now."""
        if item is None or not self.expiry_attribute:
            return False
        first_s, last_s = expired_range(at_s or self.now_s)
        return first_s <= expiry_of(item, self.expiry_attribute) <= last_s

    def refusal(self, item: Item) -> str:
        """Return why an index that is newer than the item would refuse it; empty if its keys show no reason."""
        for name, kind in self.key_types.items():
            if name in item and not item[name].get(kind):
                return f"{name} is a key of an index, so it must have the type {kind} and must not be empty"
        return ""
