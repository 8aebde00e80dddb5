"""The vectors of one range of a vector index in memory, read from its entries. For one thread at a time."""

from collections.abc import Iterable
from contextlib import closing
from hashlib import blake2b
from typing import Final

import numpy as np

from datamodel.expressions import parse_projection
from datamodel.items.attribute_values import AttributeValue, binary
from datamodel.items.items import Item, decode_item, encode_item
from datamodel.items.stored_items import open_record
from datamodel.items.vectors import VectorSpec
from proto.wire.messages import Query
from proto.wire.vector_messages import Match, check_answer_size
from storagenode.engines.engine import View
from storagenode.replicas.reads.vectors.blocks import Floats
from storagenode.replicas.reads.vectors.inverted_file import InvertedFile

STEP_ENTRIES: Final = 500
"""The most entries that one step of loading reads. Searches of other ranges wait for a step, so it is short."""
STEP_BYTES: Final = 2 << 20
"""The bytes at which a step of loading ends early, so that large entries do not make it long."""
KEPT_BYTES_MAX: Final = 2 << 20
"""The most bytes of candidates' entries that a search keeps. Others are read again if they are in its answer."""


class VectorRange:
    """The vectors of the entries between two engine keys.

    Attributes:
        is_loaded: Whether `load` has reached the end.
    """

    def __init__(self, spec: VectorSpec, start: bytes, end: bytes) -> None:
        self.file = InvertedFile(spec)
        self.is_loaded = False
        self._spec = spec
        self._next, self._end = start, end

    def part(self, start: bytes, end: bytes) -> "VectorRange":
        """Return a copy of what is loaded between two keys. It goes on loading where this range stands."""
        part = VectorRange(self._spec, max(start, self._next), end)
        part.file = self.file.part(start, end)
        part.is_loaded = self.is_loaded or self._next >= end
        return part

    def load(self, view: View) -> None:
        """Read the next entries of the range.

        Each call may use a newer view, provided that `update` is called for every key that has changed in between.
        """
        records: list[tuple[bytes, bytes]] = []
        size = 0
        with closing(view.walk(self._next, self._end)) as cursor:
            for key, record in cursor:
                if record is None:
                    continue
                if len(records) == STEP_ENTRIES or size >= STEP_BYTES:
                    self._next = key
                    break
                records.append((key, record))
                size += len(record)
            else:
                self.is_loaded = True
        self._take(records)

    def update(self, view: View, keys: Iterable[bytes]) -> None:
        """Read the entries of these keys again."""
        self._take((key, view.get(key)) for key in keys)

    def _take(self, records: Iterable[tuple[bytes, bytes | None]]) -> None:
        spec = self._spec
        keys, vectors, tags = [], [], []
        for key, record in records:
            if record is None:
                self.file.remove(key)
                continue
            entry = decode_item(open_record(record))
            keys.append(key)
            vectors.append(binary(entry[spec.attribute]))
            tags.append([_tag(entry.get(name, {})) for name, _ in spec.filters])
        if keys:
            self.file.put(keys, _matrix(vectors), np.array(tags, np.int64))

    def search(self, view: View, query: Query) -> tuple[list[Match], int]:
        """Return the nearest entries, and how many were compared. The range must be up to date with `view`."""
        assert query.nearest is not None
        spec, wanted = self._spec, decode_item(query.nearest.filters)
        tags = {
            column: _tag(wanted[name])
            for column, (name, _) in enumerate(spec.filters)
            if name in wanted
        }
        candidates = _Candidates(view, spec.attribute)
        found, compared = self.file.search(
            np.frombuffer(query.nearest.vector, "<f4"), query.limit, tags, candidates.vectors
        )
        projection = (
            None if query.projection is None else parse_projection(query.projection, query.names)
        )
        matches, size = [], 0
        for distance, key in found:
            entry = candidates.entry(key)
            vector = entry.pop(spec.attribute)
            if projection is not None and spec.attribute in projection.top_level_attributes:
                entry[spec.attribute] = {"L": _numbers(binary(vector))}
            body = encode_item(entry if projection is None else projection.apply(entry))
            check_answer_size(size := size + len(body))
            matches.append(Match(distance, key, body))
        return matches, compared


class _Candidates:
    """The entries that one search reads. It keeps the first ones, which are the likeliest to be in the answer."""

    def __init__(self, view: View, attribute: str) -> None:
        self._view, self._attribute = view, attribute
        self._kept: dict[bytes, Item] = {}
        self._read_bytes = 0

    def vectors(self, keys: list[bytes]) -> Floats:
        return _matrix([binary(self.entry(key)[self._attribute]) for key in keys])

    def entry(self, key: bytes) -> Item:
        if (entry := self._kept.get(key)) is None:
            record = self._view.get(key)
            assert record is not None, "every change of the range is noted"
            entry = decode_item(open_record(record))
            self._read_bytes += len(record)
            if self._read_bytes <= KEPT_BYTES_MAX:
                self._kept[key] = entry
        return entry


def _matrix(vectors: list[bytes]) -> Floats:
    return np.frombuffer(b"".join(vectors), "<f4").reshape(len(vectors), -1)


def _tag(value: AttributeValue) -> int:
    """Return a 64-bit hash of a normalised value. Filters compare these hashes instead of the values."""
    return int.from_bytes(blake2b(encode_item({"": value}), digest_size=8).digest(), signed=True)


def _numbers(vector: bytes) -> list[AttributeValue]:
    """Return the shortest decimals that denote these 32-bit floats. The service writes 1 as `1.0` here."""
    floats = np.frombuffer(vector, "<f4")
    return [{"N": np.format_float_positional(each, trim="0") if each else "0.0"} for each in floats]
