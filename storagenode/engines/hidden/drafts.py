"""The changes of one head's directory that go into one batch."""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from storagenode.engines.hidden.directories import SMALL, Page, label_beside
from storagenode.engines.hidden.formats import ROOT

PAGE_ENTRIES_MAX: Final = 64


class Entry(NamedTuple):
    """A bucket's lowest tail, and the labels of its neighbours."""

    low: bytes
    before: bytes | None
    after: bytes | None


class Draft:
    """A directory with changes that no reader sees yet.

    Attributes:
        changed: The new pages by their numbers. None deletes one, and so does `SMALL` for the root.
        has_existed: Whether the stored directory has a root, once that has been read.
    """

    def __init__(self, stored: Callable[[bytes], Page]) -> None:
        """Begin; `stored` returns a page by its number, and may raise."""
        self._stored = stored
        self._pages: dict[bytes, Page] = {}
        self._last_number, self.has_existed = 0, False
        self.changed: dict[bytes, Page | None] = {}

    def _page(self, number: bytes) -> Page:
        if (page := self._pages.get(number)) is None:
            page = self._pages[number] = self._stored(number)
            self._last_number = max(self._last_number, page.last_number)
            self.has_existed |= page is not SMALL
        return page

    def _set(self, number: bytes, page: Page) -> None:
        self._pages[number] = self.changed[number] = page

    def _path(self, label: bytes) -> list[tuple[bytes, Page, int]]:
        path, number = [], ROOT
        while True:
            page = self._page(number)
            path.append((number, page, at := max(bisect_right(page.labels, label) - 1, 0)))
            if not page.children:
                return path
            number = page.children[at]

    @property
    def exists(self) -> bool:
        """Whether the head has a directory."""
        return self._page(ROOT) is not SMALL

    def entry(self, label: bytes) -> Entry | None:
        """Return the entry of a label, if it has one. Afterwards, a change of that entry needs no further page."""
        _, page, at = self._path(label)[-1]
        if page.labels[at] != label:
            return None
        labels = page.labels
        before = labels[at - 1] if at else label_beside(self._page, label, True)
        after = labels[at + 1] if at + 1 < len(labels) else label_beside(self._page, label, False)
        return Entry(page.lows[at], before, after)

    def remove(self, label: bytes) -> None:
        """Remove the directory, whose only bucket has this label."""
        for number, _, _ in self._path(label):
            self.changed[number] = None
        self._set(ROOT, SMALL)

    def replace(self, label: bytes, lows: Sequence[bytes], labels: Sequence[bytes]) -> None:
        """Replace a bucket's entry by several, or by none if it has a neighbour."""
        path = self._path(label)
        new = Page(list(lows), list(labels), [])
        while path:
            number, old, at = path.pop()
            page = Page(
                old.lows[:at] + new.lows + old.lows[at + 1 :],
                old.labels[:at] + new.labels + old.labels[at + 1 :],
                old.children[:at] + new.children + old.children[at + 1 :],
            )
            is_last = at == len(old.lows) - 1
            if not path:
                while len(page.lows) > PAGE_ENTRIES_MAX:
                    page = self._store(self._new_number(), page, is_last)
                self._set(ROOT, page._replace(last_number=self._last_number))
                return
            self.changed[number] = None  # unless entries are left
            new = self._store(number, page, is_last)
            if new.lows == old.lows[:1] and new.labels == old.labels[:1]:
                break
        if (root := self._page(ROOT)).last_number != self._last_number:
            self._set(ROOT, root._replace(last_number=self._last_number))

    def _new_number(self) -> bytes:
        self._last_number += 1
        return self._last_number.to_bytes(len(ROOT))

    def _store(self, number: bytes, page: Page, is_last: bool) -> Page:
        """Store entries under a number, and under new ones if they are too many. Returns their parent's entries."""
        count = len(page.lows)
        # Pages that an appending writer leaves behind stay full.
        step = (
            PAGE_ENTRIES_MAX if is_last or count <= PAGE_ENTRIES_MAX else PAGE_ENTRIES_MAX // 2 + 1
        )
        numbers = [self._new_number() if at else number for at in range(0, count, step)]
        for place, each in enumerate(numbers):
            own = slice(place * step, (place + 1) * step)
            self._set(each, Page(page.lows[own], page.labels[own], page.children[own]))
        return Page(page.lows[::step], page.labels[::step], numbers)
