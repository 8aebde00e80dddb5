"""The dictionary that the engine must agree with, and the history from which it is rebuilt after a kill."""

import os
import pickle
import random
from collections import Counter
from contextlib import closing, suppress
from itertools import pairwise
from typing import Any

from storagenode.engines.engine import (
    APPLIED,
    DATA,
    EXPIRY,
    REMOVING,
    TOMBSTONES,
    Mutation,
    Range,
    View,
    group_key,
)
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.options import Violation

# Neighbouring keyspaces, hashes and sort keys, so that nothing lies between the end of one and the next.
KEYSPACES = [
    DATA + table.to_bytes(8) + index.to_bytes(2) for table, index in ((1, 0), (1, 1), (2, 0))
]
TELLTALE = b"hash...1"
"""No file has this once the keys are hidden."""
# The hidden store takes the first two keyspaces for plain keys, each of which is one collection. The third has
# digests. It stays readable if it begins with a key that has no sort key.
_PLAIN = (TELLTALE, b"hash...2", 8 * b"\xff")
_DIGESTS = [code + b"digest..\0\1" for code in (b"hash...3", b"hash...4", 8 * b"\xff")]
HASHES = [each + code for each in KEYSPACES[:2] for code in _PLAIN]
HASHES += [KEYSPACES[2] + code for code in _DIGESTS]
# The keys of the second are around the length of their heads.
_EXPIRIES = [EXPIRY + bytes(20), EXPIRY + bytes(18) + b"\1"]
_SORT_KEYS = [b"", *(b"%d" % n + zero for n in range(7) for zero in (b"", b"\0")), b"\\x41"]
COLLECTIONS = [[prefix + end for end in _SORT_KEYS] for prefix in (*HASHES, *_EXPIRIES, TOMBSTONES)]
KEYS = [key for collection in COLLECTIONS for key in collection]
PARTITIONS = list(pairwise(sorted([*KEYSPACES, HASHES[1], HASHES[6] + b"3", DATA + b"\xff"])))
ALL = (DATA, TOMBSTONES + b"\xff")
GROUP = 1
COUNT = group_key(APPLIED, GROUP)
"""Each batch writes its number here."""
DELETING = group_key(REMOVING, GROUP)
"""Holds the number of the partition that is being deleted."""
ENCRYPTION_BYTES = (0, 32, 74, 108)
"""What a stored value is longer by: plain, under a node key, under a table key, and under both."""


class State(dict[bytes, bytes]):
    """One state of the store."""

    def apply(self, batch: list[Mutation]) -> None:
        for key, value in batch:
            if value is None:
                self.pop(key, None)
            else:
                self[key] = value

    def is_deleting(self, key: bytes) -> bool:
        """Whether a key lies in the range that is being deleted, where it may be absent already."""
        start, end = PARTITIONS[int(self[DELETING])] if DELETING in self else (b"", b"")
        return start <= key < end

    def check(self, key: bytes, found: bytes | None, kind: str = "wrong-get") -> None:
        if found != self.get(key) and not (found is None and self.is_deleting(key)):
            raise Violation(kind, f"{key!r} is {found!r:.40}, not {self.get(key)!r:.40}")


class History:
    """All that must outlive a kill. A child `record`s each change, and its parent repeats it in `follow`.

    Attributes:
        batches: Those that were begun, less those that a crash has lost.
        safe: How many of them must survive: after a kill, all that count as written.
        durable: How many must survive a power cut.
        has_hidden: Whether a conversion of the keys has ended, which a node would note in its key file.
        synced: The length at which each file was last synced, by its name.
    """

    def __init__(self) -> None:
        self.batches: list[list[Mutation]] = []
        self.safe = self.durable = 0
        self.has_hidden = False
        self.synced: dict[str, int] = {}
        self.reached = Counter[str]()
        self.trace: list[str] = []
        self.failure: tuple[str, str] | None = None
        self.pipe = -1

    def record(self, *event: Any) -> None:
        os.write(self.pipe, pickle.dumps(event))
        self._apply(event)

    def follow(self, pipe: int) -> None:
        """Repeat a child's changes until it has ended, which may be in the middle of a message."""
        with open(pipe, "rb") as file, suppress(EOFError, pickle.UnpicklingError):
            while True:
                self._apply(pickle.load(file))

    def _apply(self, event: tuple[Any, ...]) -> None:
        match event:
            case "begin", batch:
                self.batches.append(batch)
            case "hold", count:
                del self.batches[count:]
                self.safe = count
            case "drained", count:
                self.safe = max(self.safe, count)
            case "promise", count:
                self.durable = max(self.durable, count)
            case ("hidden",):
                self.has_hidden = True
            case "sync", name, length:
                self.synced[name] = length
            case "count", reached:
                self.reached.update(reached)
            case "note", text:
                self.trace.append(f"  batch {len(self.batches)}: {text}")
            case "fail", kind, detail:
                self.failure = kind, detail
            case _:
                raise ValueError(event)

    def recover(self, engine: View) -> State:
        """Check that a reopened engine holds a long enough prefix of whole batches, and return that state."""
        count, state = int(engine.get(COUNT) or 0), State()
        if not self.safe <= count <= len(self.batches):
            raise Violation("lost-write", f"{count} batches are left of {self.safe}")
        if count < len(self.batches) - 1:
            took_effect("a power cut takes batches from LevelDB's log")
        for batch in self.batches[:count]:
            state.apply(batch)
        for key in (*KEYS, DELETING):
            state.check(key, engine.get(key), "no-prefix")
        for reverse in (False, True):
            with closing(engine.iterate(*ALL, reverse=reverse)) as cursor:
                found = [pair for pair in cursor if not state.is_deleting(pair[0])]
            due = [
                pair
                for pair in state.items()
                if pair[0] < ALL[1] and not state.is_deleting(pair[0])
            ]
            if found != sorted(due, reverse=reverse):
                raise Violation("wrong-cursor", f"the reopened engine, with reverse={reverse}")
        self.record("hold", count)
        self.record("note", "reopened")
        return state


class CheckedCursor:
    """A cursor of a drawn kind, with the state that it must show."""

    def __init__(self, view: View, state: State, bounds: Range, rng: random.Random) -> None:
        self._state, self._rng = State(state), rng
        self._start, self._end = bounds  # what is still to be read
        self._kind = rng.choice(("iterate", "sizes", *6 * ["walk"]))
        self._is_reverse = self._kind != "sizes" and rng.random() < 0.5
        self._name = f"{self._kind}{bounds}, reverse={self._is_reverse}"
        options = {"reverse": True} if self._is_reverse else {}
        self._cursor = getattr(view, self._kind)(*bounds, **options)
        self.close = self._cursor.close
        self.has_ended = False
        due = [key for key in state if self._is_ahead(key) and not state.is_deleting(key)]
        self._due = sorted(due, reverse=not self._is_reverse)  # the next one is last

    def advance(self) -> None:
        """Read on in one of the ways that a cursor offers."""
        rng = self._rng
        if not self._is_reverse and rng.random() < 0.1:
            near = [key for key in KEYS if key >= self._start][:12]
            self._start = rng.choice([self._start, *near])
            self._cursor.skip_to(self._start)
            self._due = list(filter(self._is_ahead, self._due))
        most = rng.choice((1, 1, 2, 5, 50))
        if rng.random() < 0.25:
            records, _, self.has_ended = self._cursor.take(most, rng.choice((1, 300, 1 << 20)))
            self._expect(len(records) <= most, "takes more than", most)
            for key, value in records:
                self._expect(value is not None, "takes a pause at", key)
                self._pass(key, value)
        else:
            for _ in range(most):
                if (pair := next(self._cursor, None)) is None:
                    self.has_ended = True
                    break
                self._pass(*pair)
        self._expect(not (self.has_ended and self._due), "ends before", self._due[-1:])

    def _pass(self, key: bytes, value: bytes | int | None) -> None:
        self._expect(self._is_ahead(key), "leaves its range or order at", key)
        if self._is_reverse:
            self._end = key
        else:
            self._start = key + b"\0"
        if value is None:
            took_effect("a walk of LevelDB pauses")
            self._expect(self._kind != "iterate", "pauses at", key)
        else:
            self._expect(key in self._state, "shows the absent", key)
            right = self._state[key]
            is_size = self._kind == "sizes"
            is_right = value - len(right) in ENCRYPTION_BYTES if is_size else value == right
            self._expect(is_right, "has a wrong value of", key)
            if self._due[-1:] == [key]:
                self._due.pop()
        self._expect(all(map(self._is_ahead, self._due[-1:])), "misses", self._due[-1:])

    def _is_ahead(self, key: bytes) -> bool:
        return self._start <= key < self._end

    def _expect(self, holds: bool, fault: str, detail: object) -> None:
        if not holds:
            raise Violation("wrong-cursor", f"{fault} {detail!r}: {self._name}")
