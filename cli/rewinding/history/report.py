"""Versions of an item as text for a terminal, and as JSON. Pure."""

import json
import shlex
from typing import Any, Final

from cli.base.escaping import printable
from cli.client.keys import key_text
from cli.rewinding.history.differences import Difference
from cli.rewinding.history.versions import Cause, Event, Version
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item

VALUE_LENGTH_MAX: Final = 100
DIFFERENCES_MAX: Final = 50
"""Without `--full`, the most characters of a value and lines of a version: about one screen."""

_EVENTS: Final[dict[Event, str]] = {
    "created": "created",
    "changed": "changed",
    "unchanged": "written again, unchanged",
    "deleted": "deleted",
    "erased": "erased",
    "after_gap": "{} after a gap in the archive, whose writes are unknown",
    "earliest": "{} at the start of the history",
}
_CAUSES: Final[dict[Cause | None, str]] = {
    None: "",
    "caller": " by a caller",
    "expiry": " after its time to live had passed",
    "caller_or_expiry": " by a caller or by time to live, whose setting has changed since",
    "erasure": " by `quorate erase`, with any earlier versions",
    "replication": " in another region",
}


def version_text(version: Version, *, is_full: bool) -> str:
    """Return the lines of a version: its time and event, then its differences."""
    event = _EVENTS[version.event].format("absent" if version.item is None else "present")
    head = f"{version.time}  {event}{_CAUSES[version.cause]}"
    return "\n".join([head, *difference_lines(version.differences, is_full=is_full)])


def audit_advice(table: str, key: Item) -> str:
    """Return the line that says how to learn who the callers were."""
    command = shlex.join(
        ["quorate", "audit", "--table", table, "--changes", "--key", key_text(key)]
    )
    return printable(f"To see who called, if --audit-items has this table: {command}")


def difference_lines(found: list[Difference], *, is_full: bool) -> list[str]:
    """Return an indented line for each difference, which begins with `+`, `-` or `~`."""
    shown = found if is_full else found[:DIFFERENCES_MAX]
    lines = [f"    {_line(each, is_full=is_full)}" for each in shown]
    if len(shown) < len(found):
        lines.append(f"    and {len(found) - len(shown)} more; --full shows all")
    return lines


def _line(difference: Difference, *, is_full: bool) -> str:
    path, change, old, new = difference
    texts = [_value_text(value) for value in (old, new) if value is not None]
    if not is_full:
        texts = _cut(texts)
    sign = "~" if change == "changed" else "+" if old is None else "-"
    members = "members " if change.startswith("members") else ""
    return printable(f"{sign} {path}: {members}{' -> '.join(texts)}")


def _cut(texts: list[str]) -> list[str]:
    """Cut long texts short. Two that begin alike are shown from just before the place where they part."""
    start = 0
    if len(texts) == 2 and max(map(len, texts)) > VALUE_LENGTH_MAX:
        alike = next(
            (at for at, pair in enumerate(zip(*texts, strict=False)) if pair[0] != pair[1]), 0
        )
        start = max(0, alike - VALUE_LENGTH_MAX // 2)
    end = start + VALUE_LENGTH_MAX
    return [f"{'...' * (start > 0)}{text[start:end]}{'...' * (len(text) > end)}" for text in texts]


def _value_text(value: AttributeValue) -> str:
    """Return a value as PartiQL writes it, but with JSON's strings. Binary data is `base64(...)`."""
    ((kind, content),) = value.items()
    match kind:
        case "N":
            return str(content)
        case "B":
            return f"base64({content})"
        case "NULL":
            return "null"
        case "SS" | "NS" | "BS":
            return f"<<{', '.join(_value_text({kind[0]: each}) for each in content)}>>"
        case "L":
            return f"[{', '.join(map(_value_text, content))}]"
        case "M":
            members = (
                f"{_value_text({'S': name})}: {_value_text(each)}" for name, each in content.items()
            )
            return f"{{{', '.join(members)}}}"
        case _:
            return json.dumps(content, ensure_ascii=False)


def version_json(version: Version) -> dict[str, Any]:
    """Return a version for `--json`. Items and values are DynamoDB JSON."""
    return version._asdict() | {"differences": [each._asdict() for each in version.differences]}
