"""Which ranges of keys are stored under which generation of the node key.

    stored layout = msgpack [version, new generation, old generation or nil, whether old files remain, sealed bound]

A disk without that record hides nothing.
"""

from bisect import bisect_right
from collections.abc import Callable
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from storagenode.engines.engine import HIDDEN, EngineDamage, EngineFailure, Mutation
from storagenode.engines.hidden.directories import Generation
from storagenode.engines.hidden.formats import LAYOUT
from storagenode.engines.hidden.heads import Zone
from storagenode.engines.range_cache import behind

VERSION: Final = 1

_END: Final = attrgetter("end")


class Part(NamedTuple):
    """A range of keys that are stored alike: in a zone's buckets under a generation, or else as they are."""

    start: bytes
    end: bytes
    zone: Zone | None = None
    generation: Generation | None = None


class Layout(NamedTuple):
    """Keys below `bound` lie under the `new` generation, and the others under the `old` one. None hides nothing.

    Attributes:
        has_old_files: Whether files may still hold records as they were stored before `new`.
    """

    new: Generation | None = None
    old: Generation | None = None
    bound: bytes = b""
    has_old_files: bool = False

    def parts(self, zones: list[Zone], start: bytes, end: bytes) -> list[Part]:
        """Divide a range into the parts that are stored alike, without the store's own records."""
        parts: list[Part] = []
        sides = (self.new, start, min(end, self.bound)), (self.old, max(start, self.bound), end)
        for generation, low, high in sides:
            done = low
            for at in range(bisect_right(zones, low, key=_END), len(zones) if generation else 0):
                if done >= high or (zone := zones[at]).start >= high:
                    break
                parts += _plain_parts(done, zone.start)
                parts.append(Part(max(done, zone.start), min(zone.end, high), zone, generation))
                done = zone.end
            parts += _plain_parts(done, high)
        return parts

    def record(self) -> Mutation:
        """Return the mutation that stores this layout."""
        assert self.new is not None, "a disk that hides nothing stores no layout"
        sealed = self.new.cipher.seal(msgspec.msgpack.encode(self.bound), LAYOUT)
        old = self.old and self.old.number
        stored = VERSION, self.new.number, old, self.has_old_files, sealed
        return LAYOUT, msgspec.msgpack.encode(stored)


def _plain_parts(start: bytes, end: bytes) -> list[Part]:
    sides = (start, min(end, HIDDEN)), (max(start, behind(HIDDEN)), end)
    return [Part(low, high) for low, high in sides if low < high]


def decode_layout(record: bytes | None, generation: Callable[[int], Generation]) -> Layout:
    """Return the layout in a record. Raises `EngineFailure`."""
    if record is None:
        return Layout()
    try:
        version, *fields = msgspec.msgpack.decode(record, type=list[object])
        if version != VERSION:
            raise EngineFailure(f"the engine's keys are hidden in the unknown format {version}")
        new, old, has_old_files, sealed = msgspec.convert(
            fields, tuple[int, int | None, bool, bytes]
        )
    except (msgspec.DecodeError, ValueError) as error:
        raise EngineDamage(f"the layout of hidden keys: {error}") from error
    bound = msgspec.msgpack.decode(generation(new).cipher.unseal(sealed, LAYOUT), type=bytes)
    return Layout(generation(new), None if old is None else generation(old), bound, has_old_files)
