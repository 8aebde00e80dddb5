"""Places in the documents of a file, for messages. Pure.

A seed has a place for each item and shows hardly any. So lines and paths are worked out only for a message.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Any, Final, TypeAlias

Members: TypeAlias = Callable[[Any], Mapping[str | int, tuple[int, Any]]]
"""Gives the line and the node of each member or element of a node. What a node is depends on the syntax."""

_BETWEEN_TOKENS: Final = re.compile(r"[\s,:]*")


class Place:
    """A value's place. As text it is `FILE:LINE PATH`."""

    __slots__ = ("_label", "_parent", "_steps")

    def __init__(
        self, parent: "Place", steps: tuple[str | int, ...], label: str | None = None
    ) -> None:
        """Create the place some members or elements below another. A `label` stands for them in the path."""
        self._parent = parent
        self._steps = steps
        self._label = label

    def __truediv__(self, step: str | int) -> "Place":
        return Place(self, (step,))

    def within(self, *steps: str) -> "Place":
        """The place below members that the path does not show, such as the `M` of a map."""
        return Place(self, steps, "")

    def __str__(self) -> str:
        labels = (
            "".join(map(_written, it._steps)) if it._label is None else it._label
            for it in self._descent()[1]
        )
        return f"{self.line} {''.join(labels).lstrip('. ')}".rstrip()

    @property
    def line(self) -> str:
        """`FILE:LINE` of the value, or else of the nearest one around it that the file has."""
        start, places = self._descent()
        line, node = start.first_line, start.node
        for step in (step for place in places for step in place._steps):
            if (found := start.members(node).get(step)) is None:
                break
            line, node = found
        return f"{start.file}:{line}"

    def _descent(self) -> tuple["Start", list["Place"]]:
        place, places = self, []
        while not isinstance(place, Start):
            places.append(place)
            place = place._parent
        return place, places[::-1]


def _written(step: str | int) -> str:
    return f"[{step}]" if isinstance(step, int) else f".{step}"


class Start(Place):
    """The place of a whole document. Without `members`, all of it stands in one line."""

    __slots__ = ("file", "first_line", "members", "node")

    def __init__(
        self, file: object, line: int = 1, node: Any = None, members: Members = lambda _: {}
    ) -> None:
        self.file = file
        self.first_line = line
        self.node = node
        self.members = members


def json_members(text: str) -> Members:
    """The `Members` for a text of valid JSON. A node is a value's offset, with its line."""
    decoder = json.JSONDecoder(parse_int=str)

    def skip(at: int) -> int:
        return _BETWEEN_TOKENS.match(text, at).end()  # type: ignore[union-attr]

    def scan(start: int, line: int) -> Iterator[tuple[str | int, tuple[int, Any]]]:
        counted, at, number = start, skip(start + 1), 0
        while text[at] not in "]}":
            step: str | int = number
            line += text.count("\n", counted, at)
            counted = at
            if text[start] == "{":
                step, at = decoder.raw_decode(text, at)
                at = skip(at)
            yield step, (line, (at, line + text.count("\n", counted, at)))
            at, number = skip(decoder.raw_decode(text, at)[1]), number + 1

    return cache(lambda node: dict(scan(*node)) if text[node[0]] in "[{" else {})


class Placed(dict[str, Any]):
    """An object that knows its place, also after a function or a variable has brought it elsewhere."""

    __slots__ = ("place",)

    def __init__(self, members: Mapping[str, Any], place: Place) -> None:
        super().__init__(members)
        self.place = place


def placed(value: Any, place: Place) -> Any:
    """A copy of a value in which each object is `Placed`."""
    if isinstance(value, dict):
        return Placed({name: placed(each, place / name) for name, each in value.items()}, place)
    if isinstance(value, list):
        return [placed(each, place / at) for at, each in enumerate(value)]
    return value


def line_of(members: Any, name: str, otherwise: object) -> str:
    """`FILE:LINE` of an object's member, if the object is `Placed`."""
    return (members.place / name).line if isinstance(members, Placed) else str(otherwise)
