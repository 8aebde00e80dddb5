"""Finds the signs of a projection in an incremental export whose service does not tell of its filter. Pure.

A projection leaves the same attributes out of all images, old and new. So an attribute that any image has was not
projected away, and a change that lacks it has removed it. One that the table has and no image shows is suspect.
"""

from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from cli.client.definitions import Members
from cli.client.exports import Change

PATHS_MAX: Final = 100_000
"""Beyond this many paths in an export, the keys of its maps are data. Then only whole attributes are judged."""
SUSPECTS_MAX: Final = 100_000
"""Bounds the memory of `Suspects`. Exports that seem to strip more items are taken for projected."""

_Path: TypeAlias = tuple[str, ...]


class Shown:
    """The attributes that the images of one export have, also inside maps and lists."""

    def __init__(self, changes: Iterable[Change]) -> None:
        self._paths: set[_Path] = set()
        for change in changes:
            for image in (change.keys, change.new_image or {}, change.old_image or {}):
                self._paths.update(path for path in _paths(image) if path not in self)

    def __contains__(self, path: _Path) -> bool:
        return path in self._paths or (len(path) > 1 and len(self._paths) > PATHS_MAX)


class Suspects:
    """The items from which a chain of exports takes attributes without showing them, by their keys.

    One export may explain what another lacks: an earlier one has removed the attribute, or a later one adds it. So
    each such item is followed through all its changes, and only what it lacks in the end is lost.
    """

    def __init__(self) -> None:
        self._held: dict[
            bytes, set[_Path]
        ] = {}  # what the table has, and some export does not show
        self._removed: dict[bytes, set[_Path]] = {}
        self._lost: dict[bytes, set[_Path]] = {}

    @property
    def is_full(self) -> bool:
        """Whether there are too many to follow."""
        return len(self._held) > SUSPECTS_MAX

    def note_replaced(self, key: bytes, item: Members, shown: Shown) -> None:
        """Note an item of the table that an export replaces."""
        if lost := {path for path in _paths(item) if path not in shown}:
            self._held.setdefault(key, set()).update(lost)
            self._lost[key] = lost

    def follow(self, key: bytes, change: Change, shown: Shown) -> None:
        """Apply a change. All replaced items have been noted, and the exports come in their order."""
        if key in self._held:
            absent = self._held[key].difference(_paths(change.new_image or {}))
            unexplained = absent.difference(self._removed.get(key, ()))
            lost = {path for path in unexplained if change.new_image and path not in shown}
            self._removed[key], self._lost[key] = absent - lost, lost

    def lost_attributes(self) -> list[str]:
        """Return the attributes that one of the items loses; empty if none loses any."""
        return _names(next(filter(None, self._lost.values()), set()))


def _paths(members: Members, above: _Path = ()) -> Iterator[_Path]:
    for name, value in members.items():
        yield (path := (*above, name))
        match value:
            case {"M": dict(inner)}:
                yield from _paths(inner, path)
            case {"L": list(elements)}:
                yield from _paths({str(at): each for at, each in enumerate(elements)}, path)
            case _:
                pass


def _names(paths: set[_Path]) -> list[str]:
    return sorted(".".join(path) for path in paths if path[:-1] not in paths)
