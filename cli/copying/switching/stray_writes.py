"""Watches the old side's stream while it is followed back, for writes that are not the replicator's.

Such a write is not at the new side, and may be newer than what the replicator is about to write. So the replicator
writes only through a gate (`gate.py`), which the watch opens after it has read the old stream to its end and has no
suspect (`suspects.py`). The stored positions stay before a suspect, so each later run meets it again.

BatchWriteItem takes no condition. So a stray write between that look and the replicator's write is overwritten,
and only named.

The positions are `Position` as JSON, in the row `NAME:watch` of the replicators' state table at the old side.
"""

import math
import threading
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.base.failures import CommandFailed, Stopped
from cli.client.endpoints import Endpoint, Refused
from cli.client.keys import key_text
from cli.client.replicator_state import Key, Row, ShardPosition, State, StateTable
from cli.copying.comparing.results import FINDINGS_MAX
from cli.copying.following.failures import Gap, StreamChanged
from cli.copying.following.lease import Lease
from cli.copying.following.options import Options
from cli.copying.following.reader import StreamReader
from cli.copying.switching.gate import Gate
from cli.copying.switching.own_writes import OwnWrites, mark_of_request, split
from cli.copying.switching.suspects import Suspects

VERSION: Final = 1
STORE_S: Final = 5.0
"""Between two stores of the positions while nothing is written back."""
SUSPECTS_MAX: Final = 20_000
"""So many suspects are settled at once, without reading on for a repair that would clear them."""


class Position(msgspec.Struct, frozen=True):
    """How far the old stream is watched.

    Attributes:
        way_back: The `replay_from` of the state that this belongs to, which tells it from a later following.
        reported_until: The Unix time up to which stray writes have been named.
        sent: The marks of the replicator's writes whose records may lie behind the positions; see `own_writes.py`.
            None if the last replicator has not stored its own.
        is_writing: Whether some of these writes had no answer yet.
        is_waived: Whether the last replicator has run without the watch.
        waived_until: The Unix time before which no record counts, because such a replicator may have made it.
    """

    way_back: float
    stream_arn: str
    shards: dict[str, ShardPosition]
    replay_from: float
    reported_until: float
    version: int = VERSION
    sent: bytes | None = None
    is_writing: bool = False
    is_waived: bool = False
    waived_until: float = 0.0


class _Versioned(msgspec.Struct):
    version: int


class Unreadable(CommandFailed):
    """The stored positions are newer than this release, or damaged."""


def _row_key(name: str) -> str:
    return f"{name}:watch"  # no table's name has a colon


def _text(position: Position) -> str:
    return msgspec.json.encode(position).decode()


def read_position(old: Endpoint, name: str, row: Row) -> Position | None:
    """Return the position that a switch has left for a row's following. Raises `Unreadable` or `CommandFailed`."""
    if not (text := StateTable(old).read_text(_row_key(name))):
        return None
    try:
        if (version := msgspec.json.decode(text, type=_Versioned).version) != VERSION:
            raise Unreadable(
                f"its positions have version {version}, and this Quorate reads {VERSION}"
            )
        position = msgspec.json.decode(text, type=Position)
    except msgspec.MsgspecError as error:
        raise Unreadable(f"its positions are damaged ({error})") from None
    return position if position.way_back == row.state.replay_from else None


def hand_over(old: Endpoint, name: str, forward: State, back: State) -> None:
    """Let the watch of the way back begin where the forward replicator has ended. Raises `CommandFailed`."""
    position = Position(
        back.replay_from,
        forward.stream_arn,
        forward.shards,
        forward.replay_from,
        old.timing.now_s(),
        sent=b"",
    )
    StateTable(old).write_text(_row_key(name), _text(position))


class StrayWrites:
    """The watch of one table, as a replicator's `Watch`. Its source is the new side, and its target the old one."""

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        options: Options,
        gates: list[Gate] | None = None,
    ) -> None:
        """Create it without a call. The watches of one command get the same list as `gates`."""
        self._source, self._target, self._names = source, target, names
        self._options, self._intervals, self._timing = options, options.intervals, target.timing
        self._place = f"{names[1]} at {target.url}"
        self._gate = Gate(
            self._timing, self._intervals, source.stop, [] if gates is None else gates
        )
        self._own = OwnWrites()
        self._position: Position  # as it was stored last, from `begin` on
        self._lease: Lease
        self._stored_changes = 0
        # By the gate's clock.
        self._stepped_at = self._stored_at = self._forgot_at = -math.inf

    def begin(self, row: Row | None, lease: Lease) -> bool:
        """Return whether a switch has left a watch for the replicator that takes this row over."""
        target, position = self._target.with_retries(math.inf, stop=self._source.stop), None
        try:
            position = read_position(target, self._names[1], row) if row else None
        except Unreadable as reason:
            if not self._options.ignore_late_writes:
                raise self._blind(str(reason)) from None
        if position is not None and self._options.ignore_late_writes:
            waived = replace(position, sent=None, is_waived=True)
            StateTable(target).write_text(_row_key(self._names[1]), _text(waived))
            position = None
        if row is None or position is None:
            self._gate.remove()
            return False
        if position.is_waived:
            ended_at = row.stored_at + (row.lease_s if row.holder else 0.0)
            position = replace(
                position, is_waived=False, waived_until=ended_at + self._intervals.settle_s
            )
        self._position, self._lease = position, lease
        self._own.add(split(position.sent or b""), self._timing.now_s())
        return True

    @contextmanager
    def admitting(self, requests: Sequence[msgspec.Raw]) -> Iterator[None]:
        """Wait until the marks of these writes are stored, and a look after that has found no stray write."""
        marks = [mark_of_request(each) for each in requests]
        self._own.begin(marks, self._timing.now_s())
        self._gate.wait(0.0, self._lease.guard)
        yield
        # Not after a failure, when an attempt may still be on its way.
        self._own.end(marks, self._timing.now_s())

    def guard(self) -> None:
        """Return when an attempt may be sent. One that comes long after its admission needs a new look."""
        self._gate.wait(self._intervals.settle_s, self._lease.guard)

    def note_doubt(self, batch: Sequence[msgspec.Raw]) -> None:
        """Note an attempt that may have left a record, as its repetition will."""
        self._own.add([mark_of_request(each) for each in batch], self._timing.now_s())

    def run(self, stop: threading.Event) -> None:
        """Watch until `stop` is set. Sets it, and raises `CommandFailed` at a stray write or `Stopped`."""
        position = self._position
        self._source, self._target = (
            each.with_retries(math.inf, stop=stop) for each in (self._source, self._target)
        )
        reader = StreamReader(
            self._target, position.stream_arn, position.shards, position.replay_from, self._options
        )
        with closing(reader):
            try:
                strays = self._watch(reader)
                self._store(replace(self._position, reported_until=self._timing.now_s()))
            except Stopped:
                self._gate.remove()  # the table is switched back, or all tables stop
                raise
            except Refused as refusal:
                raise self._blind(str(refusal)) from None
            except (Gap, StreamChanged):
                raise self._blind("its stream no longer has them all") from None
            finally:
                stop.set()
        raise CommandFailed(
            f"{self._place} was written after the switch, and the new side lacks that. Nothing is followed back."
            " If the clients have gone back to that table, keep them there with `quorate switch --abandon-changes`"
            " from the new side to the old. Otherwise find the writer. Then repeat its writes at the new side, or"
            " undo them with `quorate compare --repair` from the new side to the old, and run this again."
            f" Their keys include {' '.join(map(key_text, strays[:FINDINGS_MAX]))}"
        )

    def _watch(self, reader: StreamReader) -> list[Key]:
        """Return the keys of stray writes, when there are some."""
        gate, intervals, looked_at = self._gate, self._intervals, -math.inf
        suspects = Suspects(
            self._source, self._target, self._names, self._own, self._position.waived_until
        )
        step = partial(self._step, reader, suspects)
        while True:
            # After a break, a shard may have ended unseen, or a record hide behind empty pages.
            if suspects or gate.now() - self._stepped_at > intervals.ready_lag_s:
                reader.begin_drain()
                is_drained = False
                while not is_drained:
                    step()
                    is_drained = reader.is_drained
                    if (is_drained or len(suspects) >= SUSPECTS_MAX) and (
                        strays := suspects.settle(self._position.reported_until)
                    ):
                        return strays
            now = gate.now()
            # A shard of AWS serves about five reads a second.
            rest_s = looked_at + intervals.poll_s - now if gate.is_asked else math.inf
            is_changed = self._own.changes != self._stored_changes
            due_s = STORE_S if not is_changed else 0.0 if rest_s <= 0 else intervals.store_s
            if now >= self._stored_at + due_s:
                self._store_progress(reader)
            if rest_s > 0:
                step(rest_s)
                continue
            looked_at = now
            reader.begin_look()
            while not (reader.has_looked or suspects):
                step()
            if not suspects:
                gate.open(looked_at)

    def _step(self, reader: StreamReader, suspects: Suspects, most_s: float = math.inf) -> None:
        """Read one round, and pause until the next is due or a look is asked for."""
        self._stepped_at = self._gate.now()
        pause_s = min(reader.step(suspects.judge), most_s, self._intervals.look_s)
        if reader.is_over:
            raise self._blind("its stream has been switched off")
        if pause_s > 0 and self._timing.wait(self._gate.wake, pause_s):
            self._gate.wake.clear()
        if self._target.stop.is_set():
            raise Stopped

    def _store_progress(self, reader: StreamReader) -> None:
        self._stored_at, self._stored_changes = self._gate.now(), self._own.changes
        read_until = reader.confirmed_at - self._intervals.settle_s
        sent, is_writing = self._own.stored(read_until)
        self._store(
            replace(self._position, shards=reader.positions(), sent=sent, is_writing=is_writing)
        )
        if self._stored_at >= self._forgot_at + STORE_S:
            self._forgot_at = self._stored_at
            self._own.forget(read_until)

    def _store(self, position: Position) -> None:
        # Without the lease, it could replace the position of a later switch.
        guard = partial(self._lease.guard, self._target.stop)
        StateTable(self._target).write_text(_row_key(self._names[1]), _text(position), guard)
        self._position = position

    def _blind(self, reason: str) -> CommandFailed:
        return CommandFailed(
            f"{self._place} cannot be watched for writes that the new side lacks: {reason}. To follow back all the"
            " same, give --ignore-late-writes"
        )
