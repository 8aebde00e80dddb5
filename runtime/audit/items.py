"""The events of item calls: which tables have them, and where their keys lie. Pure."""

from collections.abc import Callable
from typing import Any, Final

from runtime.audit.events import Event

KEYS_HIDDEN: Final = "keysHidden"
"""Marks a part of a call whose keys its reader may not know."""


class Selection:
    """The tables that `--audit-items` names."""

    def __init__(self, text: str) -> None:
        self._entries = [entry.partition(":")[::2] for entry in text.split(",") if entry]

    def __bool__(self) -> bool:
        return bool(self._entries)

    def has(self, name: str, *, is_write: bool) -> bool:
        """Return whether the operator has asked for the writes of a table, or else for its reads."""
        excluded = "read" if is_write else "write"
        return any(
            only != excluded
            and (name.startswith(table[:-1]) if table[-1] == "*" else name == table)
            for table, only in self._entries
        )


def table_name_in(reference: str) -> str:
    """Return the table's name from that name, or from an ARN or a resource id of the table or its parts."""
    return reference.split("/", 2)[1] if "/" in reference else reference


def recorded_parts(parameters: Any) -> list[Event]:
    """Return the reads and writes in the `requestParameters` of an item call."""
    parts = parameters.get("requestItems", [parameters]) if isinstance(parameters, dict) else []
    return [each for each in parts if isinstance(each, dict)] if isinstance(parts, list) else []


def hide_keys(event: Event, may_scan: Callable[[str], bool]) -> bool:
    """Take out of an event the keys of the tables that its reader may not scan. Return whether it had any."""
    if event.get("eventCategory") != "Data":
        return False
    hidden = [
        part
        for part in recorded_parts(event.get("requestParameters"))
        if part.keys() & {"key", "keys"} and not may_scan(table_name_in(str(part.get("tableName"))))
    ]
    for part in hidden:
        part.pop("key", None)
        part.pop("keys", None)
        part[KEYS_HIDDEN] = True
    return bool(hidden)
