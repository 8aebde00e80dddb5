"""Follows one table: takes the lease, loads to the end, then applies the stream until it is ended or stopped.

The phases are LOADING, FOLLOWING and ENDED, in that order. Invariants:

- No record is applied before the load has ended. Else the load could bring back an item that a record has deleted.
- The replay begins before the load's moment and writes whole items, each key's in order. So it ends with each
  item's last state, whatever the load has read, and however much of it a crash repeats.
- What is stored is never ahead of what the target has acknowledged, except for the skipped keys stored with it.
- Items are written only under the lease, and only when a `Watch` lets them through.
- The state names the target only once that has the source's key, tags and policy.
- An index of the target is deleted only once the state says how to add it again. Until it is built, the replicator
  is not ready, and confirms no drain.

The thread that calls `run` loads and follows. A second one stores the state and reads the switch's requests, and a
third checks that tables and stream are still the same. A `Watch` has a fourth. The first failure of any of them
stops all.
"""

import math
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing, suppress
from functools import partial
from types import MappingProxyType
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.base.failures import CommandFailed, Stopped
from cli.base.progress import wait_reporter
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.replicator_state import (
    Key,
    Phase,
    Progress,
    Row,
    State,
    StateTable,
    SuspectKeys,
    identity_of,
)
from cli.client.tables import await_table, describe
from cli.copying.following.applying import Applier
from cli.copying.following.changes import Record, value_of
from cli.copying.following.export_loading import ExportLoad
from cli.copying.following.failures import Abandoned, Gap
from cli.copying.following.inspecting import Inspector
from cli.copying.following.lease import Lease, await_free
from cli.copying.following.options import Options
from cli.copying.following.plans import scan_pace
from cli.copying.following.reader import StreamReader
from cli.copying.following.scanning import ScanLoad
from cli.copying.following.skipped import Skipped
from cli.copying.following.unanswered import inherited
from cli.copying.following.watching import Watch
from cli.copying.left_out import HeldIndexes
from cli.copying.protections import GUARDS
from cli.copying.settings import Setting
from datamodel.formatting import iso_time

LAST_KEYS_MAX: Final = 1000
LAST_KEYS_BYTES_MAX: Final = 100_000
"""The keys that changed last are stored for the switch, up to this number and size: they share the state's item."""
_MAY_DIFFER: Final = "cannot make sure that every item is right: run quorate compare"
LAST_STORE_S: Final = 3.0
"""How long a replicator that stops tries to store its state. If it cannot, the next one repeats a little."""


class Replicator:
    """The replicator of one table. It runs once.

    Attributes:
        retries: The attempts that were repeated because a side throttled or did not answer.
    """

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        options: Options,
        say: Callable[[str], None],
        environment: Mapping[str, str] = MappingProxyType({}),
        watch: Watch | None = None,
    ) -> None:
        """Create it without a call.

        Args:
            source: Its `timing` is the replicator's clock, and its `stop` stops the replicator.
            target: The side that is written.
            names: The table's names at the source and at the target.
            options: What the user has asked for.
            say: Gets a sentence for the user about each notable event, from any thread.
            environment: The variables that open the store of `options.export`.
            watch: Runs beside it, and has ended before the lease is free.
        """
        self.retries = 0
        self._stop, self._timing = source.stop, source.timing
        self._source = source.with_retries(math.inf, self._on_wait)
        self._target = target.with_retries(math.inf, self._on_wait, self._stop)
        self._names, self._name = names, names[1]
        self._options, self._intervals = options, options.intervals
        self._say = say
        self._environment = environment
        self._watch = watch
        self._inspector = Inspector(self._source, self._target, names, options, environment)
        self._is_inspected = self._has_said_may_differ = False
        self._lease = Lease(self._name, self._timing, self._intervals, self._stop)
        self._state: State | None = None  # replaced only by the thread that runs
        self._row: Row | None = None  # as last read
        self._load: ScanLoad | ExportLoad | None = None
        self._reader: StreamReader | None = None
        self._applier: Applier | None = None
        self._indexes: HeldIndexes | None = None
        self._indexes_seen_at = self._checked_at = -math.inf
        self._last_keys: deque[Key] = deque(maxlen=LAST_KEYS_MAX)
        self._failures: list[BaseException] = []
        self._is_finished = threading.Event()
        self._wake = threading.Event()  # has the state stored at once
        self._report_wait = wait_reporter(self._timing.monotonic_s, say)

    def inspect(self) -> list[str]:
        """Check both sides without writing, and return what the run will do.

        Raises `CommandFailed` or `Stopped`.
        """
        lines = self._inspector.inspect()
        self._is_inspected = True
        return lines

    def run(self) -> None:
        """Follow until the switch ends it or `stop` is set. A failure sets `stop`, and raises `CommandFailed`."""
        try:
            if not self._is_inspected:
                self.inspect()
            self._take_lease()
        except Stopped:
            return
        except BaseException:
            self._stop.set()
            raise
        works: list[Callable[[], None]] = [self._renew, self._check]
        if self._watch is not None:
            works.append(partial(self._watch.run, self._is_finished))
        helpers = [
            threading.Thread(target=self._guarded, args=(work,), daemon=True) for work in works
        ]
        for each in helpers:
            each.start()
        self._guarded(self._work)
        self._is_finished.set()
        self._wake.set()
        for each in helpers:
            each.join()
        self._finish()

    def progress(self) -> Progress:
        """Return how far the replicator is now. Any thread may call it."""
        state, load, reader = self._state, self._load, self._reader
        if state is None:
            return Progress()
        progress = state.progress
        if load is not None:
            progress = replace(progress, loaded=load.position()[1])
        if reader is not None:
            current_at, shards = reader.edge()
            progress = replace(
                progress, current_at=current_at, confirmed_at=reader.confirmed_at, shards=shards
            )
        lag_s = max(self._timing.now_s() - progress.current_at, 0.0)
        is_ready = (
            progress.phase is Phase.FOLLOWING
            and reader is not None
            and progress.current_at >= state.loaded_at
            and lag_s <= self._intervals.ready_lag_s
            and not (self._indexes and self._indexes.held)
            and not self._stop.is_set()
        )
        skipped = len(self._applier.skipped if self._applier else state.skipped_keys)
        return replace(progress, lag_s=lag_s, is_ready=is_ready, skipped=skipped)

    def skipped_keys(self) -> list[Key]:
        """Return the keys of the refused items that it has gone past."""
        if self._applier is not None:
            return self._applier.skipped.keys()
        return self._state.skipped_keys if self._state else []

    def _take_lease(self) -> None:
        states = StateTable(self._target)
        if (row := states.read(self._name)) is not None and row.holder:
            self._say(f"waits up to {row.lease_s:g} s to see whether the last follower still runs")
        row = await_free(states, self._name, self._timing, self._stop, self._intervals.look_s)
        if row is not None and self._inspector.is_resumed(row):
            if self._watch is not None and not self._watch.begin(row, self._lease):
                self._watch = None
            suspect_keys = inherited(row, self._timing.now_s(), self._options.overlap_s)
            state = replace(row.state, failure="", suspect_keys=suspect_keys)
            if state.is_skipping:  # its keys were not written, and would make each store dearer
                state = replace(state, is_skipping=False, last_keys=[])
            self._lease.take(states, row, state, is_resumed=True)
            self._row = row
            self._last_keys += state.last_keys
        else:
            if self._watch is not None:
                self._watch.begin(None, self._lease)
            self._watch = None
            states.create()
            state = self._inspector.begin(self._say)
            self._lease.take(states, row, state, is_resumed=False)
        self._state = state

    def _guarded(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Stopped:
            pass
        except BaseException as error:  # noqa: BLE001 - `run` raises it
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        self._failures.append(error)
        self._stop.set()

    @property
    def _current(self) -> State:
        assert self._state is not None, "the lease has been taken"
        return self._state

    def _change(self, **fields: object) -> None:
        """Replace fields of the state, and have it stored at once."""
        self._state = replace(self._current, **fields)
        self._wake.set()

    def _work(self) -> None:
        if self._is_end_asked():
            return
        self._inspector.check_direction()
        table = self._check_same(self._inspector)
        if self._current.target is None:
            self._create_target(table)
        indexes = self._indexes = HeldIndexes(
            table,
            self._target,
            self._name,
            self._say,
            self._may_delete_index,
            self._current.held_indexes,
            self._await_held,
        )
        applier = self._applier = Applier(
            self._source,
            self._target,
            self._names,
            list(keys_of(table)),
            self._lease,
            self._options,
            self._current.suspect_keys or SuspectKeys(),
            Skipped(self._current.skipped_keys, self._say, may_grow=self._options.skip_refused),
            self._watch,
            indexes.remedy,
        )
        with closing(applier):
            try:
                if self._current.progress.phase is Phase.LOADING:
                    self._run_load(table, applier)
                self._follow(applier, indexes)
            except BaseException as error:
                self._fail(error)  # before `close`, which waits for calls that only `stop` may end
                raise

    def _create_target(self, table: Members) -> None:
        protections, is_filled = self._inspector.protections, not self._options.is_skipping
        if describe(self._target, self._name) is None:
            protections.check(GUARDS)  # a run that resumes has not done that
            protections.create(table, is_on_demand=self._options.on_demand)
        made = await_table(self._target, self._name)
        if is_filled:
            protections.refuse(protections.carry(GUARDS, self._say))
        self._change(target=identity_of(self._target.url, made))
        if is_filled:
            for gap in protections.gaps((Setting.INDEXES, Setting.REPLICAS)):
                self._say(f"the switch will need {gap}")

    def _has_passed_load(self) -> bool:
        progress = self.progress()
        return progress.phase is Phase.FOLLOWING and progress.current_at >= self._current.loaded_at

    def _may_delete_index(self) -> bool:
        options = self._options
        is_unused = not (
            options.into_existing or options.since is not None or self._has_passed_load()
        )
        return is_unused or options.rebuild_indexes

    def _await_held(self, index: str) -> None:
        self._wake.set()
        while self._row is None or index not in self._row.state.held_indexes:
            self._pause(self._intervals.look_s / 10)
        self._lease.guard()

    def _add_index(self, indexes: HeldIndexes) -> None:
        """Go on with adding the held indexes. Not before the replay has ended, which may bring old items too."""
        now = self._timing.monotonic_s()
        if now - self._indexes_seen_at >= self._intervals.look_s and self._has_passed_load():
            self._indexes_seen_at = now
            self._lease.guard()
            indexes.add_next()

    def _run_load(self, table: Members, applier: Applier) -> None:
        state, options = self._current, self._options
        # Stored before the first item, so that a successor notices a target that was replaced.
        while self._row is None or self._row.state.target is None:
            self._pause(self._intervals.look_s / 10)
        load: ScanLoad | ExportLoad
        if state.exports is None:
            load = ScanLoad(self._source, state, scan_pace(table, options), applier)
        else:
            load = ExportLoad(options.export, self._environment, state, self._source, applier)
        self._check_load_time()
        self._load = load
        load.run()
        self._inspector.check_same(state)
        loaded = load.position()[1]
        progress = replace(state.progress, phase=Phase.FOLLOWING, loaded=loaded)
        self._change(progress=progress, loaded_at=self._timing.now_s(), segments=[], exports=None)
        self._say(f"has loaded {loaded:,} items, and follows the stream")

    def _follow(self, applier: Applier, indexes: HeldIndexes) -> None:
        state, token = self._current, self._current.drained
        reader = StreamReader(
            self._source,
            state.stream_arn,
            state.shards,
            state.replay_from,
            self._options,
            self._on_wait,
        )
        self._reader = reader
        handled: Row | None = None
        unanswered = applier.unanswered
        if unanswered.crashed_in is Phase.FOLLOWING:
            reader.begin_drain()
        with closing(reader):
            try:
                applier.copy_again(applier.skipped.keys())  # their cause may be gone
                while not self._is_end_asked():
                    row = self._row
                    if row is not None and row.suspects and row is not handled:
                        self._copy_suspects(applier, handled := row)
                    if row is not None and row.drain_asked != token:
                        token = row.drain_asked
                        reader.begin_drain()
                    pause_s = reader.step(lambda records: self._apply(applier, records))
                    if reader.is_over:
                        self._inspector.check_same(self._current)  # which may know a better reason
                        raise self._inspector.stream_is_off()
                    if unanswered.crashed_in and reader.is_drained:
                        unanswered.note_drained()
                    self._copy_unanswered(applier, settled := unanswered.settled())
                    unanswered.forget(settled)
                    if indexes.held:
                        self._add_index(indexes)
                    elif token != self._current.drained and reader.is_drained:
                        self._copy_unanswered(applier, unanswered.keys())
                        applier.copy_again(applier.skipped.keys())
                        self._inspector.check_same(self._current)
                        self._change(drained=token, last_keys=self._newest_keys())
                    self._pause(pause_s)
            except BaseException as error:
                self._fail(error)
                raise

    def _apply(self, applier: Applier, records: list[Record]) -> None:
        if not self._options.is_skipping:
            # After an outage or a pause, the thread that checks may come too late for a target that was replaced.
            if self._timing.monotonic_s() - self._checked_at > 2 * self._intervals.check_s:
                self._check_same(self._inspector)
            applier.apply(records)
        self._last_keys += (each.dynamodb.keys for each in records[-LAST_KEYS_MAX:])
        state = self._current
        newest = max(each.dynamodb.approximate_creation_date_time for each in records)
        progress = replace(
            state.progress,
            changes=state.progress.changes + len(records),
            expiries=state.progress.expiries + sum(each.is_expiry for each in records),
            changed_at=max(state.progress.changed_at, newest),
        )
        self._state = replace(state, progress=progress)

    def _copy_suspects(self, applier: Applier, row: Row) -> None:
        """Copy the items again that an earlier replicator may have overwritten with old images."""
        applier.unanswered.add_keys(row.suspects)
        self._copy_unanswered(applier, row.suspects)
        StateTable(self._target).remove_suspects(self._name, row.suspects)

    def _copy_unanswered(self, applier: Applier, texts: Iterable[str]) -> None:
        """Copy the items with these keys, given as JSON, again. Say so if some cannot be."""
        keys = [msgspec.json.decode(each, type=Key) for each in texts]
        try:
            applier.copy_again(list({value_of(key): key for key in keys}.values()))
        except Refused as refusal:
            if refusal.code != "AccessDeniedException":
                raise
            self._say(f"cannot copy items again whose writes may have arrived late: {refusal}")
            applier.unanswered.needs_comparison = True
        if applier.unanswered.needs_comparison and not self._has_said_may_differ:
            self._has_said_may_differ = True
            self._say(_MAY_DIFFER)

    def _newest_keys(self) -> list[Key]:
        distinct = {value_of(key): key for key in reversed(self._last_keys)}
        keys, size = [], 0
        for key in distinct.values():
            size += len(msgspec.json.encode(key))
            if size > LAST_KEYS_BYTES_MAX:
                break
            keys.append(key)
        return keys[::-1]

    def _is_end_asked(self) -> bool:
        """Return whether the switch has asked for the end, and enter that phase if so."""
        if self._row is None or not self._row.is_end_asked:
            return False
        self._change(progress=replace(self._current.progress, phase=Phase.ENDED))
        return True

    def _pause(self, seconds: float) -> None:
        if self._stop.is_set() or (seconds > 0 and self._timing.wait(self._stop, seconds)):
            raise Stopped

    def _snapshot(self) -> State:
        # Read before the positions: it may say "drained" only of positions that are at least that far.
        state, load, reader = self._current, self._load, self._reader
        progress = replace(self.progress(), phase=state.progress.phase)
        if state.progress.phase is Phase.LOADING and load is not None:
            fields, loaded = load.position()
            state = replace(state, progress=replace(progress, loaded=loaded), **fields)
        else:
            shards = reader.positions() if reader else state.shards
            state = replace(state, progress=progress, shards=shards)
        if self._indexes is not None:
            state = replace(state, held_indexes=self._indexes.held)
        # Read after the positions, so that no write before them is missing.
        state = replace(state, skipped_keys=self.skipped_keys())
        return (
            replace(state, suspect_keys=self._applier.unanswered.suspect_keys())
            if self._applier
            else state
        )

    def _renew(self) -> None:
        """Store the state, which renews the lease, and read the row for requests."""
        states = StateTable(self._target.with_retries(math.inf, self._on_wait, self._is_finished))
        intervals, stored = self._intervals, None
        while not self._is_finished.is_set():
            if is_urgent := self._wake.is_set():
                self._wake.clear()
            progress = self.progress()
            done = progress.loaded, progress.changes, progress.is_ready, progress.shards
            due_s = intervals.idle_store_s if done == stored else intervals.store_s
            if is_urgent or self._lease.age_s() >= min(due_s, intervals.lease_s / 4):
                self._lease.store(states, self._snapshot())
                stored = done
            row = states.read(self._name)
            # Not left to the thread that works, which may be waiting for the source.
            if row is not None and row.is_abandoned:
                raise Abandoned(self._name, self._target.url)
            self._row = row or self._row
            self._timing.wait(self._wake, min(intervals.look_s, intervals.lease_s / 8))

    def _check(self) -> None:
        """Check now and then that tables and stream are the same, and that the load does not take too long."""
        source, target = (
            each.with_retries(math.inf, stop=self._is_finished)
            for each in (self._source, self._target)
        )
        inspector = Inspector(source, target, self._names, self._options, self._environment)
        while not self._timing.wait(self._is_finished, self._intervals.check_s):
            self._check_load_time()
            self._check_same(inspector)

    def _check_same(self, inspector: Inspector) -> Members:
        began_at = self._timing.monotonic_s()
        table = inspector.check_same(self._current)
        self._checked_at = began_at
        return table

    def _check_load_time(self) -> None:
        state = self._current
        is_late = self._timing.now_s() - state.replay_from > self._intervals.reach_s
        if is_late and state.progress.phase is Phase.LOADING:
            raise Gap(
                f"the load needs the changes from {iso_time(state.replay_from)} on, and has outlasted them."
                " Load faster, or from exports"
            )

    def _finish(self) -> None:
        """Store the state and free the lease, or hand over the keys in doubt if it is lost. Raises the failure."""
        failure = next((each for each in self._failures if not isinstance(each, Stopped)), None)
        states = StateTable(self._target.with_retries(LAST_STORE_S, stop=threading.Event()))
        state = replace(self._snapshot(), failure=str(failure or "")[:1000])
        in_doubt = self._applier.keys_in_doubt() if self._applier else set()
        try:
            if not self._lease.is_lost:
                self._lease.store(states, state, is_last=True)
        except CommandFailed as error:
            if self._lease.is_lost or state.progress.phase is Phase.ENDED:
                failure = failure or error
            elif failure is None:
                self._say(
                    f"could not store its last positions, so the next run repeats a little: {error}"
                )
        if self._lease.is_lost and in_doubt:
            with suppress(CommandFailed):  # the loss is reported, with what the user should check
                states.add_suspects(self._name, in_doubt)
        if failure is not None:
            self._stop.set()
            raise failure

    def _on_wait(self, reason: str, waited_s: float) -> None:
        self.retries += 1
        if waited_s >= self._intervals.settle_s:
            self._checked_at = -math.inf
        self._report_wait(reason, waited_s)
