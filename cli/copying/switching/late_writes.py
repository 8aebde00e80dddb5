"""Looks for writes that reach the old side after its replicator has ended. They are not at the new side.

The watch reads the old stream from the replicator's last positions. It ends before following back begins, so every
write is a stranger's. `stray_writes.py` goes on from there.
"""

import json
import math
import threading
from collections.abc import Sequence
from contextlib import ExitStack, closing
from typing import Final

from cli.client.endpoints import Endpoint, Refused
from cli.client.replicator_state import Key
from cli.client.scanning import in_parallel
from cli.copying.following.changes import KeyValue, Record, value_of
from cli.copying.following.failures import Gap, StreamChanged
from cli.copying.following.reader import StreamReader
from cli.copying.switching.options import Options
from cli.copying.switching.pairs import Pair
from cli.copying.switching.pause import sleep

KEYS_NAMED: Final = 100
"""The most keys that are named for a table, as in `quorate compare`. Further writes are only counted."""


class _Watch:
    """The watch of one table."""

    def __init__(self, old: Endpoint, pair: Pair, options: Options) -> None:
        state = pair.row.state
        self.reader = StreamReader(
            old, state.stream_arn, state.shards, state.replay_from, options.replicator
        )
        self._place = f"{pair.old_name} at {old.url}"
        self._writes = 0
        self._keys: dict[KeyValue, Key] = {}
        self._is_unreadable = False

    @property
    def is_over(self) -> bool:
        """Whether the stream is read up to the drain, or cannot be."""
        return self._is_unreadable or self.reader.is_drained

    def step(self) -> float:
        """Read one round, and return the seconds until the next is due."""
        if not self._is_unreadable:
            try:
                return self.reader.step(self._note)
            except (Gap, StreamChanged, Refused):
                self._is_unreadable = True
        return math.inf

    def findings(self) -> list[str]:
        """Return what the user must know, as lines."""
        if self._writes:
            return [
                f"{self._place} was written {self._writes:,} times after the switch, and the new side lacks"
                " those writes. Find the writer, and repeat them there. Their keys include:",
                *(f"  {json.dumps(key, ensure_ascii=False)}" for key in self._keys.values()),
            ]
        if self._is_unreadable or self.reader.is_over or not self.reader.is_drained:
            return [
                f"the stream of {self._place} could not be read up to now, so writes after the switch may have"
                " gone unnoticed: check with quorate compare"
            ]
        return []

    def _note(self, records: list[Record]) -> None:
        for record in records:
            if not record.is_expiry:
                self._writes += 1
                if len(self._keys) < KEYS_NAMED:
                    self._keys[value_of(record.dynamodb.keys)] = record.dynamodb.keys


def watch(old: Endpoint, pairs: Sequence[Pair], options: Options) -> list[str]:
    """Watch the old tables for `options.watch_s`, and return lines about what was found. Raises `CommandFailed`."""
    old, now = old.with_retries(options.timeout_s, stop=threading.Event()), old.timing.monotonic_s

    def read(watch: _Watch, seconds: float) -> None:
        until = now() + seconds
        while now() < until and not watch.is_over:
            sleep(
                old, max(0.0, min(watch.step(), until - now(), options.replicator.intervals.look_s))
            )

    def findings(watch: _Watch) -> list[str]:
        read(watch, options.watch_s)
        watch.reader.begin_drain()
        read(watch, options.timeout_s)
        return watch.findings()

    with ExitStack() as stack:
        watches = [_Watch(old, pair, options) for pair in pairs]
        for each in watches:
            stack.enter_context(closing(each.reader))
        stack.callback(old.stop.set)  # before the readers are closed, which waits for their calls
        return [
            line for lines in in_parallel(findings, watches, len(watches), [old]) for line in lines
        ]
