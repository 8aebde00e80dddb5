"""Finds the signs of a projection in an incremental export whose service does not tell of its filter. Pure.

A projection leaves the same attributes out of all images, old and new. So an attribute that any image has was not
projected away, and a change that lacks it has removed it. One that the table has and no image shows is suspect.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from cli.client.definitions import Members
from cli.client.exports import Change

PATHS_MAX: Final = 100_000
"""Beyond this many paths in an export, the keys of its maps are data. Then only whole attributes are judged."""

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


class Loss(NamedTuple):
    """Attributes that an export would take from an item, and whether a projection is the likely cause."""

    attributes: list[str]
    is_projected: bool


def find_loss(
    overwritten: Iterable[tuple[Change, Members]], own: Shown, chain: Sequence[Shown]
) -> Loss | None:
    """Judge an export by its changes, each with the table's item that it would replace.

    `chain` has all exports of the run. An attribute that another one shows may have come or gone in its period.
    """
    example: set[_Path] = set()
    strips_all = True
    for change, item in overwritten:
        lost = {path for path in _paths(item) if path not in own}
        unseen = {path for path in lost if not any(path in each for each in chain)}
        if unseen and change.old_image is not None:
            return Loss(_names(unseen), is_projected=True)  # a removal would show in the old image
        strips_all &= any(len(path) == 1 for path in unseen)
        example = example or lost
    return Loss(_names(example), strips_all) if example else None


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
