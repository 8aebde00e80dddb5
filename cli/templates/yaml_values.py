"""Reads YAML with CloudFormation's short tags into dicts, lists and strings.

PyYAML parses, but guesses no types: `N`, `NO`, `on`, `010` and `2012-10-17` stay as they are written. The code that
needs a number or a boolean converts the text.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import yaml

from cli.templates.errors import SeedError
from cli.templates.places import Place, Start
from cli.templates.values import Unquoted, is_same

DEPTH_MAX: Final = 100
VALUES_MAX: Final = 1_000_000
"""Maximum number of values in one file. An alias counts as everything that it stands for."""

_NULLS: Final = ("", "~", "null", "Null", "NULL")


def read_yaml(text: str, file: Path) -> list[tuple[Place, Any]]:
    """The documents that are not empty, each with its place. Raises `SeedError`."""
    try:
        events = yaml.parse(text, getattr(yaml, "CBaseLoader", yaml.BaseLoader))
        builder = _Builder(events, file)
        found = [
            (_line(event), builder.build(event, 0))
            for event in events
            if isinstance(event, yaml.NodeEvent)
        ]
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        assert mark is not None, "scanner and parser say where they stopped"
        problem = " ".join(filter(None, (error.problem, error.context)))
        line = "".join(text.split("\n")[mark.line : mark.line + 1])
        if "\t" in line[: len(line) - len(line.lstrip())]:
            problem = "indent with spaces, not with tabs"
        elif "\xa0" in "".join(text.split("\n")[max(mark.line - 1, 0) : mark.line + 1]):
            problem = "replace the no-break space in this line or the one before it with a space"
        place = f"{file}:{mark.line + 1}:{mark.column + 1}"
        raise SeedError(place, f"invalid YAML: {problem}, in {line.strip()[:60]!r}") from error
    except (yaml.YAMLError, UnicodeError) as error:
        raise SeedError(file, f"invalid YAML: {' '.join(str(error).split())}") from error
    return [
        (Start(file, line, value, builder.members_of), value)
        for line, value in found
        if value is not None
    ]


def _line(event: Any) -> int:
    return int(event.start_mark.line) + 1


class _Builder:
    """Builds values from the parser's events. An alias shares the value of its anchor."""

    def __init__(self, events: Iterator[Any], file: Path) -> None:
        self._events = events
        self._file = file
        self._anchors: dict[str, tuple[Any, int]] = {}
        self._count = 0
        # By a collection's id. The entry holds the collection too, so that no other gets the id.
        self._members: dict[int, tuple[Any, dict[str | int, tuple[int, Any]]]] = {}

    def members_of(self, value: Any) -> dict[str | int, tuple[int, Any]]:
        """The line and the value of each member or element of a value that was built."""
        return self._members.get(id(value), (value, {}))[1]

    def build(self, event: Any, depth: int) -> Any:
        """The value that begins with this event."""
        if depth > DEPTH_MAX:
            raise self._error(event, f"the document is nested more than {DEPTH_MAX} levels deep")
        if self._count > VALUES_MAX:
            raise self._error(event, f"with its aliases, the file has over {VALUES_MAX} values")
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise self._error(event, f"the alias *{event.anchor} follows no finished anchor")
            value, count = self._anchors[str(event.anchor)]
            self._count += count
            return value
        before = self._count
        self._count += 1
        if isinstance(event, yaml.SequenceStartEvent):
            elements = [(_line(each), self.build(each, depth + 1)) for each in self._children()]
            value = [each for _, each in elements]
            self._members[id(value)] = value, dict(enumerate(elements))
        elif isinstance(event, yaml.MappingStartEvent):
            value = self._mapping(depth + 1)
        elif event.style or event.tag:
            value = None if event.tag == "tag:yaml.org,2002:null" else event.value
        else:
            value = None if event.value in _NULLS else Unquoted(event.value)
        if event.tag and event.tag.startswith("!") and (name := event.tag[1:]):
            value = {name if name in ("Ref", "Condition") else f"Fn::{name}": value}
        if event.anchor:
            self._anchors[event.anchor] = value, self._count - before
        return value

    def _children(self) -> Iterator[Any]:
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            yield event

    def _mapping(self, depth: int) -> dict[str, Any]:
        own: dict[Any, tuple[int, Any]] = {}
        merged: dict[Any, tuple[int, Any]] = {}
        for event in self._children():
            key = self.build(event, depth)
            value = self.build(next(self._events), depth)
            if key is None and isinstance(event, yaml.ScalarEvent):
                key = event.value
            if not isinstance(key, str):
                raise self._error(event, "a key must be text")
            if key == "<<" and isinstance(key, Unquoted):
                for part in value if isinstance(value, list) else [value]:
                    if not isinstance(part, dict):
                        raise self._error(event, "<< merges only mappings")
                    merged = {it: (_line(event), each) for it, each in part.items()} | merged
            elif key in own and not is_same(own[key][1], value):
                problem = f"a mapping has the key {key!r} twice, with different values"
                raise self._error(event, problem)
            else:
                own[key] = _line(event), value
        members = merged | own
        mapping = {name: each for name, (_, each) in members.items()}
        self._members[id(mapping)] = mapping, members
        return mapping

    def _error(self, event: Any, problem: str) -> SeedError:
        return SeedError(f"{self._file}:{_line(event)}", problem)
