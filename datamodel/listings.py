"""Cuts the listings of all services into pages.

Each entry of a listing has a key that is unique and never changes. A page begins after a key, whether or not an
entry still has that key. So any router can go on with a listing, and an entry that exists all the while is listed
exactly once, whatever else is created or deleted between two pages. An offset, or a time alone, is no such key.
"""

from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from heapq import nlargest, nsmallest
from operator import gt, lt
from typing import Any, Final, NamedTuple, TypeVar

from zlib_ng.zlib_ng import crc32

TOKEN_LENGTH_MAX: Final = 4096
"""A longer token is refused. The longest keys, of scheduled actions, need about half of this."""

_Key = TypeVar("_Key", bound=str | bytes | float | tuple[Any, ...])
_Entry = TypeVar("_Entry")


def page_of(
    entries: Mapping[_Key, _Entry],
    after: _Key | None,
    limit: int,
    *,
    descending: bool = False,
    read_to: _Key | None = None,
) -> tuple[list[_Entry], _Key | None]:
    """Return the entries of one page, and the `after` of the next page: None on the last, even if it is full.

    Args:
        entries: The entries by their keys, in any order.
        after: The page begins after this key; None for the first page.
        limit: The most entries on the page, at least 1.
        descending: Whether the largest key comes first.
        read_to: The key at which the caller has stopped reading a long listing. The page ends there at the latest,
            and is not the last.
    """
    follows, first = (lt, nlargest) if descending else (gt, nsmallest)
    keys: Iterable[Any] = entries
    if after is not None:
        keys = (key for key in keys if follows(key, after))
    if read_to is not None:
        keys = (key for key in keys if not follows(key, read_to))
    found = first(limit + 1, keys)
    last = found[limit - 1] if len(found) > limit else read_to
    return [entries[key] for key in found[:limit]], last


class Listing(NamedTuple):
    """A listing with opaque tokens. A token is a checksum and a key, in base64.

    Attributes:
        name: The checksum covers it, so that the token of one listing is refused by all others.
        refusal: Returns the service's error for a wrong token.
    """

    name: str
    refusal: Callable[[], Exception]

    def page(
        self, entries: Mapping[str, _Entry], token: str | None, limit: int
    ) -> tuple[list[_Entry], str | None]:
        """Return the entries of the page that a token asks for, and the token of the next page if there is one."""
        by_bytes = {key.encode(): entry for key, entry in entries.items()}
        page, last = page_of(by_bytes, self.key_in(token), limit)
        return page, self.token_of(last)

    def token_of(self, key: bytes | None) -> str | None:
        """Return the token of the page that begins after a key; None without a key."""
        if key is None:
            return None
        return b64encode(crc32(self.name.encode() + key).to_bytes(4) + key).decode()

    def key_in(self, token: str | None) -> bytes | None:
        """Return the key in a token; None without a token. Raises the `refusal` unless it is of this listing."""
        if token is None:
            return None
        if len(token) <= TOKEN_LENGTH_MAX:
            with suppress(ValueError):
                key = b64decode(token)[4:]
                if token == self.token_of(key):
                    return key
        raise self.refusal()


def if_more(member: str, token: str | None) -> dict[str, Any]:
    """Return the member of an answer that leads to the next page; nothing on the last page."""
    return {} if token is None else {member: token}
