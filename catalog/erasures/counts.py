"""What an erasure would take, and why it is refused. Pure.

No text shows a key or a prefix, since refusals go into the audit trail. Each is named by its number.
"""

import unicodedata
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from datamodel.plurals import counted

JOINERS: Final = frozenset("-_. ")
"""The characters that stand both within names and between a key's parts."""
TEXT_LENGTH_MIN: Final = 4
"""A binary prefix is judged as text if it ends with so many printable characters, or has no others."""


@dataclass(slots=True)
class Match:
    """What one key or prefix matches, or all of them together.

    Attributes:
        items, partition_keys: How many there are.
        cut_keys: The partition keys in which a prefix ends inside a word or number.
    """

    items: int = 0
    partition_keys: int = 0
    cut_keys: int = 0


class Count:
    """Adds up what an erasure's keys and prefixes match, all as `key_bytes`.

    Attributes:
        total: What any of them matches.
        keys, prefixes: What each matches, in the order of the request.
        table_items: All items of the table.
    """

    def __init__(self, key_type: str, keys: Sequence[bytes], prefixes: Sequence[bytes]) -> None:
        self.total, self.table_items = Match(), 0
        self._of_key = {key: Match() for key in keys}
        self._of_prefix = {prefix: Match() for prefix in prefixes}
        self.keys = [self._of_key[key] for key in keys]
        self.prefixes = [self._of_prefix[prefix] for prefix in prefixes]
        self._prefixes, self._is_binary = tuple(prefixes), key_type == "B"
        self._last, self._matches = b"", list[Match]()

    def add(self, key: bytes) -> None:
        """Count an item by its partition key. The items of one partition key must follow each other."""
        if key != self._last:
            self._last, self._matches = key, self._matches_of(key)
            for match in self._matches:
                match.partition_keys += 1
        for match in self._matches:
            match.items += 1

    def _matches_of(self, key: bytes) -> list[Match]:
        found = [self._of_key[key]] if key in self._of_key else []
        if key.startswith(self._prefixes):
            for prefix, match in self._of_prefix.items():
                if key.startswith(prefix):
                    found.append(match)
                    match.cut_keys += ends_inside_word(prefix, key, is_binary=self._is_binary)
        return [*found, self.total] if found else []

    def refusals(
        self,
        is_repeated: Callable[[str, int], bool],
        *,
        allows_broad_prefix: bool,
        allows_no_match: bool,
    ) -> Iterator[str]:
        """Yield what is wrong with each key and prefix.

        `is_repeated` takes "key" or "prefix" and its place from 0, and says whether an earlier erasure covers it.
        """
        for what, matches in (("key", self.keys), ("prefix", self.prefixes)):
            for place, match in enumerate(matches):
                name = f"{what} {place + 1}" if len(matches) > 1 else f"the {what}"
                if not match.items and is_repeated(what, place):
                    continue
                if not (match.items or allows_no_match):
                    yield (
                        f"{name} matches no item: check its spelling, or give --allow-no-match if "
                        "its items are only in backups or other regions"
                    )
                elif what == "prefix" and not allows_broad_prefix and (why := self._broad(place)):
                    yield f"{name} {why}: correct it, or give --allow-broad-prefix"

    def _broad(self, place: int) -> str:
        prefix, match = self._prefixes[place], self.prefixes[place]
        if match.cut_keys:
            keys = counted(match.cut_keys, "partition key")
            return f"ends inside a word or number of {keys}"
        if match.partition_keys > 1 and match.items == self.table_items:
            return "matches the whole table"
        # Backups can have keys that the table lacks, so any number may follow. Only behind a joiner do the table's
        # keys show that none does.
        is_shown = match.items and chr(prefix[-1]) in JOINERS
        if not is_shown and ends_inside_word(prefix, prefix + b"0", is_binary=self._is_binary):
            return "may end inside a word or number of keys in backups"
        return ""


def ends_inside_word(prefix: bytes, key: bytes, *, is_binary: bool = False) -> bool:
    """Whether a prefix ends inside a word or number of a key, as `tenant-1` and `tenant-` do in `tenant-17#a`.

    A joiner at the prefix's end counts as a separator, as in `t17-` of `t17-a`, unless the key goes on to a clearer
    one, or the prefix stops before the key's first number. Bytes that are no text have no words.
    """
    head, text = (each.decode(errors="surrogateescape") for each in (prefix, key))
    if not text.startswith(head):  # it ends inside a character
        return text[: len(head)].isprintable()
    rest = text[len(head) :]
    if not rest or (is_binary and not head[-TEXT_LENGTH_MIN:].isprintable()):
        return False
    if unicodedata.category(rest[0]) in ("Mn", "Cf"):  # it belongs to the character before it
        return True
    if head[-1] not in JOINERS:
        return _is_of_word(head[-1]) and (_is_of_word(rest[0]) or rest[0] in JOINERS)
    has_separator = not all(_is_of_word(each) or each in JOINERS for each in rest)
    lacks_number = rest[0].isdigit() and not any(map(str.isdigit, head))
    return _is_of_word(rest[0]) and (has_separator or lacks_number)


def _is_of_word(character: str) -> bool:
    """Whether it is a letter, a number, a mark such as an accent, or an invisible joiner."""
    category = unicodedata.category(character)
    return category[0] in "LNM" or category == "Cf"


def amount_text(items: int, partition_keys: int, table_items: int) -> str:
    """Return what an erasure matches, as a phrase for people."""
    share = 100 * items / max(table_items, items, 1)
    percent = "under 0.1" if 0 < share < 0.1 else f"{share:.1f}".removesuffix(".0")
    return (
        f"{counted(items, 'item')} with {counted(partition_keys, 'partition key')}, "
        f"{percent}% of the table's {table_items:,}"
    )
