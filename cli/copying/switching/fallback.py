"""Falls back: makes the table that is followed back into the written one, while its source is down.

As in any switch, the source is called the old side, and the target the new one. Only the new side is called.

    step     what it does                                                                     note
    inspect  checks that a switch has left these rows as its way back
    mark     one write to each row asks its replicator to end, and keeps every later one out  BEGUN
    fence    takes the lease, once the replicator has freed it or can no longer use it
    wait     until no write of a replicator can still arrive, unless the user has waived that
    move     tells the clients                                                                DONE

A mark is never taken back, and each step can be repeated. The positions stay in the row, so the old side's stream
tells later which writes were lost.
"""

import secrets
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import Final

from msgspec.structs import replace

from cli.base.failures import CommandFailed
from cli.client.endpoints import AWS, RETRY_TIMEOUT_S, Endpoint, Refused
from cli.client.keys import key_text
from cli.client.moves import row_of
from cli.client.replicator_state import Phase, Row, State, StateTable
from cli.client.tables import describe
from cli.connecting.aws_hosts import aws_region_of
from cli.copying.comparing.reading import Table
from cli.copying.following import options as following
from cli.copying.following.changes import Record, value_of
from cli.copying.following.failures import Gap, StreamChanged
from cli.copying.following.reader import StreamReader
from cli.copying.following.unanswered import ARRIVAL_S_MAX, inherited
from cli.copying.switching import journal
from cli.copying.switching.clients import Clients
from cli.copying.switching.journal import HOLD, Note, Step, Written
from cli.copying.switching.options import Options
from cli.copying.switching.own_writes import image_of, mark_of, split
from cli.copying.switching.pairs import UNANSWERED, Pair, has_unanswered_writes, read_row
from cli.copying.switching.pause import LOOK_S, sleep
from cli.copying.switching.stray_writes import Position, Unreadable, read_position
from cli.copying.switching.suspects import read_items
from datamodel.formatting import iso_time
from datamodel.plurals import counted

FLAG: Final = "--abandon-changes"


class Fallback:
    """One run of `quorate switch --abandon-changes`. Its methods raise `CommandFailed` or `Stopped`.

    Attributes:
        written: The side that may be written.
    """

    def __init__(
        self,
        old_place: str,
        new: Endpoint,
        names: Sequence[tuple[str, str]],
        options: Options,
        clients: Clients,
    ) -> None:
        """Create it without a call. `old_place` is the old side as `--from` names it."""
        self.written = Written.UNKNOWN
        self._old_place, self._new = old_place, new
        self._old_names = {name: old_name for old_name, name in sorted(names)}
        self._options, self._clients, self._say = options, clients, clients.say
        self._states, self._timing = StateTable(new), new.timing
        self._note = Note(Step.BEGUN, sorted(self._old_names), False, secrets.token_hex(8))

    def preview(self) -> None:
        """Do the checks, say what would be lost, and change nothing."""
        self._tell_loss(self._inspect())
        self._say(
            f"Nothing was changed. Without --dry-run, the clients would move to {self._new.url}."
        )

    def run(self) -> None:
        """Fall back, or finish an earlier run."""
        rows = self._inspect()
        if open_rows := {name: row for name, row in rows.items() if not is_finished(name, row)}:
            self._say(f"Falling back without {self._old_place}, whose last writes will be lost.")
            self._clients.stop(self._old_place)
            self.written = Written.UNKNOWN
            self._mark(open_rows)
            rows |= self._fence(list(open_rows))
            self._wait_out_unanswered({name: rows[name] for name in open_rows})
        self.written = Written.NEW
        self._tell_loss(rows)
        if open_rows:
            self._clients.move(self._new.url)
        for name in open_rows:
            self._states.set_note(name, journal.encode(replace(self._note, step=Step.DONE)))
        self._say(
            f"When {self._old_place} answers again, the same command without {FLAG} names the lost writes,"
            " for as long as its stream keeps them."
        )

    def _inspect(self) -> dict[str, Row]:
        rows = {name: self._way_back(name) for name in self._old_names}
        notes = {name: _note_of(name, row) for name, row in rows.items() if not row.is_abandoned}
        switched = [name for name, note in notes.items() if note and note.step is not Step.BEGUN]
        if switched:
            if len(switched) == len(rows):
                self.written = Written.NEW
            raise CommandFailed(
                f"{', '.join(switched)} at {self._new.url} has been switched to already, so nothing is left to"
                f" abandon. Leave out {FLAG}, or name only the other tables"
            )
        if len(notes) == len(rows) and not any(row.note == HOLD for row in rows.values()):
            self.written = Written.OLD
        return rows

    def _way_back(self, name: str) -> Row:
        """Return a table's row, if it is the way back from the table that the user has named."""
        new, table = self._new, describe(self._new, name)
        row = row_of(new, table) if table else None
        if row is None:
            raise CommandFailed(
                f"nothing is followed back into {name} at {new.url}: check that name, and --to"
            )
        source, place = row.state.source, self._old_place
        is_at_place = (
            aws_region_of(source.url)
            if place == AWS
            else source.url.rstrip("/") == place.rstrip("/")
        )
        if not is_at_place or source.name != self._old_names[name]:
            raise CommandFailed(
                f"{name} at {new.url} follows {source.name} at {source.url}: name exactly that, with --from"
            )
        if not (row.is_abandoned or is_way_back(new, name, row)):
            raise CommandFailed(
                f"no switch has moved the clients away from {name} at {new.url}, so they cannot fall back to it."
                " Check --from and --to"
            )
        return row

    def _mark(self, rows: Mapping[str, Row]) -> None:
        text = journal.encode(self._note)
        for name, row in rows.items():
            if not self._states.swap_note(name, row.note, text, abandons=True):
                raise CommandFailed(f"another run of quorate switch is at work on {name}")

    def _fence(self, names: Sequence[str]) -> dict[str, Row]:
        """End the replicators, and return the rows when none can send another write."""
        firsts = {name: read_row(self._new, name) for name in names}
        lease_s = max((row.lease_s for row in firsts.values() if row.holder), default=0.0)
        if lease_s:
            self._say(f"Waiting up to {lease_s:g} s for the follower to end.")
        until = self._timing.monotonic_s() + lease_s
        for name in names:
            while read_row(self._new, name).holder and self._timing.monotonic_s() < until:
                sleep(self._new, LOOK_S)
        lasts = {name: self._take_lease(name) for name in names}
        if any(row.holder and row.beat != firsts[name].beat for name, row in lasts.items()):
            # It has renewed its lease without heeding the mark, and may use that to the end.
            sleep(self._new, max(row.lease_s for row in lasts.values()))
        for name, row in lasts.items():
            state = self._last_state(name, row)
            self._states.store(
                name, self._note.run, row.beat + 2, row.stored_at, state, is_last=True
            )
        rows = {name: read_row(self._new, name) for name in names}
        if any(row.holder or row.state.progress.phase is not Phase.ENDED for row in rows.values()):
            raise CommandFailed("another run of quorate switch is at work on these tables")
        return rows

    def _take_lease(self, name: str) -> Row:
        """Take a row's lease, whoever has it, and return the row as it was."""
        while True:
            row, holder = read_row(self._new, name), self._note.run
            if self._states.take(
                name, row, holder, row.lease_s, row.stored_at, row.state, is_resumed=True
            ):
                return row

    def _last_state(self, name: str, row: Row) -> State:
        state = row.state
        if row.holder and not state.is_skipping and self._may_have_been_writing(name, row):
            skew_s = self._options.replicator.overlap_s
            state = replace(state, suspect_keys=inherited(row, self._timing.now_s(), skew_s))
        progress = replace(state.progress, phase=Phase.ENDED, is_ready=False)
        return replace(state, progress=progress, is_skipping=False)

    def _may_have_been_writing(self, name: str, row: Row) -> bool:
        """Return whether a replicator that has not ended in order may have sent a write that has not arrived."""
        try:
            position = read_position(self._new, name, row)
            if position is None or position.sent is None:
                return True
            if not position.is_writing:
                return False
            missing = Counter(split(position.sent))

            def note(records: list[Record]) -> None:
                missing.subtract(
                    mark_of(image, is_deletion=each.event_name == "REMOVE")
                    for each in records
                    if (image := image_of(each))
                )

            _drain(self._new, position, self._options.replicator, note)
        except (Unreadable, Gap, StreamChanged, Refused):
            return True
        return bool(+missing)

    def _wait_out_unanswered(self, rows: Mapping[str, Row]) -> None:
        now, skew_s = self._timing.now_s(), self._options.replicator.overlap_s
        ends = {
            name: min(now, row.stored_at + row.lease_s + skew_s) + ARRIVAL_S_MAX
            for name, row in rows.items()
            if has_unanswered_writes(row)
        }
        if names := ", ".join(name for name, end in ends.items() if end > now):
            if self._options.ignores_unanswered:
                self._say(f"{names}: warning: {UNANSWERED}")
                return
            until = max(ends.values())
            self._say(
                f"{names}: {UNANSWERED}. Waiting until {iso_time(until)}. To accept that risk, press Ctrl-C and"
                " add --ignore-unanswered"
            )
            while self._timing.now_s() < until:
                sleep(self._new, 1.0)

    def _tell_loss(self, rows: Mapping[str, Row]) -> None:
        for name, row in rows.items():
            progress = row.state.progress
            at = min(progress.current_at, progress.confirmed_at or progress.current_at)
            self._say(
                f"{name} at {self._new.url} may lack what was written at {self._old_place} from"
                f" {iso_time(at)} on."
            )
            if keys := " ".join(map(key_text, row.state.skipped_keys)):
                self._say(f"{name} also lacks the last writes of these skipped keys: {keys}")


def is_way_back(target: Endpoint, name: str, row: Row) -> bool:
    """Return whether a switch has prepared a row's following, and may have moved the clients away."""
    try:
        return row.note == HOLD or read_position(target, name, row) is not None
    except Unreadable:
        return True  # only a switch leaves such positions


def is_finished(name: str, row: Row) -> bool:
    """Return whether the clients have been told to fall back to a row's table."""
    note = _note_of(name, row)
    return row.is_abandoned and note is not None and note.step is Step.DONE


def unfinished(name: str, url: str) -> CommandFailed:
    """Return the refusal of any other switch while falling back to a table is not finished."""
    return CommandFailed(
        f"falling back to {name} at {url} was begun and not finished: run that command again, with {FLAG}"
    )


def lost_writes(old: Endpoint, new: Endpoint, pair: Pair, options: following.Options) -> list[str]:
    """Return lines that name each item with an abandoned write, as long as the sides differ in it."""
    place = f"{pair.old_name} at {old.url}"
    keys = {value_of(key): key for key in pair.row.state.skipped_keys}

    def note(records: list[Record]) -> None:
        written = (each.dynamodb.keys for each in records if not each.is_expiry)
        keys.update((value_of(key), key) for key in written)

    try:
        _drain(old, pair.row.state, options, note)
    except (Gap, StreamChanged):
        return [
            f"the stream of {place} no longer tells which writes were lost. `quorate compare` names the items"
            " that differ, with those that were written since"
        ]
    # The positions have passed these, and a side may refuse even to read them.
    skipped = {value_of(key): key for key in pair.row.state.skipped_keys}
    keys = {value: key for value, key in keys.items() if value not in skipped}
    at_old, at_new = (
        read_items(Table(side, name), keys.values())
        for side, name in ((old, pair.old_name), (new, pair.new_name))
    )
    lost = [key for value, key in keys.items() if at_old[value] != at_new[value]]
    lost += skipped.values()
    if not lost:
        return []
    return [
        f"{place} has writes to {counted(len(lost), 'item')} that were not followed back. Read them there, and"
        f" repeat at {new.url} those that you need. Clients may have written these items since:",
        *(f"  {key_text(key)}" for key in lost),
    ]


def _note_of(name: str, row: Row) -> Note | None:
    return None if row.note == HOLD else journal.decode(name, row.note)


def _drain(
    side: Endpoint,
    start: State | Position,
    options: following.Options,
    note: Callable[[list[Record]], None],
) -> None:
    """Hand over the records of a stream from stored positions up to now."""
    side = side.with_retries(RETRY_TIMEOUT_S, stop=threading.Event())
    reader = StreamReader(side, start.stream_arn, start.shards, start.replay_from, options)
    with closing(reader):
        try:
            reader.begin_drain()
            while not reader.is_drained:
                sleep(side, max(reader.step(note), 0.0))
        finally:
            side.stop.set()  # before the reader is closed, which waits for its calls
    if reader.is_over:
        raise StreamChanged("it has been switched off")
