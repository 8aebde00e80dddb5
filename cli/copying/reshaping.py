"""The items of a copy with `--filter-expression`, `--transform` or `--replace`, and the proof of their arrival.

Such a target cannot be compared with its source: the function may give another result each time. So the copy notes
the key and digest of each result, and pairs them with a scan of the target. A second scan of the source shows
whether that was written meanwhile.
"""

import struct
import threading
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, keys_of
from cli.client.keys import key_text
from cli.client.scanning import Page, Scan, in_parallel
from cli.client.transforms import Transform
from cli.client.writing import Writer, batches, delete_request
from cli.copying.comparing.canonical import NoItem, canonical_item, key_of, quick_digest
from cli.copying.comparing.digests import UNKNOWN, Digests, Side, Sum
from cli.copying.comparing.reading import BATCH_KEYS, Table
from cli.copying.comparing.results import Finding, Kind, Result
from cli.copying.left_out import indexes_of, misfit
from datamodel.items.items import Item
from datamodel.items.time_to_live import expired_range, expiry_of
from datamodel.plurals import counted

_NOTE: Final = struct.Struct("<32sQ16s")
"""A result's digest, its time of expiry, and a part of the source item's digest. The last makes two results with
one key differ, even if they are equal."""
COLLISIONS_NAMED_MAX: Final = 5


class Results:
    """What the source's items become. Threads share it. Methods raise `CommandFailed` or `Stopped`.

    Attributes:
        kept: The items that are to be written.
        dropped: The items that the filter or the function has left out.
    """

    def __init__(
        self, source_table: Members, target_table: Members, transform: Transform | None, expiry: str
    ) -> None:
        """Create it from two descriptions. `expiry` is the attribute of the target's time to live, or empty."""
        self.kept = self.dropped = 0
        self._source_keys, self._keys = list(keys_of(source_table)), keys_of(target_table)
        self._key_names = list(self._keys)
        self._indexes = indexes_of(target_table)
        self._transform, self._expiry = transform, expiry
        self._digests, self._read = Digests(), Sum()
        self._lock = threading.Lock()

    def close(self) -> None:
        """Remove the temporary file."""
        self._digests.close()

    def of_page(self, page: Page) -> list[bytes]:
        """Note the results of a page of the source, and return them as JSON."""
        texts, entries, read = [], [], []
        for item in page.decoded_items():
            read.append(digest := _digested(item, self._source_keys)[1])
            if (result := self._result(item)) is not None:
                key, own = _digested(result, self._key_names)
                entries.append(
                    (Side.SOURCE, key, _NOTE.pack(own, expiry_of(result, self._expiry), digest))
                )
                texts.append(msgspec.json.encode(result))
        self._digests.add(entries)
        self._read.add(read)
        with self._lock:
            self.kept += len(texts)
            self.dropped += max(page.scanned_count, page.count) - len(texts)
        return texts

    def refuse_collisions(self) -> None:
        """Raise `CommandFailed` if several items of the source have got one key."""
        keys = (each.key for each in self._digests.pairs() if each.source == UNKNOWN)
        if named := [
            key_text(msgspec.json.decode(key)) for key in islice(keys, COLLISIONS_NAMED_MAX)
        ]:
            count = counted(len(named) + sum(1 for _ in keys), "key")
            raise CommandFailed(
                f"the function gives several items the same key, so only one of them can stay. It does so for"
                f" {count}, such as {', '.join(named)}"
            )

    def is_source_unchanged(self, scan: Scan) -> bool:
        """Return whether a second scan finds the items that the first one has."""
        again = self._read.fresh()

        def read(segment: int) -> None:
            for page in scan.pages(segment):
                again.add(_digested(item, self._source_keys)[1] for item in page.decoded_items())

        scan.for_each_segment(read)
        return again.value == self._read.value

    def compare(self, target: Table, parallel: int, deleter: Writer | None) -> tuple[Result, int]:
        """Compare the target with the results. Also returns how many other items `deleter` has removed."""

        def read(segment: int) -> None:
            for page in target.scan(segment, parallel, parallel):
                self._digests.add([(Side.TARGET, key, digest) for key, digest in page])

        in_parallel(read, range(parallel), parallel, [target.endpoint])
        result, deleted = Result((target.name, target.name)), 0
        others = self._other_keys(result, target.endpoint.timing.now_s())
        while keys := list(islice(others, BATCH_KEYS * parallel)):
            left = keys if deleter is None else _delete(keys, target, deleter, parallel)
            deleted += len(keys) - len(left)
            for key in left:
                _note(result, key, Kind.EXTRA)
        return result, deleted

    def _other_keys(self, result: Result, now_s: float) -> Iterator[bytes]:
        """Add each result to `result`, and yield the keys that only the target has."""
        first, last = expired_range(int(now_s))
        for key, noted, found in self._digests.pairs():
            if noted is None:
                yield key
                continue
            digest, expires_at, _ = _NOTE.unpack(noted)
            if found == digest:
                result.counts[Kind.EQUAL] += 1
            elif found is None and first <= expires_at <= last:
                result.counts[Kind.EXPIRED] += 1
            else:
                _note(result, key, Kind.MISSING if found is None else Kind.DIFFERS)

    def _result(self, item: Item) -> Item | None:
        if self._transform is None:
            return item
        result = self._transform.apply(item, self._source_keys)
        if result is not None and (problem := self._problem(item, result)):
            key = key_text({name: item[name] for name in self._source_keys})
            raise CommandFailed(f"the function's result for the item {key} {problem}")
        return result

    def _problem(self, item: Item, result: Item) -> str:
        for name, kind in self._keys.items():
            if kind not in result.get(name, ()):
                return f"lacks the target's key attribute {name} of the type {kind}"
        for index in self._indexes:
            # An item that the index leaves out already is no fault of the function.
            if (reason := misfit(index, result)) and not misfit(index, canonical_item(item)):
                return f"does not fit the target's index: {reason}"
        return ""


def _digested(item: Item, names: Sequence[str]) -> tuple[bytes, bytes]:
    try:
        item, digest = quick_digest(item)
        return key_of(item, names), digest
    except NoItem:
        raise CommandFailed(
            "the source has an item that is not in DynamoDB's JSON, or lacks its key"
        ) from None


def _note(result: Result, key: bytes, kind: Kind) -> None:
    result.counts[kind] += 1
    if result.has_room_for(kind):
        result.findings.append(Finding(msgspec.json.decode(key), kind))


def _delete(keys: Sequence[bytes], target: Table, deleter: Writer, parallel: int) -> list[bytes]:
    """Delete items, and return the keys that a read still finds."""

    def delete(some: Sequence[bytes]) -> list[bytes]:
        for batch in batches(map(delete_request, some)):
            deleter.write(batch)
        return [key for key, _, _ in target.get(some)]

    parts = (keys[at : at + BATCH_KEYS] for at in range(0, len(keys), BATCH_KEYS))
    return [key for left in in_parallel(delete, parts, parallel, [target.endpoint]) for key in left]
