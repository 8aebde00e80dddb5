"""Rewrites a resource policy for a copy of its table or stream, so that each statement covers the copy alike."""

import json
import re
from typing import Final

from datamodel.policies.grammar import CURRENT_VERSION, MAX_DOCUMENT_LENGTH, as_list
from datamodel.policies.variables import without_variables
from datamodel.policies.wildcards import ARN_FIELDS, mark_wildcards, split_arn, text_matcher

_VARIABLE: Final = re.compile(r"\$\{[^}]*\}")


class UnmovablePolicy(Exception):
    """No document is sure to mean the same for the copy. The text says why."""


def moved_document(text: str, old: str, new: str) -> str:
    """Return a valid resource policy of the ARN `old` as that of `new`. Raises `UnmovablePolicy`."""
    if old == new:
        return text
    document = json.loads(text, parse_int=str, parse_float=str)
    has_variables, is_changed = document.get("Version") == CURRENT_VERSION, False
    for statement in as_list(document["Statement"]):
        element = "Resource" if "Resource" in statement else "NotResource"
        patterns, moved = as_list(statement[element]), []
        for pattern in patterns:
            move = _moved_variables if has_variables and _VARIABLE.search(pattern) else _moved
            moved += move(pattern, old, new)
        if moved != patterns:
            # The element cannot be empty, and the source's ARN covers nothing of the copy.
            moved = list(dict.fromkeys(moved)) or [old]
            is_single = isinstance(statement[element], str) and len(moved) == 1
            statement[element], is_changed = moved[0] if is_single else moved, True
    if not is_changed:
        return text
    text = json.dumps(document, separators=(",", ":"))
    if len(text) > MAX_DOCUMENT_LENGTH:
        raise UnmovablePolicy(f"the resource policy of {old} would be too long for {new}")
    return text


def _moved(pattern: str, old: str, new: str) -> list[str]:
    rests = _rests(pattern, old)
    return [pattern] if rests == _rests(pattern, new) else [new + rest for rest in rests]


def _moved_variables(pattern: str, old: str, new: str) -> list[str]:
    if pattern.startswith(f"{old}/"):
        return [new + pattern.removeprefix(old)]
    # Whatever its variables are, this pattern cannot tell two streams of one table apart.
    if (
        pattern.endswith("/stream/*")
        and old.partition("/stream/")[0] == new.partition("/stream/")[0]
    ):
        return [pattern]
    widest = _VARIABLE.sub("*", pattern)
    fields = zip(_fields(without_variables(pattern)), split_arn(old), split_arn(new), strict=True)
    is_blind = all(field == "*" or before == after for field, before, after in fields)
    if is_blind or not (_rests(widest, old) or _rests(widest, new)):
        return [pattern]
    raise UnmovablePolicy(
        f"the resource policy of {old} names {pattern}, whose variable would mean something else for {new}"
    )


def _fields(pattern: str) -> list[str]:
    fields = split_arn(pattern)
    return fields + ["*"] * (ARN_FIELDS - len(fields))


def _rests(pattern: str, arn: str) -> list[str]:
    """What can be left of a pattern when it has matched `arn`: these decide about it and about its indexes."""
    (*heads, path), (*values, name) = _fields(pattern), split_arn(arn)
    if not all(
        text_matcher(mark_wildcards(head))(value) for head, value in zip(heads, values, strict=True)
    ):
        return []
    path = re.sub(r"\*+", "*", path)

    def past_stars(places: set[int]) -> set[int]:
        stars = {at for at in places if path.startswith("*", at)}
        # The last star that was reached can match whatever an earlier place could.
        last = max(stars, default=0)
        return {at for at in places | {at + 1 for at in stars} if at >= last}

    places = past_stars({0})
    for character in name:
        stay = {at for at in places if path.startswith("*", at)}
        places = past_stars(
            stay | {at + 1 for at in places if path.startswith((character, "?"), at)}
        )
    # The place just behind a star adds nothing to that of the star.
    rests = [path[at:] for at in sorted(places) if not path.endswith("*", 0, at)]
    return [rest for rest in rests if rest[:1] in ("", "/", "*", "?")]
