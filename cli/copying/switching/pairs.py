"""One table on both sides of a switch, and the replicators of its two directions."""

import dataclasses
import math
import threading
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from cli.base.failures import CommandFailed, Stopped
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint
from cli.client.keys import key_text
from cli.client.replicator_state import Phase, Progress, Row, StateTable, SuspectKeys, identity_of
from cli.client.tables import describe, name_pairs
from cli.copying.following.failures import LeaseHeld
from cli.copying.following.options import Options
from cli.copying.following.replicator import Replicator
from cli.copying.protections import Protections
from cli.copying.switching import journal
from cli.copying.switching.stray_writes import StrayWrites

SKIPPING_LEASE_S: Final = 4.0
"""The lease of the replicator that only skips. It writes no item, and after a crash stopped writers wait for it."""
UNANSWERED: Final = (
    "writes of the follower had no answer."
    " For 15 minutes, one could still arrive and undo a client's write"
)


class Direction:
    """The following of one table one way. The switch talks to its replicator only through the row at the target.

    That replicator is usually another process. Where the switch needs one of its own, it runs in a thread.

    Attributes:
        name: The table's name at the target.
    """

    def __init__(self, source: Endpoint, target: Endpoint, names: tuple[str, str]) -> None:
        self.name = names[1]
        self._source, self._target, self._names = source, target, names
        self._stop = threading.Event()
        self._replicator: Replicator | None = None
        self._thread: threading.Thread | None = None
        self._failure: BaseException | None = None

    @property
    def is_running_here(self) -> bool:
        """Whether a replicator runs in a thread of this process."""
        return self._thread is not None and self._thread.is_alive()

    def start(self, options: Options) -> None:
        """Run a replicator in a thread, until `stop`."""
        assert not self.is_running_here, "one follower for each direction"
        # A replicator that fails sets its endpoints' event, which must not stop the switch's own requests.
        self._stop = threading.Event()
        source, target = (
            each.with_retries(math.inf, stop=self._stop) for each in (self._source, self._target)
        )
        watch = StrayWrites(source, target, self._names, options)
        replicator = self._replicator = Replicator(
            source, target, self._names, options, lambda _: None, watch=watch
        )

        def run() -> None:
            try:
                with suppress(Stopped):
                    replicator.run()
            except BaseException as error:  # noqa: BLE001 - `check` raises it in the switch's thread
                self._failure = error

        self._thread = threading.Thread(target=run, name=f"replicator of {self.name}", daemon=True)
        self._thread.start()

    def progress(self) -> Progress:
        """Return how far the replicator in this process is, or raise what has made it fail."""
        self.check()
        assert self._replicator is not None, "it has been started"
        return self._replicator.progress()

    def check(self) -> None:
        """Raise, once, what has made the replicator in this process fail."""
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    def stop(self) -> None:
        """Have the replicator in this process store its positions and free the lease, and wait for that."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join()


class Pair:
    """A table that is switched. All methods raise `CommandFailed`.

    Attributes:
        old_name, new_name: Its names on the two sides.
        old_table, new_table: Its descriptions, as they were when the switch began.
        forward: The following from the old side to the new, which the switch ends.
        back: The following from the new side to the old, which it begins.
        protections: Its settings at both sides.
        row: The row of `forward`, as it was last read.
        noted: The note that this run has found in that row, or has last written there.
        expiries: The attributes of time to live at both sides. AWS tells them slowly, so the pause does not ask.
    """

    def __init__(
        self,
        old: Endpoint,
        new: Endpoint,
        names: tuple[str, str],
        row: Row,
        left_out: Collection[str],
    ) -> None:
        """Read both sides, and refuse tables of which the row does not tell the side that is written."""
        self.old_name, self.new_name = names
        self.old_table = _described(old, self.old_name)
        self.new_table = _described(new, self.new_name)
        self.forward = Direction(old, new, names)
        self.back = Direction(new, old, (self.new_name, self.old_name))
        self.protections = Protections(old, new, names, left_out)
        self.row, self.noted = row, row.note
        self.expiries = "", ""
        source, target = row.state.source, row.state.target
        if not identity_of(old.url, self.old_table).is_same(source):
            raise CommandFailed(
                f"{self.new_name} at {new.url} follows {source.name} at {source.url},"
                f" which is not the table {self.old_name} that is at {old.url} now"
            )
        if target is not None and not identity_of(new.url, self.new_table).is_same(target):
            raise CommandFailed(f"{self.new_name} at {new.url} is not the table that was followed")
        if row.state.is_skipping and not self._has_switched_to(old):
            raise unfinished_opposite(old, new, self.new_name)
        note = journal.decode(self.new_name, row.note)
        is_done = note is not None and note.step is journal.Step.DONE and note.has_way_back
        # A switch without a way back leaves this row as it is, so only the old side tells of it.
        if is_done and read_row(old, self.old_name).note not in ("", journal.HOLD):
            raise CommandFailed(
                f"{self.new_name} has been switched back since, or is being switched"
            )

    @property
    def writes(self) -> int:
        """The number of followed changes that were made by writers, not by time to live."""
        return self.row.state.progress.changes - self.row.state.progress.expiries

    @property
    def is_ending(self) -> bool:
        """Whether the replicator has been asked to end, or has ended."""
        return self.row.is_end_asked or self.row.state.progress.phase is Phase.ENDED

    @property
    def has_ended(self) -> bool:
        """Whether the replicator has ended, and waits for no answer."""
        return self.row.state.progress.phase is Phase.ENDED and not self.row.holder

    @property
    def has_unanswered_writes(self) -> bool:
        """Whether a write of a replicator may still arrive at the new side."""
        return has_unanswered_writes(self.row)

    def check_answered(self) -> None:
        """Refuse the switch if there is such a write."""
        if self.has_unanswered_writes:
            raise CommandFailed(
                f"{self.new_name}: {UNANSWERED}. Keep the follower running, and switch when it has had no"
                " failure for 15 minutes, or give --ignore-unanswered"
            )

    def check_none_skipped(self) -> None:
        """Refuse the switch while the replicator has gone past refused items."""
        if keys := self.row.state.skipped_keys:
            raise CommandFailed(
                f"the follower of {self.new_name} has skipped items that a side refuses, so clients would not find"
                " them as they are. Change or delete them at the old side, or remove the cause at the new one."
                f" Their keys are {' '.join(map(key_text, keys))}"
            )

    def look(self, new: Endpoint, options: Options) -> Row:
        """Read the row again. If no replicator seems to run, start one here."""
        # `is_held` compares two machines' clocks. If it errs, the lease keeps the second replicator out.
        with suppress(LeaseHeld):
            self.forward.check()
        self.row = read_row(new, self.new_name)
        is_needed = not self.has_ended and not self.row.is_held(new.timing.now_s())
        if is_needed and not self.forward.is_running_here:
            self.forward.start(options)
        return self.row

    def start_skipping(self, since: float, options: Options) -> None:
        """Start to read the new side's stream without writing, so that following back can begin behind it."""
        intervals = dataclasses.replace(options.intervals, lease_s=SKIPPING_LEASE_S)
        self.back.start(
            dataclasses.replace(options, since=since, is_skipping=True, intervals=intervals)
        )

    def _has_switched_to(self, old: Endpoint) -> bool:
        """Return whether a finished switch has made the old side the written one."""
        row = StateTable(old).read(self.old_name)
        if row is None or row.note == journal.HOLD:
            return False
        note = journal.decode(self.old_name, row.note)
        return note is not None and note.step is journal.Step.DONE


def is_followed_back(old: Endpoint, new: Endpoint, tables: Sequence[str]) -> bool:
    """Return whether a side that answers shows a finished switch of these `TABLE[=NEW_NAME]`, with a way back."""

    def is_done(name: str) -> bool:
        note = journal.decode(name, read_row(new, name).note)
        return note is not None and note.step is journal.Step.DONE and note.has_way_back

    def is_filled(name: str) -> bool:
        state = read_row(old, name).state
        is_following = state.progress.phase is Phase.FOLLOWING and not state.is_skipping
        return is_following and state.source.url == new.url

    with suppress(CommandFailed):
        return all(is_done(name) for _, name in name_pairs(new, tables))
    with suppress(CommandFailed):
        return all(is_filled(name) for name, _ in name_pairs(old, tables))
    return False


def has_unanswered_writes(row: Row) -> bool:
    """Return whether a row tells of a replicator's write that may still arrive. See `following/unanswered.py`."""
    suspect_keys = row.state.suspect_keys or SuspectKeys()
    return bool(
        suspect_keys.keys or suspect_keys.has_more_keys or suspect_keys.crashed_in or row.suspects
    )


def unfinished_opposite(old: Endpoint, new: Endpoint, name: str) -> CommandFailed:
    """Return the refusal of a table whose switch in the other direction was given up, or is under way."""
    return CommandFailed(
        f"a switch of {name} from {new.url} to {old.url} was begun and not finished."
        " Only that one can be run now, or quorate copy --follow in its direction"
    )


def read_row(target: Endpoint, name: str) -> Row:
    """Return the row of a table that is followed. Raises `CommandFailed` if there is none."""
    row = StateTable(target).read(name)
    if row is None:
        raise CommandFailed(
            f"no follower fills {name} at {target.url}: check that name, or start quorate copy --follow first"
        )
    return row


def _described(endpoint: Endpoint, name: str) -> Members:
    table = describe(endpoint, name)
    if table is None:
        raise CommandFailed(f"there is no table {name} at {endpoint.url}")
    return table
