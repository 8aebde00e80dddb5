"""The steps of a switch, and what a failure in each leaves behind.

    step       what it does                                                       who may write meanwhile
    inspect    reads the rows, and takes back an earlier run that did not commit  the old side
    prepare    checks, protects the new table, reads its stream for the way back  the old side
    pause      stops the writers, drains, compares, ends the replicators            nobody should; the old side can
    commit     one conditional write turns the note BEGUN into SWITCHED           from then on, the new side
    move       tells the clients                                                  the new side
    finish     turns on time to live, watches the old side, frees the way back    the new side

Invariants:

- The note in the first table's row alone decides which side is written. The commit and the giving up both replace
  this run's BEGUN there, on that condition. So at most one of them happens, even if a request arrives late or a
  second run has taken over.
- No side is named as the written one before that is known. After a commit without an answer, neither is.
- Before the commit no write to the old side is lost: its stream keeps what an ended replicator has not read.
- At the commit, no replicator runs in either direction. The stored positions for the way back precede every write
  of a client at the new side.
- At the commit, no write of a replicator can still arrive, unless the user has waived that.
- Each step after the commit can be repeated, unless the clients have fallen back since (`fallback.py`).
"""

import secrets
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint, Refused, RetryTimeout
from cli.client.replicator_state import Row, StateTable
from cli.client.staging import remove_mark
from cli.client.tables import describe, expiry_attribute
from cli.copying.following.failures import LeaseHeld
from cli.copying.following.lease import await_free
from cli.copying.following.unanswered import ARRIVAL_S_MAX
from cli.copying.settings import Setting
from cli.copying.switching import (
    fallback,
    journal,
    late_writes,
    rehearsal,
    sameness,
    settings,
    stray_writes,
)
from cli.copying.switching.clients import Clients
from cli.copying.switching.journal import HOLD, Note, Step, Written
from cli.copying.switching.options import Options
from cli.copying.switching.pairs import UNANSWERED, Pair, read_row, unfinished_opposite
from cli.copying.switching.pause import Pause, await_all, for_all, sleep

READY_S: Final = 600.0
"""How long the replicators get to become ready. The writers are still running, so nobody waits but the operator."""
UNANSWERED_S: Final = 2 * ARRIVAL_S_MAX + READY_S
"""How long unanswered writes are waited out. A crash in a load leaves suspect keys for two periods."""
UNANSWERED_LOOK_S: Final = 1.0
QUICK_DRAIN_S: Final = 5.0
"""A drain that takes longer is timed once more."""
ENDING_S: Final = 2.0
"""About what the pause takes after the last drain, to compare keys and end the replicators, between continents."""
GIVE_UP_S: Final = 5.0
"""How long a request is repeated while the switch is given up. Stopped writers wait for the first one."""


class Superseded(CommandFailed):
    """Another run of the switch has changed the notes."""

    def __init__(self) -> None:
        super().__init__("another run of quorate switch is at work on these tables")


class Switch:
    """One run of a switch. Call `run`, then `give_up` and `take_back` if it raises, and `close` in any case.

    Attributes:
        written: The side that may be written.
        has_way_back: Whether the old side can be followed back into.
        may_be_paused: Whether the writers may have been stopped, by this run or by one that has crashed.
    """

    def __init__(
        self,
        old: Endpoint,
        new: Endpoint,
        names: Sequence[tuple[str, str]],
        options: Options,
        clients: Clients,
    ) -> None:
        """Create it without a call. `names` has each table's names at the old and at the new side."""
        self.written = Written.UNKNOWN
        self.has_way_back = not options.is_one_way
        self.may_be_paused = clients.are_stopped
        self._old, self._new = old, new
        self._names = sorted(names, key=lambda each: each[1])
        self._options = options
        self._clients = clients
        self._say = clients.say
        self._pairs: list[Pair] = []
        tables = [name for _, name in self._names]
        self._note = Note(Step.BEGUN, tables, self.has_way_back, secrets.token_hex(8))
        self._has_claimed = False  # whether this run's BEGUN may be in a row
        self._has_sent_commit = False

    def run(self) -> list[str]:
        """Switch, or finish an earlier run's switch. Returns lines about what needs the user's attention.

        Raises `CommandFailed`.
        """
        reached = self._inspect()
        if reached is None or reached.step is Step.BEGUN:
            self._switch()
            self._refuse_fallen_back()  # the commit may have waited through an outage
            reached = replace(self._note, step=Step.SWITCHED)
        else:
            self._note, self.has_way_back = reached, reached.has_way_back
        if reached.step is Step.SWITCHED:
            self._clients.move(self._new.url)
            self._write_notes(Step.MOVED)
        else:
            self._say(f"SWITCHED already: write only at {self._new.url}.")
        findings = []
        if reached.step is not Step.DONE:
            findings = self._finish()
        for pair in (each for each in self._pairs if each.row.is_abandoned):
            for line in fallback.lost_writes(self._old, self._new, pair, self._options.replicator):
                self._say(line)
                findings.append(line)
        # Also if DONE was found: a crash may have left it in only some of the rows.
        self._write_notes(Step.DONE)
        if self.has_way_back:
            for pair in self._pairs:
                if not StateTable(self._old).swap_note(pair.old_name, HOLD, ""):
                    self._refuse_fallen_back()
        return findings

    @property
    def awaiting(self) -> list[Pair]:
        """After `run`, the tables to which the new side refuses time to live for now."""
        if Setting.TIME_TO_LIVE in self._options.replicator.leave_out:
            return []
        return [pair for pair in self._pairs if journal.awaited_expiry(pair.new_name, pair.noted)]

    def preview(self) -> None:
        """Do the checks and the first comparison, and change nothing. Raises `CommandFailed`."""
        reached = self._inspect()
        if reached is None:
            self.written = Written.OLD
        if reached is None or reached.step is Step.BEGUN:
            for pair in self._pairs:
                rehearsal.check(self._old, self._new, pair, self._options, self._sayer(pair))
                rehearsal.try_changes(self._old, self._new, pair, self._options)
        if reached is not None:
            self._say(
                "A switch of these tables has been begun. Without --dry-run, the command goes on with it."
            )
            return
        for pair in self._pairs:
            pair.check_none_skipped()
            rehearsal.compare_first(self._old, self._new, pair, self._options, self._sayer(pair))
        self._say(
            f"Nothing was changed. Without --dry-run, the clients would move to {self._new.url}."
        )

    def give_up(self) -> None:
        """After a failure, make sure that no commit of this run can still arrive, and settle `written`."""
        if self.written is Written.NEW or not self._has_claimed:
            return
        first, states = self._pairs[0], StateTable(self._impatient(self._new))
        self.written = Written.UNKNOWN
        try:
            if states.swap_note(first.new_name, journal.encode(self._note), ""):
                self.written = Written.OLD
                return
        except CommandFailed:
            if not self._has_sent_commit:
                self.written = Written.OLD
            return
        with suppress(CommandFailed):
            row = states.read(first.new_name)
            note = journal.decode(first.new_name, row.note if row else "")
            if note is not None and note.step is not Step.BEGUN:
                self.written = Written.NEW

    def take_back(self) -> bool:
        """Let the replicators go on after a switch that was given up. Returns whether one had ended.

        Raises `CommandFailed`. The next run then does it.
        """
        assert self.written is Written.OLD, "a commit is never taken back"
        if not self._has_claimed:
            return False
        for pair in self._pairs:
            pair.noted = journal.encode(self._note)
        return self._reopen(self._impatient(self._new))

    def close(self) -> None:
        """Stop the replicators that run in this process."""
        for pair in self._pairs:
            pair.back.stop()
            pair.forward.stop()

    def _inspect(self) -> Note | None:
        """Read the tables, and return how far earlier runs have come."""
        rows = {name: read_row(self._new, name) for _, name in self._names}
        for name, row in rows.items():
            if row.note == HOLD:
                raise unfinished_opposite(self._old, self._new, name)
            if row.is_abandoned and not fallback.is_finished(name, row):
                raise fallback.unfinished(name, self._new.url)
        reached = journal.reached({n: journal.decode(n, row.note) for n, row in rows.items()})
        if reached is None or reached.step is Step.BEGUN:
            self._check_answers(rows)
        else:
            if reached.step is not Step.DONE or all(row.is_abandoned for row in rows.values()):
                self.written = Written.NEW  # known even if the old side does not answer
            self.has_way_back = reached.has_way_back
            self._refuse_fallen_back()
        self._pairs = [
            Pair(self._old, self._new, each, rows[each[1]], self._options.replicator.leave_out)
            for each in self._names
        ]
        if reached is not None and reached.step is not Step.BEGUN:
            self.written = Written.NEW
        return reached

    def _check_answers(self, rows: Mapping[str, Row]) -> None:
        """If the old side is silent and the clients can fall back, say how. Only the user knows if it is down."""
        try:
            describe(self._old, self._names[0][0])
        except RetryTimeout as silence:
            if not all(fallback.is_way_back(self._new, name, row) for name, row in rows.items()):
                raise
            raise CommandFailed(
                f"{silence}. Check --from, or wait. If that side is down, {fallback.FLAG} goes back without it,"
                " and loses its last writes"
            ) from None

    def _refuse_fallen_back(self) -> None:
        """After the commit, raise `CommandFailed` if the old side tells that the clients have fallen back to it."""
        rows: dict[str, Row] = {}
        if self.has_way_back:
            with suppress(CommandFailed):  # the clients do not wait for an old side that is down
                rows = {name: read_row(self._impatient(self._old), name) for name, _ in self._names}
        if names := [name for name, row in rows.items() if row.is_abandoned]:
            is_known = all(fallback.is_finished(name, row) for name, row in rows.items())
            self.written = Written.OLD if is_known else Written.UNKNOWN
            self._has_claimed = False  # nothing is left to give up
            raise CommandFailed(
                f"the clients have fallen back to {', '.join(names)} at {self._old.url}, so {self._new.url} is"
                " out of date. The switch with the sides exchanged names the writes that only it has. To move"
                " again, save those, run `quorate copy --follow --forget`, delete the table there, and follow anew"
            )

    def _switch(self) -> None:
        """Do all steps up to the commit."""
        self._take_over()
        self.written = Written.OLD
        self._prepare()
        self.may_be_paused = True
        self._clients.stop(self._old.url)
        pause = Pause(self._old, self._new, self._pairs, self._options, self._say)
        pause.run()
        assert all(pair.has_ended and not pair.back.is_running_here for pair in self._pairs)
        self.written, self._has_sent_commit = Written.UNKNOWN, True
        committed = journal.encode(replace(self._note, step=Step.SWITCHED))
        self._swap(self._new.with_retries(self._options.timeout_s), self._pairs[0], committed)
        self.written = Written.NEW
        self._say(f"The switch has kept the writers waiting for {pause.seconds:.1f} s.")

    def _take_over(self) -> None:
        """Take back what an earlier run has left before its commit. Raises `CommandFailed` if that run is alive."""
        if not any(pair.noted or pair.is_ending for pair in self._pairs):
            return
        self.may_be_paused = True
        # A run that lives shows in the lease of its way back. One without a way back is shut out by the notes.
        first = self._pairs[0]
        note = journal.decode(first.new_name, first.noted)
        if note is not None and note.has_way_back:
            self._await_free_way_back(first)
        self._say("An earlier switch was not finished, and had not switched. This one starts over.")
        self._reopen(self._new)

    def _await_free_way_back(self, pair: Pair) -> None:
        old, states = self._old, StateTable(self._old)
        try:
            await_free(
                states,
                pair.old_name,
                old.timing,
                old.stop,
                self._options.replicator.intervals.look_s,
            )
        except LeaseHeld:
            raise Superseded from None

    def _reopen(self, new: Endpoint) -> bool:
        """Clear the notes, and take the replicators' ends back. Returns whether there was one."""
        for pair in self._pairs:
            self._swap(new, pair, "")
        ending = []
        for pair in self._pairs:
            pair.row = read_row(new, pair.new_name)
            if pair.is_ending:
                ending.append(pair)

        def is_reopened(pair: Pair) -> bool:
            # A replicator that was asked to end may have seen that, so its end is waited for.
            pair.row = read_row(new, pair.new_name)
            if pair.has_ended:
                StateTable(new).reopen(pair.new_name, pair.row)
            elif pair.is_ending:
                pair.look(new, self._options.replicator)
            return not pair.is_ending

        # A dead replicator's lease is waited out twice: until it looks dead, and by its successor.
        lease_s = max(pair.row.lease_s for pair in self._pairs)
        until = new.timing.monotonic_s() + self._options.timeout_s + 2 * lease_s
        await_all(
            ending,
            is_reopened,
            new,
            until,
            lambda pair: f"the follower of {pair.new_name} does not end",
        )
        return bool(ending)

    def _prepare(self) -> None:
        """Do all that does not need the writers to be stopped, and find now what would fail later."""
        for pair in self._pairs:
            rehearsal.check(self._old, self._new, pair, self._options, self._sayer(pair))
        if self.has_way_back:
            try:
                StateTable(self._old).create()
            except Refused as refusal:
                raise rehearsal.no_way_back(refusal) from None
        self._say("Waiting for the followers to be ready.")
        self._time_the_pause()
        for pair in self._pairs:
            pair.check_none_skipped()  # after a drain, which has tried them again
        self._wait_out_unanswered()
        for pair in self._pairs:
            rehearsal.compare_first(self._old, self._new, pair, self._options, self._sayer(pair))
        self._wait_out_unanswered()  # a comparison of all items can take hours
        for pair in self._pairs:
            sameness.check_definitions(self._old, self._new, pair, self._options)
        for pair in self._pairs:
            # Before the clients come, or the old table could still replace what they write.
            remove_mark(self._new, pair.new_table)
        self._has_claimed = True
        self._write_notes(Step.BEGUN)
        for pair in self._pairs:
            is_left_out = Setting.STREAM in self._options.replicator.leave_out
            view = "" if is_left_out else pair.row.state.held_back.stream
            if view or self.has_way_back:
                # On before the clients come, so that their first write is in it.
                created_at = settings.await_stream(
                    self._new, pair.new_name, view or "NEW_IMAGE", self._sayer(pair)
                )
                if self.has_way_back:
                    since = max(self._new.timing.now_s(), created_at)
                    pair.start_skipping(since, self._options.replicator)
            pair.protections.refuse(
                pair.protections.carry(settings.BEFORE_PAUSE, self._sayer(pair))
            )
        if self.has_way_back:
            self._await(lambda pair: pair.back.progress().is_ready, "the way back")
            for pair in self._pairs:
                StateTable(self._old).set_note(pair.old_name, HOLD)

    def _wait_out_unanswered(self) -> None:
        """Return when no write of a replicator can still arrive. Stopped writers are not kept waiting."""
        new = self._new
        until = new.timing.monotonic_s() + (0 if self.may_be_paused else UNANSWERED_S)
        told: set[Pair] = set()
        while not self._options.ignores_unanswered:
            for_all(self._pairs, lambda pair: pair.look(new, self._options.replicator), new)
            waiting = [pair for pair in self._pairs if pair.has_unanswered_writes]
            if not waiting:
                return
            for pair in waiting:
                if new.timing.monotonic_s() >= until:
                    pair.check_answered()
                if pair not in told:
                    told.add(pair)
                    self._say(
                        f"{pair.new_name}: {UNANSWERED}. Waiting until none can arrive, while the writers go on"
                    )
            sleep(new, UNANSWERED_LOOK_S)

    def _drain(self) -> float:
        """Have all replicators drain, and wait until they are ready. Returns the seconds that this took."""
        new, began_at = self._new, self._new.timing.monotonic_s()
        # The answer shows that `is_ready` is not the last word of a dead replicator, and that drains work.
        asked = for_all(self._pairs, lambda pair: StateTable(new).ask_to_drain(pair.new_name), new)
        tokens = dict(zip(self._pairs, asked, strict=True))

        def is_ready(pair: Pair) -> bool:
            state = pair.look(new, self._options.replicator).state
            return state.drained == tokens[pair] and state.progress.is_ready

        self._await(is_ready, "the follower")
        return new.timing.monotonic_s() - began_at

    def _time_the_pause(self) -> None:
        """Say how long the writers will wait, and refuse if a drain alone outlasts the timeout."""
        options = self._options
        # The first drain may have waited for a replicator to start or to catch up.
        if (drain_s := self._drain()) > QUICK_DRAIN_S:
            drain_s = min(drain_s, self._drain())
        if options.quiet_s + drain_s > options.timeout_s:
            raise CommandFailed(
                f"the followers need {drain_s:.0f} s to prove that they have every write, and --timeout is"
                f" {options.timeout_s:g} s. Raise that, or start them with a higher --parallel"
            )
        # The last writes can take as long as one drain to arrive, and only the next one is the proof.
        least_s = options.quiet_s + drain_s
        most_s = least_s + drain_s + ENDING_S
        more = ", and then for the comparison of all items" * options.compares_all
        self._say(f"The writers will wait for about {least_s:.0f} to {most_s:.0f} s{more}.")

    def _finish(self) -> list[str]:
        """Turn on time to live, and watch the old side. Returns what needs attention, having said it."""
        gaps = [
            (pair, pair.protections.carry([Setting.TIME_TO_LIVE], self._sayer(pair)))
            for pair in self._pairs
        ]
        self._say(f"Watching {self._old.url} for {self._options.watch_s:g} s for late writes.")
        findings = late_writes.watch(self._old, self._pairs, self._options)
        # Before DONE is noted, after which no run comes here again.
        for line in findings:
            self._say(line)
        awaited = {}
        for pair, lacking in gaps:
            pair.protections.refuse([each for each in lacking if not each.is_paused])
            # A change may have come between the pause's last look and the commit.
            pair.protections.check(sameness.DEFINITION)
            if lacking:
                awaited[pair.new_name] = expiry_attribute(self._old, pair.old_name)
            if self.has_way_back:
                back = read_row(self._old, pair.old_name).state
                stray_writes.hand_over(self._old, pair.old_name, pair.row.state, back)
        if awaited:
            self._note = replace(self._note, awaited_expiries=awaited)
        return findings

    def _write_notes(self, step: Step) -> None:
        for pair in self._pairs:
            note = journal.decode(pair.new_name, pair.noted)
            if note is None or note.step is not step:
                self._swap(self._new, pair, journal.encode(replace(self._note, step=step)))

    @staticmethod
    def _swap(new: Endpoint, pair: Pair, text: str) -> None:
        if not StateTable(new).swap_note(pair.new_name, pair.noted, text):
            raise Superseded
        pair.noted = text

    def _await(self, is_ready: Callable[[Pair], bool], what: str) -> None:
        await_all(
            self._pairs,
            is_ready,
            self._new,
            self._new.timing.monotonic_s() + READY_S,
            lambda pair: f"{what} of {pair.new_name} has not become ready in {READY_S:g} s",
        )

    def _sayer(self, pair: Pair) -> Callable[[str], None]:
        return lambda text: self._say(f"{pair.new_name}: {text}")

    @staticmethod
    def _impatient(endpoint: Endpoint) -> Endpoint:
        return endpoint.with_retries(GIVE_UP_S, stop=threading.Event())
